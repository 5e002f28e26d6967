"""The rule for an active group whose owner can no longer use one of its volumes.

The application may not notice, since its reads and writes just wait. So the rule does not wait for
the group's checks to fail.

For a shared disk, another node is preferred only when every node has probed the disk since the
owner lost it, and that node reached it throughout. Otherwise storage that stalls for all nodes
would move whichever group notices first.
"""

from holdfast.config.volumes import ReachedVolume
from holdfast.diagnosis import Cause as Named
from holdfast.events.fields import Health, volume_entity
from holdfast.events.ownership import Alternative, MoveKind
from holdfast.failover_decider.core.placement import copies
from holdfast.failover_decider.core.placement.placement import Choice, choose
from holdfast.failover_decider.core.rules import retry
from holdfast.failover_decider.core.rules.verdicts import (
    Verdict,
    chosen,
    current_report,
    nowhere,
    only_reported,
    owner_of,
)
from holdfast.failover_decider.core.state import Cause, GroupView, NodeView, State
from holdfast.ownership import Phase
from holdfast.probes import ProbeName
from holdfast.rules import Rule
from holdfast.structs import replace
from holdfast.wire import SignalSummary

REPORTED_WITHIN = 2.0
"""Seconds within which the last look of a node is known here."""
UNSERVED_FOR = 10.0
"""Seconds that a data path is given to come back: some five starts of it."""


def _shared_disk_lost(state: State, group: str, owner: NodeView) -> SignalSummary | None:
    """What the owner's storage service says against a disk, once the others have looked, too."""
    for name, volume in copies.reached(state, group):
        signal = _failed_signal(owner, name)
        if signal is not None and owner.clock - signal.since >= probe_round(volume):
            return signal
    return None


def reached_throughout(state: State, group: str, node: str) -> bool:
    """Whether a node is better off than an owner who lost one."""
    return all(
        (disk := state.nodes[node].copy(name)) and disk.reached_for >= probe_round(volume)
        for name, volume in copies.reached(state, group)
    )


def awaits_disk_probes(state: State, view: GroupView, owner: NodeView, down_for: float) -> bool:
    """Whether a group that failed at its owner may have failed for a disk that others lack, too,
    and will be told so."""
    return any(
        (disk := owner.copy(name)) is not None and disk.problem and down_for < probe_round(volume)
        for name, volume in copies.reached(state, view.group)
    )


def _failed_signal(owner: NodeView, volume: str) -> SignalSummary | None:
    """What the owner's storage service says against a volume itself."""
    for signal in owner.signals.get("storage_replication", ()):
        about = (signal.entity, signal.probe, signal.state)
        if about == (volume_entity(volume), ProbeName.VOLUME, Health.FAILED):
            return signal
    return None


def probe_round(volume: ReachedVolume) -> float:
    """Seconds within which every node has probed a shared disk, and reported it."""
    return volume.probe_interval + volume.probe_deadline + REPORTED_WITHIN


def unusable(state: State, group: str, owner: NodeView) -> SignalSummary | None:
    """The signal that the owner cannot use a volume of the group, once that has lasted."""
    return _unserved_signal(state, group, owner) or _shared_disk_lost(state, group, owner)


def volume_unserved(state: State, view: GroupView, now: float) -> Verdict:
    """The owner's copy cannot be used: the group runs where one can, if there is one."""
    owner, report = owner_of(state, view), current_report(state, view, now)
    if report is None or report.state != "active":
        return None
    signal = unusable(state, view.group, owner)
    if signal is None:
        return None
    after = Cause(signal.incident, signal.event)
    if refusal := only_reported(state, Named.STORAGE_FAILING, signal.reason, after):
        return refusal
    there = [owner.boot] if owner.boot else []
    found = choose(state, view.group, now, there)
    choice = Choice(found.target, [_why_not(owner, signal, one) for one in found.alternatives])
    if choice.target is None:
        return nowhere(Rule.VOLUME_UNSERVED, choice, after)
    if not reached_throughout(state, view.group, choice.target):
        return None
    move = chosen(Rule.VOLUME_UNSERVED, MoveKind.RELOCATE, Phase.STOPPING, choice, after)
    return retry.held_back(state, view, now, after) or replace(move, failed=there)


def _why_not(owner: NodeView, signal: SignalSummary, other: Alternative) -> Alternative:
    """The group has not failed at its owner: its volume has."""
    if other.choice != owner.node:
        return other
    return Alternative(choice=owner.node, rejected_because=signal.reason)


def _unserved_signal(state: State, group: str, owner: NodeView) -> SignalSummary | None:
    """What the owner's storage service says against a volume that it does not serve. One that is
    served, and whose writes wait, is not meant: they would wait elsewhere, too."""
    for name, _ in copies.volumes(state, group):
        copy = owner.copy(name)
        if copy is None or (copy.role == "primary" and not copy.problem):
            continue
        signal = _failed_signal(owner, name)
        if signal is not None and owner.clock - signal.since >= UNSERVED_FOR:
            return signal
    return None
