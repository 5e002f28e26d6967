"""Finds the events that a write of the core owes (I14). No I/O."""

from holdfast.events import Draft
from holdfast.failover_decider.core import overrides
from holdfast.failover_decider.core.messages import Emit, Write, WriteOverrides
from holdfast.failover_decider.core.moves import writing
from holdfast.failover_decider.core.state import State
from holdfast.failover_decider.core.step import Step


def drafts(state: State, effect: Write | WriteOverrides, now: float) -> list[Draft]:
    """The events that the core will emit if this write succeeds."""
    step = Step(state, now, str)
    if isinstance(effect, WriteOverrides):
        overrides.adopt(step, effect.overrides, 0)
    elif (view := state.groups[effect.record.group]).writing == effect.record:
        writing.adopt(step, view, effect.record, 0)
    return [one.draft for one in step.effects if isinstance(one, Emit) and one.draft.id]
