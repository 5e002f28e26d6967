"""What speaks against restarting places, one after the other. Pure."""

from collections.abc import Collection, Iterator

from holdfast.config.live import fixed
from holdfast.config.model import ClusterFile
from holdfast.config.problem import Problem
from holdfast.console.verdict import degradations
from holdfast.events.fields import CERTIFICATES_PROBE
from holdfast.lease.voter import NO_MEMORY
from holdfast.structs import replace
from holdfast.wire import SignalSummary, StatusReply

_BEING_CURED = (CERTIFICATES_PROBE, "fence", "cluster-file")
"""Probes whose complaints a deployment may be meant to end."""
_ROLLING = ("cluster.fenc", "cluster.time_zone", "cluster.admission", "cluster.group_port")


def doubts(status: StatusReply, absent: Collection[str] = ()) -> list[str]:
    """What is wrong, maintenance or not. `absent`: places that are known to be away."""

    def counts(signal: SignalSummary) -> bool:
        return signal.probe not in _BEING_CURED and signal.node not in absent

    relevant = replace(
        status,
        marks=[],
        unbearable=[],
        notices={place: said for place, said in status.notices.items() if said == NO_MEMORY},
        silent_voters=[one for one in status.silent_voters if one not in absent],
        volumes=[one for one in status.volumes if one.node not in absent],
        nodes=[
            replace(node, signals=list(filter(counts, node.signals)))
            for node in status.nodes
            if node.node not in absent
        ],
    )
    leaving = [f"node {one.node}: {one.leaving}" for one in relevant.nodes if one.leaving]
    return [*degradations(relevant), *leaving]


def disturbed(before: StatusReply, after: StatusReply) -> list[str]:
    """The groups that were moved or started anew in between."""
    now = {(one.group, one.owner, one.epoch) for one in after.groups}
    return [g.group for g in before.groups if g.owner and (g.group, g.owner, g.epoch) not in now]


def owned(status: StatusReply, node: str) -> list[str]:
    """The groups that may run on a node."""
    return [one.group for one in status.groups if one.owner == node]


def heard(status: StatusReply, cluster: ClusterFile, place: str) -> bool:
    """Whether some machine lives as that place. A witness is heard by its votes alone."""
    if place in cluster.witnesses:
        return place in cluster.cluster.all_voters() and place not in status.silent_voters
    return any(one.node == place and one.state == "alive" for one in status.nodes)


def not_rolling(old: ClusterFile, new: ClusterFile) -> Iterator[Problem]:
    """The differences that `holdfast deploy` does not make."""
    for problem in fixed(old, new):
        section, _, name = problem.key.partition(".")
        if section == "nodes" and name in new.nodes:
            after = new.nodes[name]
            before = old.nodes.get(name, after)
            if (before.all_addresses(), before.bus) != (after.all_addresses(), after.bus):
                yield problem
        elif section not in ("telemetry", "audit") and not problem.key.startswith(_ROLLING):
            yield problem
