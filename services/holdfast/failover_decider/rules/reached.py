"""Disks that all nodes reach: whether one is lost to its owner alone, or to everybody. Pure.

All looks at it count, and none is of this moment. So a node is preferred to the owner only when
everybody has looked since the owner lost it, and it was reached from there all the time: else a
storage that stalls, or comes back, would move whatever notices that first.
"""

from holdfast.config.volumes import ReachedVolume
from holdfast.events.fields import Health, volume_entity
from holdfast.failover_decider.placement import copies
from holdfast.failover_decider.state import GroupView, NodeView, State
from holdfast.wire import SignalSummary

TOLD = 2.0
"""Seconds within which the last look of a node is known here."""


def lost(state: State, group: str, owner: NodeView) -> SignalSummary | None:
    """What the owner's storage service says against a disk, once the others have looked, too."""
    for name, volume in copies.reached(state, group):
        signal = failed(owner, name)
        if signal is not None and owner.clock - signal.since >= _all_looked(volume):
            return signal
    return None


def reached_throughout(state: State, group: str, node: str) -> bool:
    """Whether a node is better off than an owner who lost one."""
    return all(
        (disk := state.nodes[node].copy(name)) and disk.reached_for >= _all_looked(volume)
        for name, volume in copies.reached(state, group)
    )


def looked_for(state: State, view: GroupView, owner: NodeView, down_for: float) -> bool:
    """Whether a group that failed at its owner may have failed for a disk that others lack, too,
    and will be told so."""
    return any(
        (disk := owner.copy(name)) is not None and disk.problem and down_for < _all_looked(volume)
        for name, volume in copies.reached(state, view.group)
    )


def failed(owner: NodeView, volume: str) -> SignalSummary | None:
    """What the owner's storage service says against a volume itself."""
    for signal in owner.signals.get("storage_replication", ()):
        about = (signal.entity, signal.probe, signal.state)
        if about == (volume_entity(volume), "volume", Health.FAILED):
            return signal
    return None


def _all_looked(volume: ReachedVolume) -> float:
    return volume.probe_interval + volume.probe_deadline + TOLD
