"""Which events the stored records owe, until they are known to be in the event log (I14). No I/O.

A write carries its own events, and those of earlier writes to its key that may not have been
published. Their ids are fixed before the write, so every decider publishes them under the same.
"""

from holdfast.events import Draft
from holdfast.events.owed import TYPES, Owed
from holdfast.failover_decider.core import overrides
from holdfast.failover_decider.core.messages import Emit, Write, WriteOverrides
from holdfast.failover_decider.core.moves import writing
from holdfast.failover_decider.core.state import State
from holdfast.failover_decider.core.step import Step

REMEMBERED = 8192
"""Ids of events that need nothing more. One that is forgotten is looked up again."""


def drafts(state: State, effect: Write | WriteOverrides, now: float) -> list[Draft]:
    """The events that the core will emit if this write succeeds."""
    step = Step(state, now, str)
    if isinstance(effect, WriteOverrides):
        overrides.adopt(step, effect.overrides, 0)
    elif (view := state.groups[effect.record.group]).writing == effect.record:
        writing.adopt(step, view, effect.record, 0)
    return [one.draft for one in step.effects if isinstance(one, Emit) and one.draft.id]


class Debts:
    """Of one decider, by the key of the bucket."""

    def __init__(self) -> None:
        self._open: dict[str, tuple[int, list[Owed]]] = {}
        self._published: dict[str, bool] = {}
        """By id. False: the event waits in this decider's spool."""

    def stored(self, key: str, owed: list[Owed], revision: int) -> None:
        """The key has this value now."""
        if revision > self._open.get(key, (0, []))[0]:
            self._open[key] = revision, [one.at(revision) for one in owed if one.type in TYPES]

    def carried(self, key: str, new: list[Draft]) -> list[Owed]:
        """What the next write to the key owes, the oldest first."""
        _, owed = self._open.get(key, (0, []))
        return [*(one for one in owed if not self._published.get(one.id)), *map(Owed.of, new)]

    def due(self) -> list[Owed]:
        """The events that are neither in this decider's spool nor known to be published."""
        ordered = sorted(self._open.values(), key=lambda one: one[0])
        return [one for _, owed in ordered for one in owed if one.id not in self._published]

    def note(self, event: str, published: bool) -> None:
        """The event is in the event log, or else in the spool."""
        self._published[event] = published
        if len(self._published) > REMEMBERED:
            del self._published[next(iter(self._published))]
