"""The ids under which a trace backend has what happened in an incident. Pure."""

from holdfast.events.audit import Incident
from holdfast.events.hands import RecoveryExhausted, RecoverySucceeded
from holdfast.events.ownership import GroupHeld, MoveCompleted
from holdfast.telemetry.spans import RECOVERY, trace_id


def traces(found: Incident) -> dict[str, str]:
    """The ids of the traces that a collector got of it, by what each is about."""
    made: dict[str, str] = {}
    for step in found.steps():
        match step.data:
            case MoveCompleted() | GroupHeld():
                name, part = f"move of {step.data.group}", ""
            case RecoverySucceeded() | RecoveryExhausted():
                name, part = f"recovery of {step.data.group}", RECOVERY
            case _:
                continue
        trace = trace_id(found.id, step.data.group, part)
        if trace is not None:
            made[name] = f"{trace:032x}"
    return made
