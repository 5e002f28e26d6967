"""The cause behind each rule that answers a fault. `holdfast.diagnosis` names it.

No pulse carries a signal about a host that is lost or shuts down. The decider states what it has
found as a signal, and that is diagnosed like any other.
"""

from holdfast.codes import Code
from holdfast.diagnosis import Cause as Named
from holdfast.diagnosis import Diagnosis, diagnose
from holdfast.events.fields import Health, Layer, group_entity, node_entity
from holdfast.events.health import CauseDiagnosed
from holdfast.failover_decider.core.placement import layers
from holdfast.failover_decider.core.rules import volumes
from holdfast.failover_decider.core.rules.verdicts import owner_of
from holdfast.failover_decider.core.state import Cause, GroupView, NodeView, State
from holdfast.ownership import Phase
from holdfast.probes import ProbeName
from holdfast.rules import Rule
from holdfast.structs import replace
from holdfast.wire import GroupReport, SignalSummary

_OF_A_FAILURE = (Rule.FAILED_AT_OWNER, Rule.NO_OTHER_NODE)
_OF_MEMORY = (ProbeName.MEMORY, ProbeName.PRESSURE.of("memory"), ProbeName.OOM.of("host"))
"""A host without free memory can stand still for longer than its lease before the kernel kills."""


def behind(state: State, view: GroupView, rule: Rule, after: Cause) -> CauseDiagnosed | None:
    """The diagnosis that precedes a rule's verdict; None if the rule answers no fault, or recovery
    has named the cause. `after` is the event that the verdict rests on."""
    if view.record.owner is None:
        return None
    owner = owner_of(state, view)
    report = owner.report(view.group)
    match rule:
        case Rule.OWNER_PROVEN_DEAD | Rule.OWNER_SILENT_PAST_TTL if owner.suspicion is not None:
            silent = Cause(after.incident, owner.suspicion.signal)
            if owner.suspicion.recovery_only:
                return _of_the_host(owner, ProbeName.HANDS, "its recovery is silent", silent)
            return _of_the_host(owner, ProbeName.PULSE, "its pulses have stopped", silent)
        case Rule.OWNER_REBOOTED | Rule.REBOOT_UNCONFIRMED:
            return _of_the_host(owner, ProbeName.PULSE, "it has rebooted", after)
        case Rule.OWNER_LEAVES:
            runs = report is not None and report.state == "active"
            stopped = f"{view.group} has to leave it" if runs else f"it has stopped {view.group}"
            return replace(
                _of_the_host(owner, ProbeName.SHUTDOWN, stopped, after), group=view.group
            )
        case Rule.OWNER_STOPPED_IT if report is not None and report.resumable:
            stopped = f"it stopped {view.group} when its lease ended or a shutdown began"
            return replace(_of_the_host(owner, ProbeName.LEASE, stopped, after), group=view.group)
        case Rule.OWNER_STOPPED_IT | Rule.FAILED_AT_OWNER | Rule.NO_OTHER_NODE if (
            report is not None and Code.LEASE_PASSED.applies(report.code, report.reason)
        ):
            return replace(
                _of_the_host(owner, ProbeName.LEASE, report.reason, after), group=view.group
            )
        case Rule.VOLUME_UNSERVED | Rule.REPORT_ONLY:
            signal = volumes.unusable(state, view.group, owner)
            return _of_a_volume(state, view, signal) if signal is not None else None
        case _ if rule in _OF_A_FAILURE and report is not None and not named_by_recovery(report):
            found = _of_a_failure(state, view, report, after)
            return found.event(owner.node, view.group)
    return None


def named_by_recovery(report: GroupReport | None) -> str:
    """The cause that recovery has named for the state that it reports; empty if there is none."""
    if report is None or report.diagnosed is None:
        return ""
    return report.diagnosed.cause if report.diagnosed.incident == report.incident else ""


def of_outage(state: State, view: GroupView) -> str:
    """The name of the cause for which a group does not serve; empty if it is not known yet."""
    record = view.record
    if record.phase != Phase.ACTIVE:
        return record.intent.diagnosis if record.intent is not None else ""
    owner = owner_of(state, view)
    if owner.suspicion is not None:
        return Named.HOST_LOST.value
    report = owner.report(view.group)
    if report is not None and report.withheld:
        return report.withheld.cause
    if named := named_by_recovery(report):
        return named
    incident = report.incident if report is not None else None
    own = state.diagnosed.values()
    return next((one.cause for one in own if one.incident == incident), "")


def _of_the_host(owner: NodeView, probe: ProbeName, reason: str, seen: Cause) -> CauseDiagnosed:
    """The host is gone, or stood still. Its last signals may say why."""
    signal = _signal(owner, node_entity(owner.node), Layer.HOST_OS, probe, reason, seen)
    found = _diagnosed([signal]).event(owner.node)
    signals = layers.own_signals(owner)
    before = layers.failing(signals) or diagnose(one for one in signals if one.probe in _OF_MEMORY)
    if before is None:
        return found
    return replace(
        found,
        reason=f"{found.reason}; its last signals said that {before.text}",
        signals=[*found.signals, *(one.event for one in before.evidence)],
    )


def _of_a_volume(state: State, view: GroupView, signal: SignalSummary) -> CauseDiagnosed:
    """A lower layer explains the volume's failure, unless only one of the two is to be acted on."""
    owner, report_only = owner_of(state, view), state.cluster.monitor.causes_to_report()
    others = [one for one in layers.signals_for(state, owner, view.group) if one != signal]
    alone = _diagnosed([signal], report_only)
    whole = _diagnosed([signal, *others], report_only)
    return (whole if whole.response is alone.response else alone).event(owner.node, view.group)


def _of_a_failure(state: State, view: GroupView, report: GroupReport, after: Cause) -> Diagnosis:
    """Diagnose a failure for which recovery names no cause, as when it cannot tell what runs."""
    owner = owner_of(state, view)
    reason = report.reason or f"recovery reports {view.group} as {report.state}"
    entity = group_entity(view.group)
    failed = _signal(owner, entity, Layer.APPLICATION, ProbeName.RESOURCE, reason, after)
    return _diagnosed([failed, *layers.signals_for(state, owner, view.group)])


def _diagnosed(signals: list[SignalSummary], report_only: list[str] | None = None) -> Diagnosis:
    found = diagnose(signals, report_only=report_only or ())
    assert found is not None, "one of the signals is a failure"
    return found


def _signal(
    node: NodeView, entity: str, layer: Layer, probe: ProbeName, reason: str, seen: Cause
) -> SignalSummary:
    return SignalSummary(
        entity=entity,
        node=node.node,
        layer=layer,
        probe=probe,
        state=Health.FAILED,
        reason=reason,
        event=seen.cause,
        incident=seen.incident,
        since=node.clock,
    )
