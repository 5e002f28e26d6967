"""The findings of `holdfast status`: problems and notes about a cluster. Pure.

A problem needs a person. What an operator ordered, and a busy machine, are only notes: they are
no reason for an exit code that wakes somebody.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator

import msgspec

from holdfast.client import arguments, cures, migrations, rehearsals, volume_view
from holdfast.client.cures import Cure
from holdfast.events.fields import Health, Layer, resource_entity
from holdfast.events.sentences.words import number
from holdfast.kinds.adoptable import stays_behind
from holdfast.probes import ProbeName, effect_of
from holdfast.structs import replace
from holdfast.wire import (
    GroupStatus,
    MarkStatus,
    NodeStatus,
    ScheduledStatus,
    StatusReply,
)
from holdfast.wire.comparisons import with_cure
from holdfast.wire.replies import RehearsalStatus

MOST_ALIKE = 3
"""Findings of explanatory probes that get a line each, for one node and layer."""
BACK_WITHIN = 600.0
"""Seconds for which a machine that was shut down in order is taken to reboot."""
LASTS = 0.97
"""The part of an announced time that leases last at least; the rest is for clocks that drift."""
ANNOUNCED_WITHIN = 2.0
"""Seconds by which a node may know later than the leader of how long the work lasts."""


def describe_switchover(one: ScheduledStatus) -> str:
    """For people, in local time."""
    who = ": ".join(filter(None, [one.operator, one.reason]))
    but = f"; it could not move now: {one.obstacle}" if one.obstacle else ""
    where = (one.target or "another node") + (", offline," if one.offline else "")
    return f"group {one.group} moves to {where} at {arguments.local_time(one.at)} ({who}){but}"


class Finding(msgspec.Struct, frozen=True):
    """One sentence about the cluster, and whether it is bad news."""

    text: str
    wrong: bool = True
    command: str = ""
    """What a person has to type. Such a finding is critical, whatever work is announced."""
    cures: tuple[Cure, ...] = ()
    """What may help with a problem that is not critical."""


def findings(reply: StatusReply) -> Iterator[Finding]:
    """Everything that is not as on a quiet day, one sentence each."""
    work = [mark for mark in reply.marks if mark.kind == "maintenance"]
    everywhere = any(mark.scope == "cluster" for mark in work)
    emptied = {mark.name for mark in work if mark.scope == "node"}
    emptied |= {n.node for n in reply.nodes if n.leaving and n.silent_for < BACK_WITHIN}
    groups = {mark.name for mark in work if mark.scope == "group"}
    left_alone = emptied - {mark.name for mark in work if mark.drained}

    for voter in reply.silent_voters:
        text = (
            f"the voter of {voter} is silent: the cluster can survive fewer further losses; check "
            "that machine, its network and its service failover_decider"
        )
        yield Finding(
            text, not everywhere and voter not in emptied, cures=(cures.of_silence(voter),)
        )
    nodes = {node.node for node in reply.nodes}
    for place, notice in reply.notices.items():
        what = "node" if place in nodes else "witness"
        helps = cures.of_notice(place, reply.notice_probes.get(place, ()))
        yield Finding(f"{what} {place}: {notice}", not everywhere, cures=helps)
    for mark in reply.marks:
        yield Finding(_mark(mark), mark.kind != "maintenance", mark.command)
    for one in reply.scheduled:
        yield Finding(describe_switchover(one), wrong=False)
    for name in unpromised(reply):
        yield Finding(f"the lease of {name} ends before the work on the network does")
    for loss in reply.unbearable:
        text = f"the cluster could not survive the loss of {loss.node}: {loss.reason}"
        wrong = bool(loss.command) or not (everywhere or emptied)
        unready = {name for one in reply.groups if one.owner == loss.node for name in one.unready}
        back = [Cure(command=loss.way_back)] if loss.way_back else []
        yield Finding(text, wrong, loss.command, (*map(cures.of_standby, sorted(unready)), *back))
    if reply.overridden:
        text = (
            f"the cluster file of {reply.leader} overrides the applied configuration in "
            f"{', '.join(reply.overridden)}: `holdfast config apply` makes that the cluster's"
        )
        yield Finding(text, wrong=False)
    dead = {node.node for node in reply.nodes if node.state != "alive"}
    for node in reply.nodes:
        announced = everywhere or node.node in emptied
        if node.state == "alive" and node.configuration != reply.configuration:
            # Its own file is what a procedure of docs/operate.md gives it, one place at a time.
            applied = bool(node.configuration and reply.configuration)
            wrong = (applied or bool(node.configuration_problem)) and not announced
            yield Finding(_configured(node, reply.configuration), wrong)
        for found in _node(node, dead, groups):
            if node.command and f"`{node.command}`" in found.text:
                yield replace(found, command=node.command)
            else:
                yield replace(found, wrong=found.wrong and not announced)
    for group in reply.groups:
        announced = everywhere or group.group in groups or group.owner in left_alone
        told = {last.node: last for last in reply.rehearsals if last.group == group.group}
        for found in _group(group, told):
            yield replace(found, wrong=bool(found.command) or (found.wrong and not announced))
    for rehearsal in reply.rehearsals:
        standbys = (one for one in reply.rehearsals if one.group == rehearsal.group)
        wrong = all(one.outcome == "failed" for one in standbys) and rehearsal.group not in groups
        again = replace(cures.of_standby(rehearsal.node), command=rehearsals.command(rehearsal))
        for text, cure in rehearsals.warnings(rehearsal):
            yield Finding(f"{text}; {cure}", wrong and not everywhere, cures=(again,))
    for where, text in (*volume_view.complaints(reply.volumes), *_unreported_copies(reply)):
        yield Finding(text, not everywhere and where not in emptied, cures=(cures.of_copy(where),))


def cures_of(found: Iterable[Finding]) -> list[Cure]:
    """The cures for these findings, each once. The commands of the critical ones come first."""
    wrong = [finding for finding in found if finding.wrong]
    critical = [Cure(command=finding.command) for finding in wrong if finding.command]
    return list(dict.fromkeys([*critical, *(cure for one in wrong for cure in one.cures)]))


def last_resorts(found: Collection[Finding]) -> Iterator[str]:
    """A sentence for each command that may help, unless a finding names it."""
    for command in dict.fromkeys(cure.command for cure in cures_of(found) if cure.command):
        if not any(command in (one.command, *one.text.split("`")) for one in found):
            yield f"If that lasts after a repair, or the machine is lost: {command}"


def degradations(reply: StatusReply) -> Iterator[str]:
    """Everything that is wrong, one sentence each."""
    return (found.text for found in findings(reply) if found.wrong)


def unpromised(reply: StatusReply) -> list[str]:
    """Nodes that would stop their groups before announced work on the network is over."""
    work = max((mark.left or 0.0 for mark in reply.marks if mark.network), default=0.0)
    needed = LASTS * work - ANNOUNCED_WITHIN
    holders = (node for node in reply.nodes if node.state == "alive" and node.lease_valid)
    only = [name for mark in reply.marks for name in mark.hosts]
    return [n.node for n in holders if n.lease_lasts < needed and (n.node in only or not only)]


def why_not_in_force(reply: StatusReply, incident: str) -> str:
    """What keeps announced work on the network from being borne; empty if it may begin."""
    mark = next((mark for mark in reply.marks if mark.incident == incident), None)
    if mark is None:
        return "the announcement is not stored yet; check `holdfast maintenance list`"
    short = ", ".join(unpromised(reply))
    return (
        f"the lease of {short} ends earlier, because no majority of the voters extended it: they, "
        "or recovery there, are unreachable; see `holdfast status`"
        if short
        else ""
    )


def _unreported_copies(reply: StatusReply) -> Iterator[tuple[str, str]]:
    cure = "if that lasts, check the service storage_replication there"
    for node, volumes in reply.unreported_copies.items():
        for volume in volumes:
            yield node, f"volume {volume} on {node} has not reported yet; {cure}"


def _mark(mark: MarkStatus) -> str:
    ends = "" if mark.left is None else f" for {mark.left / 60:.0f} min more"
    if mark.network:
        return (
            f"the {'main site' if mark.hosts else 'network'} is in maintenance{ends}: {mark.reason}"
        )
    state = "kept empty" if mark.drained else f"in {mark.kind}"
    return f"{mark.scope} {mark.name} is {state}{ends}: {mark.reason}"


def _absence(node: NodeStatus) -> str:
    """Why the node can run no group at all; empty if it can."""
    if node.leaving:
        return f"node {node.node}: {node.leaving}{'' if node.state == 'alive' else _silence(node)}"
    if node.state == "unseen":
        return f"node {node.node} has not been heard yet"
    if node.state != "alive":
        return f"node {node.node} is {node.state}{_silence(node)}{_kept(node)}"
    lacks = f"node {node.node} holds no lease: it may run nothing{_kept(node)}"
    return "" if node.lease_valid else lacks


def _node(node: NodeStatus, dead: set[str], in_maintenance: set[str]) -> Iterator[Finding]:
    if absence := _absence(node):
        yield Finding(absence, cures=(cures.of_silence(node.node),))
    if node.watchdog is not None and node.watchdog.problem:
        text = f"the watchdog of {node.node} cannot be armed: {node.watchdog.problem}"
        yield Finding(text, cures=(cures.of_probe(node.node, ProbeName.WATCHDOG, Layer.HARDWARE),))
    for risk in node.risks:
        yield Finding(risk, wrong=False)
    yield from _signals(node, dead, in_maintenance)


def _signals(node: NodeStatus, dead: set[str], in_maintenance: set[str]) -> Iterator[Finding]:
    """One fault can give a finding for each of many disks or mounts. Those are counted."""
    alike: Counter[tuple[Layer, bool]] = Counter()
    worked_on = tuple(resource_entity(group, "") for group in in_maintenance)
    for signal in sorted(node.signals, key=lambda one: one.state is not Health.FAILED):
        if signal.probe == ProbeName.PULSE and signal.node in dead:
            continue  # that another node is silent is said once, with the time until now
        effect = effect_of(signal.probe, signal.layer)
        wrong = signal.state in effect.fails_status and not signal.entity.startswith(worked_on)
        if effect.explanatory:
            alike[signal.layer, wrong] += 1
            if alike[signal.layer, wrong] > MOST_ALIKE:
                continue
        probe = f"{signal.layer}, {signal.probe}"
        text = f"{signal.entity} is {signal.state} ({probe}): {signal.reason}"
        yield Finding(text, wrong, cures=(cures.of_probe(signal.node, signal.probe, signal.layer),))
    for (layer, wrong), count in alike.items():
        if count > MOST_ALIKE:
            more = f"{number(count - MOST_ALIKE, 'more finding')} in the layer {layer}"
            yield Finding(f"node {node.node} has {more}: `holdfast health {node.node}`", wrong)


def _configured(node: NodeStatus, leaders: int) -> str:
    """That it uses another configuration than the leader."""
    uses = f"configuration {node.configuration}" if node.configuration else "its own cluster file"
    other = f"configuration {leaders}" if leaders else "the file of its place"
    why = node.configuration_problem or (
        "it has not arrived there yet, or a local cluster file has other machines or voters"
    )
    return f"node {node.node} uses {uses}, the leader {other}: {why}"


def _kept(node: NodeStatus) -> str:
    """Why a boot that beats gets no lease, and the cure; empty if that is not so."""
    if not node.lease_kept_for:
        return ""
    return (
        f". It runs another boot than {node.lease_kept_for}, which was promised its lease until "
        "work on the network is over: if that one is surely off, "
        f"`holdfast fence confirm {node.node}`"
    )


def _silence(node: NodeStatus) -> str:
    """Since when it is silent; or its recovery alone, while its monitor is heard."""
    if node.recovery_silent_for > node.silent_for + 1.0 and node.state == "suspected":
        return f": its recovery is silent for {node.recovery_silent_for:.0f} s, its monitor is not"
    return f", silent for {node.silent_for:.0f} s"


def life(node: NodeStatus) -> str:
    """The state of a node as a word: who said goodbye and is silent is not missed."""
    return "shut down" if node.leaving and node.state == "unseen" else node.state


def is_off(node: NodeStatus) -> bool:
    """Whether the node is proven off, or was shut down in order."""
    return life(node) in ("dead", "shut down")


def kills(group: GroupStatus, *, incident: str = "", node: str = "") -> list[str]:
    """A sentence for each last stop of the group that had to kill; or of one incident or node."""
    return [
        f"processes had to be killed to stop {', '.join(kill.resources)} of group {group.group} on "
        f"{where}: check the data, and raise `stop_timeout` if they need longer"
        for where, kill in group.kills.items()
        if incident in ("", kill.incident) and node in ("", where)
    ]


def _describe_local_data(group: GroupStatus, resource: str, data: str) -> str:
    text = stays_behind(group.group, resource, data)
    if (node := group.stranded.get(resource)) is None:
        return text
    text = f"group {group.group} has left data on {node}: {text}"
    if group.phase != "active":
        return text
    back = f"holdfast switchover {group.group} --to {node}"
    return f"{text}. First bring the group back to that data, when {node} is up: `{back}`"


def _group(group: GroupStatus, rehearsed: dict[str, RehearsalStatus]) -> Iterator[Finding]:
    why = f": {group.reason}" if group.reason else ""
    for text in group.strays.values():
        yield Finding(f"group {group.group}: {text}")
    for node, obstacle in group.unready.items():
        if node in group.strays and group.strays[node].startswith(obstacle):
            continue
        if node not in rehearsed or not rehearsed[node].quoted_in(obstacle):
            yield Finding(f"{node} is not ready for group {group.group}: {obstacle}", wrong=False)
    for text in group.id_conflicts.values():
        yield Finding(f"group {group.group}: {text}")
    for text in group.differing.values():
        yield Finding(f"group {group.group}: {with_cure(group.group, text)}", wrong=False)
    if group.jobs:
        yield Finding(f"group {group.group}: {group.jobs}")
    for text in group.failed_starts.values():
        yield Finding(f"group {group.group}: {text}", wrong=False)
    for text in kills(group):
        yield Finding(text, wrong=False)
    for name in group.unmanaged:
        yield Finding(f"{name} of group {group.group} is not protected: `managed = false`")
    for resource, data in group.local_data.items():
        yield Finding(_describe_local_data(group, resource, data))
    if group.command:
        text = f"group {group.group} is {group.phase}, and waits for an operator{why}"
        if group.phase == "active":
            text = f"group {group.group} waits for an operator{why}"
        yield Finding(text, command=group.command)
    elif group.stopped_by_operator and group.phase == "held" and group.owner is None:
        yield Finding(f"group {group.group} is stopped{why}", wrong=False)
    elif group.migration is not None:
        yield Finding(f"group {group.group} {migrations.describe(group.migration)}", wrong=False)
    elif group.phase != "active":
        yield Finding(f"group {group.group} is {group.phase}{why}")
    elif group.reported != "active":
        report = f"reports it {group.reported}" if group.reported else "does not report it"
        text = f"group {group.group} is active by its record, but {group.owner} {report}{why}"
        yield Finding(text)
