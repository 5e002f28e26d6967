"""Compares what recovery on each node reports of a group with the group's record."""

from holdfast.config.model import VolumeResource
from holdfast.failover_decider.core.placement.placement import alive
from holdfast.failover_decider.core.state import GroupView, NodeView, State
from holdfast.wire import GroupReport


def runs_somewhere(state: State, view: GroupView, now: float) -> str:
    """Which living node does not say that the group is stopped there; empty: each one does.

    The owner of the record does not count: what becomes of it is its phase's matter.
    """
    for node, report in of_group(state, view.group):
        if node.node != view.record.owner and report.state != "stopped" and alive(state, node, now):
            why = f": {report.reason}" if report.reason else ""
            return f"{node.node} reports it as {report.state}, at epoch {report.epoch}{why}"
    return ""


def next_epoch(state: State, view: GroupView) -> int:
    """Above the record's, and above all that recovery and copies of its volumes have seen."""
    volumes = {
        resource.volume
        for resource in state.cluster.groups[view.group].resources.values()
        if isinstance(resource, VolumeResource)
    }
    copies = [one for node in state.nodes.values() for one in node.volumes if one.volume in volumes]
    reported = [report.epoch for _, report in of_group(state, view.group)]
    return (
        max([view.record.epoch, state.rebuilt_at or 0, *reported, *(one.epoch for one in copies)])
        + 1
    )


def of_group(state: State, group: str) -> list[tuple[NodeView, GroupReport]]:
    """The last report of the group from each node that was heard."""
    found = [(node, node.report(group)) for node in state.nodes.values()]
    return [(node, report) for node, report in found if report is not None]


def above(state: State, view: GroupView) -> list[tuple[NodeView, GroupReport]]:
    """The reports at a higher epoch than the record's, of which there should be none."""
    group, known = view.group, view.record.epoch
    return [
        (node, report)
        for node in state.nodes.values()
        if (report := node.reports.get(group)) is not None and report.epoch > known
    ]


def contradiction(state: State, view: GroupView) -> str:
    """The sentence about `above`."""
    text = ", ".join(
        f"{node.node} reports it as {report.state} at epoch {report.epoch}"
        for node, report in above(state, view)
    )
    return f"its record says epoch {view.record.epoch}, but {text}"


def unrestored(state: State, view: GroupView) -> list[str]:
    """The services in guests that recovery has given up, at the owner or before this move."""
    record = view.record
    if record.intent is not None:
        return record.intent.unrestored or []
    owner = state.nodes.get(record.owner) if record.owner else None
    report = owner.report(view.group) if owner else None
    return report.unrestored if report is not None and report.epoch == record.epoch else []
