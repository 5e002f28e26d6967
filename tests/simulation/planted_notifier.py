"""Bugs to plant in the notifier, one at a time."""

from typing import Any
from unittest.mock import patch

from holdfast.notifier.core import notifications, times
from holdfast.notifier.shell import delivery, intake
from holdfast.timing import Clocks
from tests.simulation.planted import Bug
from tests.simulation.simulator.notifying import scene


def acknowledged_before_it_is_told() -> Any:
    """What is handed to a channel counts as done; a notifier that dies takes it along."""
    real = intake.Intake._dispatch

    def dispatch(self: Any, envelope: Any, message: Any, to: Any) -> None:
        self._settled.put_nowait(message)
        real(self, envelope, message, to)

    return patch.object(intake.Intake, "_dispatch", dispatch)


def remembered_before_it_is_told() -> Any:
    """An event counts as told once a channel has taken it up."""
    real = delivery.Delivery._deliver

    async def deliver(self: Any, entry: Any) -> bool:
        self._delivered.add(entry.item.envelope.id)
        return await real(self, entry)

    return patch.object(delivery.Delivery, "_deliver", deliver)


def given_again_is_told_again() -> Any:
    """Nobody looks whether an event was told before."""
    return patch.object(scene.Kept, "__contains__", lambda *_: False)


def held_groups_are_nobodys_business() -> Any:
    """What people must hear of most is not among what is told."""
    return patch.object(notifications, "NOTABLE", notifications.NOTABLE - {"group_held"})


def given_up_in_silence() -> Any:
    """A channel that fails for too long is passed over without a word."""
    return patch.object(delivery.Delivery, "_give_up", lambda *_: None)


def own_steps_unnoticed() -> Any:
    """The notifier counts its waits on its wall clock."""
    return patch.object(Clocks, "step_since", lambda *_: 0.0)


def other_clocks_believed() -> Any:
    """An event has happened when its producer's clock says so."""
    return patch.object(times, "is_plausible", lambda *_: True)


BUGS: list[Bug] = [
    own_steps_unnoticed,
    other_clocks_believed,
    acknowledged_before_it_is_told,
    remembered_before_it_is_told,
    given_again_is_told_again,
    held_groups_are_nobodys_business,
    given_up_in_silence,
]
