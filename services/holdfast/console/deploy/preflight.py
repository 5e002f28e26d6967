"""The checks before and between the restarts of a rollout. Pure."""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass

from holdfast.client.findings import degradations
from holdfast.client.volume_view import restores
from holdfast.codes import Code
from holdfast.config.model import ClusterFile
from holdfast.config.problem import Problem
from holdfast.config.volumes import ReplicatedVolume
from holdfast.events.fields import group_entity, volume_entity
from holdfast.probes import effect_of
from holdfast.structs import replace
from holdfast.wire import GroupStatus, SignalSummary, StatusReply

MOVE_FIRST = "give --move-if-needed: such groups are then switched over first, with a short outage"
_BEARABLE_EFFECTS = ("resource", "watchdog", "space")
"""The effects of probes whose faults make a restart of Holdfast's services no more dangerous."""


@dataclass(frozen=True, kw_only=True)
class Restart:
    """The services to restart at one place, and what is known of them."""

    place: str
    services: list[str]
    empties: bool = False
    """Its groups are moved away even if they are not at risk."""
    affects_leases: bool = True
    """If not, the restart is neither announced nor watched."""
    keeps_children: bool = True
    """What recovery and storage_replication have started outlives them."""
    watchdog: bool = False
    """A cluster file gives the host one."""
    votes_gained: int = 0
    """1 or -1 if the place gains or loses its vote."""


def health_problems(
    status: StatusReply, absent: Collection[str] = (), ignored: Collection[str] = ()
) -> list[str]:
    """The problems in a status, also those that a maintenance excuses.

    `absent` names the places that are known to be away. `ignored` names the probes, groups
    (`group/NAME`), volumes (`volume/NAME`) and `standing_faults` that are left out.
    """

    def counts(signal: SignalSummary) -> bool:
        stops = signal.state in effect_of(signal.probe, signal.layer).stops_rollout
        return (
            stops
            and signal.node not in absent
            and all(name not in ignored for name in _names(signal))
        )

    relevant = replace(
        status,
        marks=[],
        unbearable=[],
        rehearsals=[],
        unreported_copies={},
        notices={
            place: notice
            for place, notice in status.notices.items()
            if status.notice_says(place, Code.NO_MEMORY)
        },
        silent_voters=[one for one in status.silent_voters if one not in absent],
        groups=[
            replace(one, local_data={}, jobs="", id_conflicts={})
            for one in status.groups
            if group_entity(one.group) not in ignored
        ],
        volumes=[
            one
            for one in status.volumes
            if one.node not in absent and volume_entity(one.pulse.volume) not in ignored
        ],
        nodes=[
            replace(
                node,
                signals=list(filter(counts, node.signals)),
                watchdog=None if _watchdog_of(node.node) in ignored else node.watchdog,
            )
            for node in status.nodes
            if node.node not in absent
        ],
    )
    leaving = [f"node {one.node}: {one.leaving}" for one in relevant.nodes if one.leaving]
    migrating = [f"group {one.group} migrates" for one in relevant.groups if one.migration]
    return [*degradations(relevant), *leaving, *migrating]


def standing_faults(status: StatusReply) -> set[str]:
    """The faults that a rollout which begins now does not wait for, because it may be their cure.

    Whatever endangers the majority, a lease or a copy is not among them. They are named as
    `health_problems` wants it for `ignored`.
    """
    down = [
        group_entity(group.group)
        for group in status.groups
        if group.phase in ("held", "stopped") or (group.failed_starts and group.phase != "active")
    ]
    unarmed = [
        _watchdog_of(node.node) for node in status.nodes if node.watchdog and node.watchdog.problem
    ]
    signals = [
        _fault(signal)
        for node in status.nodes
        for signal in node.signals
        if effect_of(signal.probe, signal.layer).name in _BEARABLE_EFFECTS
    ]
    return {*down, *unarmed, *signals}


def _names(signal: SignalSummary) -> list[str]:
    """The names by which a signal can be ignored."""
    kind, _, rest = signal.entity.partition("/")
    of_group = [group_entity(rest.partition("/")[0])] if kind == "resource" else []
    return [signal.entity, signal.probe, _fault(signal), *of_group]


def _fault(signal: SignalSummary) -> str:
    return f"{signal.node} {signal.entity} {signal.probe} {signal.state}"


def _watchdog_of(node: str) -> str:
    return f"watchdog/{node}"


