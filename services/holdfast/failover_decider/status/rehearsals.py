"""The rehearsals of the standbys that are heard, as their pulses report them. Pure."""

from collections.abc import Iterator

from holdfast.failover_decider.core.placement.placement import alive
from holdfast.failover_decider.core.state import State
from holdfast.overrides import utc
from holdfast.wire.rehearsals import Standing
from holdfast.wire.replies import RehearsalStatus


def standings(state: State, now: float) -> Iterator[tuple[str, str, Standing]]:
    """Group, node and standing."""
    for group, view in state.groups.items():
        for name in state.cluster.groups[group].nodes:
            node = state.nodes[name]
            report = node.report(group)
            standby = name != view.record.owner
            if standby and report and report.rehearsal and alive(state, node, now):
                yield group, name, report.rehearsal


def rehearsals(state: State, now: float, wall: float) -> list[RehearsalStatus]:
    """`wall`: the Unix time, from which the ages follow."""
    return [
        RehearsalStatus(
            group=group,
            node=node,
            outcome=one.outcome,
            at=utc(one.at) if one.outcome else "",
            age=round(max(0.0, wall - one.at)) if one.outcome else None,
            answered_after=one.answered_after,
            reason=one.reason,
            incident=one.incident or "",
            passed_at=utc(one.passed_at) if one.passed_at else "",
            running=one.running,
            every=one.every,
            overdue=one.overdue,
        )
        for group, node, one in standings(state, now)
    ]
