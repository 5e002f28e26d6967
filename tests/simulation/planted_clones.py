"""Bugs to plant where people copy hosts and misconfigure fence agents, one at a time."""

from typing import Any
from unittest.mock import patch

from holdfast.failover_decider.core.nodes import boots
from holdfast.fence_agents import program
from holdfast.lease import Seat
from tests.simulation.planted import Bug


def newcomer_is_believed_at_once() -> Any:
    """That another boot beats is taken for a reboot, as soon as the known one is silent."""

    def is_over(turn: Any, view: Any, _: Any) -> bool:
        return bool(turn.now - view.heard >= turn.state.timing.suspect_after)

    return patch.object(boots, "_is_over", is_over)


def votes_of_a_copy_count() -> Any:
    """Whoever answers under a voter's name is that voter."""
    return patch.multiple(Seat, objection=lambda *_: "", meets=lambda seat, *_, **__: seat)


def exit_code_of_off_is_believed() -> Any:
    """An agent that ends with 2 says off, whatever else it says."""
    return patch.object(
        program, "power_status", lambda code, *_, **__: "off" if code == 2 else "on"
    )


FOUND_AT: dict[str, tuple[int, ...]] = {
    "newcomer_is_believed_at_once": (38,),
    "votes_of_a_copy_count": (24, 3),
    "exit_code_of_off_is_believed": (241,),
}
"""Seeds at which they were found when this was written."""
BUGS: list[Bug] = [
    newcomer_is_believed_at_once,
    votes_of_a_copy_count,
    exit_code_of_off_is_believed,
]