def lost_copies(cluster: ClusterFile, blank: Collection[str]) -> list[tuple[str, str]]:
    """Volume and node of each replicated copy on a machine that is set up anew.

    Only an operator replaces such a copy, so a deployment cannot wait for its volume.
    """
    return [
        (name, node)
        for name, volume in cluster.volumes.items()
        if isinstance(volume, ReplicatedVolume)
        for node in volume.members
        if node in blank
    ]


def in_maintenance(status: StatusReply, absent: Collection[str] = ()) -> Iterator[Problem]:
    """Maintenances, which a restart would end with its own."""
    for mark in status.marks:
        if mark.kind == "maintenance" and mark.name not in absent:
            cure = "end it with `holdfast maintenance off`, or wait until it expires"
            yield Problem(key=mark.name, problem=f"is in maintenance: {mark.reason}", cure=cure)


def majority_at_risk(
    cluster: ClusterFile, restarted: Collection[str], shut_out: Collection[str]
) -> Iterator[Problem]:
    """Voters that cannot be restarted, because one that is shut out gives no vote meanwhile."""
    for voters in cluster.cluster.voter_lists():
        away = [one for one in voters if one in shut_out]
        if away and (len(voters) - len(away) - 1) * 2 <= len(voters):
            problem = f"its restart would cost the majority while {away[0]} is shut out"
            cure = f"first `holdfast keys admit {away[0]}`, or `holdfast witness replace`"
            yield from (
                Problem(key=n, problem=problem, cure=cure) for n in voters if n in restarted
            )


def in_order(
    places: Iterable[str], cluster: ClusterFile, status: StatusReply | None = None
) -> list[str]:
    """Where a failure costs least comes first: witnesses, then the hosts with the fewest groups."""
    return sorted(
        places, key=lambda one: (one in cluster.nodes, len(owned(status, one)) if status else 0)
    )


def in_turn(restarts: list[Restart], cluster: ClusterFile, status: StatusReply) -> list[Restart]:
    """In that order; but who gains a vote is first and who loses it last, for both majorities."""
    order = in_order((one.place for one in restarts), cluster, status)
    return sorted(restarts, key=lambda one: (-one.votes_gained, order.index(one.place)))


def risk(restart: Restart, status: StatusReply) -> str:
    """Why the groups of a host might not outlive this restart; empty if they will."""
    groups = ", ".join(owned(status, restart.place))
    if not groups or {"recovery", "storage_replication"}.isdisjoint(restart.services):
        return ""
    if not restart.keeps_children:
        return f"a restart of its containers would stop {groups}"
    if "recovery" not in restart.services:
        return ""
    armed = any(one.node == restart.place and one.watchdog is not None for one in status.nodes)
    if restart.watchdog or armed:
        return f"its watchdog would reset it, with {groups}, if recovery restarts slowly"
    return ""


def obstacles(
    restarts: list[Restart],
    status: StatusReply,
    absent: Collection[str] = (),
    *,
    may_move: bool,
    anyway: bool = False,
) -> Iterator[Problem]:
    """Why these restarts must not begin."""
    if any(one.affects_leases or risk(one, status) for one in restarts):
        yield from in_maintenance(status, absent)
    if any("storage_replication" in one.services for one in restarts):
        for volume, restore in restores(status.volumes).items():
            cure = f"wait for its end; if it was interrupted, run `{restore.command}`"
            yield Problem(key=f"volumes.{volume}", problem="is being restored", cure=cure)
    for one in () if may_move else restarts:
        if problem := risk(one, status):
            yield Problem(key=f"nodes.{one.place}", problem=problem, cure=MOVE_FIRST)
    emptied = [one.place for one in restarts if one.empties or risk(one, status)]
    if not anyway:
        yield from blocked_moves(one for one in status.groups if one.owner in emptied)


def blocked_moves(groups: Iterable[GroupStatus]) -> Iterator[Problem]:
    """Name those of the groups that the leader would refuse to move off their owners."""
    for one in groups:
        if one.blocked:
            problem = f"would have to leave {one.owner}, but {one.blocked}"
            cure = "correct that, or give --move-anyway"
            yield Problem(key=f"groups.{one.group}", problem=problem, cure=cure)


def disturbed(before: StatusReply, after: StatusReply) -> list[str]:
    """The groups that were moved or started anew in between, unless they were down before."""
    now = {(one.group, one.owner, one.epoch) for one in after.groups}
    # A group without a report may be running.
    running = [one for one in before.groups if one.owner and one.reported in ("active", "")]
    return [one.group for one in running if (one.group, one.owner, one.epoch) not in now]


def owned(status: StatusReply, node: str) -> list[str]:
    """The groups that may run on a node."""
    return [one.group for one in status.groups if one.owner == node]
