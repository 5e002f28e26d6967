"""Which standbys may begin a scheduled rehearsal now. Each knows whether one is due. Pure."""

from holdfast.config.rehearsing import calm_time
from holdfast.events.policies import Scope
from holdfast.failover_decider.core.placement.placement import alive, marked
from holdfast.failover_decider.core.state import GroupView, NodeView, State
from holdfast.ownership import Phase
from holdfast.wire.rehearsals import RehearsalTurn

_MOVING = (Phase.FENCING, Phase.STOPPING, Phase.STARTING)


def turns(state: State, now: float) -> dict[str, RehearsalTurn]:
    """By node, the groups that it may rehearse; nothing during a rehearsal or a move."""
    if not (state.leading and state.records_loaded):
        return {}
    nodes = {name: view for name, view in state.nodes.items() if alive(state, view, now)}
    reports = [one for view in nodes.values() for one in view.reports.values()]
    if (
        any(one.rehearsal and one.rehearsal.running for one in reports)
        or any(one.record.phase in _MOVING for one in state.groups.values())
        or marked(state, "maintenance", Scope.CLUSTER, state.cluster.cluster.name)
    ):
        return {}
    found = {}
    for name, node in nodes.items():
        groups = [one.group for one in state.groups.values() if _may(state, one, node, now)]
        if groups and node.boot is not None:
            found[name] = RehearsalTurn(boot=node.boot, groups=groups)
    return found


def comparing(state: State, now: float) -> list[tuple[str, NodeView, NodeView | None]]:
    """Group, standby and active owner of each rehearsal that waits to hear about production."""
    found = []
    for node in state.nodes.values() if state.leading else ():
        for name, report in node.reports.items():
            waits = report.rehearsal and report.rehearsal.compares
            if waits and name in state.groups and alive(state, node, now):
                record = state.groups[name].record
                owner = state.nodes.get(record.owner or "")
                found.append((name, node, owner if record.phase == Phase.ACTIVE else None))
    return found


def _may(state: State, group: GroupView, node: NodeView, now: float) -> bool:
    report, owner = node.report(group.group), group.record.owner
    if report is None or not report.rehearsal or not report.rehearsal.every:
        return False
    calm = now - group.phase_since >= calm_time(report.rehearsal.every)
    return (
        group.record.phase == Phase.ACTIVE
        and calm
        and owner != node.node
        and not marked(state, "maintenance", Scope.GROUP, group.group)
        and not any(marked(state, "maintenance", Scope.NODE, one) for one in (node.node, owner))
    )
