"""Bugs to plant in the rules about policies, one at a time; as in planted.py."""

from typing import Any
from unittest.mock import patch

from holdfast.config.placement import Layout
from holdfast.events.ownership import MoveKind
from holdfast.failover_decider.core.moves import fencing_phase, phases, transitions
from holdfast.failover_decider.core.placement import constraints
from holdfast.failover_decider.core.placement.placement import choose
from holdfast.failover_decider.core.rules import failures, maintenance
from tests.simulation.planted import Bug


def maintenance_ignored() -> Any:
    """The decider decides about what somebody works on."""
    return patch.object(phases, "permitted", lambda _state, _view, verdict: verdict)


def maintenance_counts_as_proof() -> Any:
    """A node in maintenance is taken to be off: its groups start elsewhere without a fence."""
    real = fencing_phase.await_proof

    def fencing(turn: Any, view: Any) -> None:
        if maintenance.over(turn.state, view) is not None:
            transitions.start_or_hold(turn, view, "fence")
        else:
            real(turn, view)

    return patch.object(phases, "await_proof", fencing)


def separation_ignored() -> Any:
    """Groups that are kept apart are started on one node."""
    return patch.object(Layout, "apart", lambda *_: False)


def only_the_owner_counts() -> Any:
    """A group on its way to a node takes no room there, so two take the last room at once."""
    return patch.object(
        constraints, "_places", lambda view: [view.record.owner] if view.record.owner else []
    )


def capacity_ignored() -> Any:
    """A node is given more than it bears."""
    return patch.object(Layout, "free", lambda *_: float("inf"))


def requirement_ignored() -> Any:
    """A group is started before the one it requires."""
    return patch.object(constraints, "missing", lambda *_: [])


def operators_stop_forgotten() -> Any:
    """A stop that failed is an operator's word no more: once its owner is lost, it is started."""

    def onward(state: Any, view: Any, now: float) -> Any:
        return MoveKind.FAILOVER, choose(state, view.group, now, [])

    return patch.object(failures, "onward", onward)


BUGS: list[Bug] = [
    maintenance_ignored,
    maintenance_counts_as_proof,
    separation_ignored,
    only_the_owner_counts,
    capacity_ignored,
    requirement_ignored,
    operators_stop_forgotten,
]
FOUND_AT: dict[str, tuple[int, ...]] = {
    "maintenance_ignored": (9,),
    "maintenance_counts_as_proof": (47,),
    "separation_ignored": (5,),
    "only_the_owner_counts": (7,),
    "capacity_ignored": (372,),
    "requirement_ignored": (20,),
    "operators_stop_forgotten": (17,),
}
"""Seeds at which they were found when this was written."""
