"""Bugs to plant in what becomes of a host that shuts down in order; as in planted.py."""

from collections.abc import Callable
from contextlib import ExitStack
from typing import Any
from unittest.mock import patch

from holdfast.failover_decider.core.moves import fencing_phase, ordering_phase
from holdfast.failover_decider.core.nodes import silence
from holdfast.failover_decider.core.rules import failures, reboots
from holdfast.recovery.core import orders
from tests.simulation.planted import Bug


def goodbye_counts_as_stopped() -> Any:
    """A host that says it goes down is taken to have stopped everything already."""
    return _stopped_if(lambda view, record: silence.leaves(view) and view.boot == record.boot)


def starts_while_the_machine_goes_down() -> Any:
    """The hands obey a start on a machine that shuts down."""
    real = orders._accept
    return patch.object(orders, "_accept", lambda *given: real(*given[:-1], ""))


def silence_after_a_goodbye_is_never_questioned() -> Any:
    """A host that hangs halfway through its shutdown is left alone, with all that runs there."""
    return patch.object(silence, "explains_silence", lambda _state, view: silence.leaves(view))


def goodbye_unheard() -> Any:
    """A host that reboots is taken for a lost one."""
    stack = _stopped_if(lambda *_: False)
    stack.enter_context(patch.object(silence, "explains_silence", lambda *_: False))
    stack.enter_context(patch.object(reboots, "owner_leaves", lambda *_: None))
    stack.enter_context(patch.object(failures, "owner_stopped_it", lambda *_: None))
    return stack


def _stopped_if(stopped: Callable[[Any, Any], bool]) -> ExitStack:
    stack = ExitStack()
    for module in silence, reboots, ordering_phase, fencing_phase:
        stack.enter_context(patch.object(module, "stopped_with_it", stopped))
    return stack


BUGS: list[Bug] = [
    goodbye_counts_as_stopped,
    starts_while_the_machine_goes_down,
    silence_after_a_goodbye_is_never_questioned,
    goodbye_unheard,
]
FOUND_AT: dict[str, tuple[int, ...]] = {
    "goodbye_counts_as_stopped": (41, 107),
    "starts_while_the_machine_goes_down": (837,),
    "silence_after_a_goodbye_is_never_questioned": (263, 639),
    "goodbye_unheard": (13, 19),
}
