"""Stops a group on a former owner that has not noticed its takeover (I1).

The clock of a paused virtual machine stands still. When it wakes, it counts on the rest of its
lease, and may be granted a new one within that time, so it never sees a gap. This happens only if
it was wrongly taken for off: by `lease-only`, by its watchdog, or by an operator's word.
"""

from holdfast.failover_decider.core.moves import orders
from holdfast.failover_decider.core.placement.placement import alive
from holdfast.failover_decider.core.state import GroupView, NodeView, State
from holdfast.failover_decider.core.step import Step


def still_running(state: State, view: GroupView, now: float) -> list[NodeView]:
    """The nodes that run the group at an earlier epoch than its record, and do not own it."""
    # A pulse that was sent before a confirmed stop may arrive after it.
    settled = view.phase_since + state.timing.suspect_after
    return [
        node
        for node in state.nodes.values()
        if (report := node.report(view.group)) and report.outdated_by(view.record.epoch)
        if node.node != view.record.owner and node.recovery_heard >= settled
        if alive(state, node, now)
    ]


def order_stop(step: Step, view: GroupView, node: NodeView) -> None:
    """Order the stop at the node's own epoch, so that it cannot end a later start there (I2)."""
    if (cause := view.changed or node.seen) is not None:
        epoch = node.reports[view.group].epoch
        orders.keep_clearing(step, view, node, "stop", epoch, intent=cause.cause)
