"""What a node's silence means: a clean shutdown, a boot in progress, or an expired lease.

A clean shutdown needs no proof. Recovery stops every group before the machine ends, and reports
that with the epoch. A group stopped at the epoch of its record stays stopped in that boot, because
only an order with a higher epoch starts it, and that epoch would be in the record. A group without
such a report is treated as on any silent node.
"""

from holdfast.failover_decider.core.state import NodeView, State, Suspicion
from holdfast.ownership import OwnershipRecord

BOOT_WITHIN = 300.0
"""Seconds for which a host that boots, or may be booting, is waited for."""


def silent_past_ttl(state: State, suspicion: Suspicion, now: float) -> bool:
    """Whether a node has been silent so long that its lease must have run out.

    It is not silent while its new boot is heard and waits for that: it comes back by itself. Nor
    does a silence count while the network was worked on: it may need a moment to return.
    """
    since = max(suspicion.since, suspicion.rebooting, state.overrides.work_ended)
    return now - since >= state.timing.ttl


def is_lost(state: State, view: NodeView, now: float) -> bool:
    """Whether a node is proven to be off, or has been silent for longer than its lease."""
    suspicion = view.suspicion
    return suspicion is not None and (
        suspicion.proof is not None or silent_past_ttl(state, suspicion, now)
    )


def booting(view: NodeView, now: float) -> str:
    """What the boot of a node that is heard still waits for; empty if it is complete or overdue."""
    began = view.boot_since if view.booted is None else view.booted
    if view.suspicion is not None or now - began >= BOOT_WITHIN:
        return ""
    if view.recovery is not None:
        return view.recovery.booting
    return "" if view.booted is None else "its recovery has not started yet"


def may_be_booting(state: State, view: NodeView, now: float) -> bool:
    """Whether all nodes that are heard have booted since this one was last heard, and recently.

    One power failure may then have hit them all, and this node may only be slower to boot.
    """
    if view.node in state.cluster.distant():
        return False
    others = [
        other.booted
        for other in state.nodes.values()
        if other.node != view.node and other.clock > 0 and other.suspicion is None
    ]
    since = [at for at in others if at is not None and (view.clock == 0 or at > view.heard)]
    return 0 < len(since) == len(others) and now - min(since) < BOOT_WITHIN


def leaves(view: NodeView) -> bool:
    """Whether its recovery said last that its machine goes down."""
    return view.recovery is not None and bool(view.recovery.leaving)


def stopped_with_it(view: NodeView, record: OwnershipRecord) -> bool:
    """Whether the record's group was stopped in order by an owner that leaves."""
    report = view.report(record.group)
    return (
        leaves(view)
        and (view.node, view.boot) == (record.owner, record.boot)
        and report is not None
        and (report.state, report.epoch) == ("stopped", record.epoch)
    )


def explains_silence(state: State, view: NodeView) -> bool:
    """Whether it left nothing behind that its silence could put in doubt."""
    return leaves(view) and all(
        stopped_with_it(view, group.record)
        for group in state.groups.values()
        if (group.record.owner, group.record.boot) == (view.node, view.boot)
    )
