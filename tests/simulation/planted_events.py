"""Bugs to plant in the publishing of the events that records owe."""

from unittest.mock import patch

from holdfast.bus.debts import Debts
from holdfast.failover_decider.core.step import Step


def events_of_the_last_leader_forgotten():
    """A leader publishes only the events of its own writes."""
    return patch.object(Debts, "due", lambda _: [])


def owed_events_get_new_ids():
    """The events that a write stores are not those that its leader emits."""
    return patch.object(Step, "owed_ids", lambda step, _: step.mint)


BUGS = [events_of_the_last_leader_forgotten, owed_events_get_new_ids]
