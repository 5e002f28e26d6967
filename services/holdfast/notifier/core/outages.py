"""Follows the groups' incidents, and gathers those with one cause into one trouble."""

from holdfast.diagnosis import Cause
from holdfast.events.incidents import IncidentOpened, IncidentResolved, IncidentUpdated
from holdfast.events.ownership import DecisionMade
from holdfast.ids import moment
from holdfast.notifier.core.faults import TOO_OLD, Step
from holdfast.notifier.core.troubles import Fault, Move, Outage, Trouble
from holdfast.telemetry.spans import trace_id
from holdfast.telemetry.steps import RECOVERY

GATHER = 1.0
"""Seconds for which the first message waits for the other groups of a host, and for the target."""
AT_ONCE = 3.0
"""Seconds within which incidents with the same cause are one trouble."""


def decided(step: Step, data: DecisionMade) -> None:
    """Note where a group goes. The decision may come before or after its incident."""
    move = Move(
        source=data.source or "", target=data.target or "", incident=step.envelope.correlationid
    )
    step.known.moves[data.group] = move
    fault = step.known.fault(_name(data.group))
    if fault is not None and fault.outage is not None:
        fault.outage.target, fault.outage.decided = move.target, True
        fault.outage.trace = _trace(move.incident, data.group)


def goes_on(step: Step, data: IncidentOpened | IncidentUpdated) -> None:
    """A group is down."""
    if not _has(step, data.key, data.group):
        step.end(_name(data.group), f"the incident of {data.group} is followed by another")
    fault = step.known.fault(_name(data.group)) or _open(step, data)
    outage, critical = fault.outage, data.severity == "critical"
    assert outage is not None
    if critical and not (fault.critical and fault.command == data.command):
        fault.critical_since = step.at
    # A move's later steps have no reason of their own. That of a refusal is outdated by them.
    fault.text = data.reason or ("" if fault.critical else fault.text)
    fault.critical, fault.command = critical, data.command
    step.alert(fault.name)
    fault.news = (data.command or f"{data.group} is down") if critical else fault.name
    outage.state, outage.cause = data.state, data.cause
    if data.state == "starting" and data.node:
        outage.target = data.node
    for host in (outage.source, data.node):
        if host in step.known.absent:
            step.known.absent[host].explained = True


def resolved(step: Step, data: IncidentResolved) -> None:
    """A group serves again, or was stopped."""
    fault = step.known.fault(_name(data.group))
    if fault is None or fault.outage is None or not _has(step, data.key, data.group):
        return
    outage = fault.outage
    outage.state, outage.target, outage.lasted = data.state, data.node or "", data.lasted
    outage.cause = data.cause or outage.cause
    step.end(fault.name, "")


def _has(step: Step, key: str, group: str) -> bool:
    """Whether the group is down in this incident. A lost leader's events may come late."""
    return any(
        key in trouble.incidents and any(one.name == _name(group) for one in trouble.open())
        for trouble in step.known.troubles.values()
    )


def _open(step: Step, data: IncidentOpened | IncidentUpdated) -> Fault:
    move, incident = step.known.moves.get(data.group), step.envelope.correlationid
    part = RECOVERY if data.node and data.cause != Cause.HOST_LOST else ""
    outage = Outage(
        state=data.state,
        source=(move.source if move else "") or data.node or "",
        target=move.target if move else "",
        cause=data.cause,
        decided=move is not None,
        trace=_trace(move.incident, data.group) if move else _trace(incident, data.group, part),
    )
    fault = Fault(
        name=_name(data.group),
        kind="outage",
        text="",
        since=step.at,
        settle=GATHER,
        group=data.group,
        outage=outage,
    )
    troubles = step.known.troubles.values()
    found = next((one for one in troubles if _belongs(step, one, data, outage)), None)
    trouble = found or step.new_trouble(_key(step, data), "incident")
    trouble.faults[fault.name] = fault
    if data.key not in trouble.incidents:
        trouble.incidents.append(data.key)
    return fault


def _belongs(
    step: Step, trouble: Trouble, data: IncidentOpened | IncidentUpdated, outage: Outage
) -> bool:
    down = [fault.outage for fault in trouble.open() if fault.outage is not None]
    if not down:
        return False
    same_host = outage.source in step.known.absent and any(
        other.source == outage.source for other in down
    )
    same_cause = step.at - trouble.since < AT_ONCE and any(
        other.cause == outage.cause for other in down
    )
    return data.key in trouble.incidents or same_host or same_cause


def _key(step: Step, data: IncidentOpened | IncidentUpdated) -> str:
    """The incident's key, unless it may have served before: receivers would drop the message."""
    made, known = moment(data.key), step.known
    used = data.key in known.troubles or any(one.key == data.key for one in known.issued.values())
    recent = made is not None and step.stamp - made.timestamp() < TOO_OLD
    usable = recent and not used and data.key == step.envelope.correlationid
    return data.key if usable else step.envelope.id


def _name(group: str) -> str:
    return f"outage/{group}"


def _trace(incident: str, group: str, part: str = "") -> str:
    trace = trace_id(incident, group, part)
    return "" if trace is None else f"{trace:032x}"
