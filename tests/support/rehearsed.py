"""What recovery's real readiness makes of a group's rehearsals on a standby."""

from msgspec import UNSET

from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.core.state import blank
from holdfast.recovery.shell.readiness.poller import Readiness
from holdfast.structs import replace
from holdfast.wire import GroupReport
from holdfast.wire.rehearsals import Standing


def standby(group: str, phase=lambda: "stopped") -> Readiness:
    plan = GroupPlan(group=group, node="beta", boot="b", resources={})
    return Readiness(plan, lambda: replace(blank(group, plan.names), phase=phase()), lambda: None)


def rehearsed(report: GroupReport, standing: Standing) -> GroupReport:
    readiness = standby(report.group)
    readiness.rehearsed(standing)
    return replace(report, obstacle=readiness.obstacle, rehearsal=readiness.rehearsal or UNSET)
