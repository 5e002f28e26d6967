"""Bugs to plant in what becomes of programs that are missing, late or slow; as in planted.py."""

from typing import Any
from unittest.mock import patch

from holdfast.checks import probe
from holdfast.failover_decider.core.moves import orders, phases
from holdfast.failover_decider.core.placement import placement
from holdfast.failover_decider.core.rules import retry
from holdfast.kinds.command import kind
from tests.simulation.planted import Bug, _both


def missing_counts_as_a_failed_stop() -> Any:
    """A node that has not got the program cannot say that it does not run, and is fenced."""
    return _both(
        patch.object(probe, "_ABSENT", {}),
        patch.object(kind, "Stopped", _never_there),
    )


def _never_there(*, found: bool, killed: bool = False) -> Any:
    if not found:
        raise kind.ActionFailed("the probe does not say that it is stopped")
    return command_stopped(found=found, killed=killed)


command_stopped = kind.Stopped


def early_return_counts_as_a_failed_stop() -> Any:
    """The probe is asked once when the stop command has returned."""
    return patch.object(kind, "ASK_AGAIN", 1e9)


def coming_up_counts_as_stopped() -> Any:
    """A program that was begun, and does not run yet, is taken for one that never will."""
    return patch.object(kind.ResourceState, "may_run", False)


def held_for_ever() -> Any:
    """What failed on every node is started by nobody but an operator."""
    return patch.object(retry, "tried_again", lambda *_: None)


def slow_start_given_up() -> Any:
    """A start is killed at its time-out wherever it is, also where no other node is better."""
    return patch.object(orders, "extra_start_time", lambda *_: 0.0)


def target_not_asked() -> Any:
    """A healthy group is stopped for a node that could not run it."""
    return _both(
        patch.object(phases, "asked_first", lambda _turn, _view, verdict: verdict),
        patch.object(placement, "_unable", lambda *_: ""),
    )


BUGS: list[Bug] = [
    missing_counts_as_a_failed_stop,
    early_return_counts_as_a_failed_stop,
    coming_up_counts_as_stopped,
    held_for_ever,
    slow_start_given_up,
    target_not_asked,
]
FOUND_AT: dict[str, tuple[int, ...]] = {
    "missing_counts_as_a_failed_stop": (8,),
    "early_return_counts_as_a_failed_stop": (26,),
    "coming_up_counts_as_stopped": (161,),
    "held_for_ever": (8,),
    "slow_start_given_up": (35,),
    "target_not_asked": (242,),
}
"""Seeds at which they were found when this was written."""
