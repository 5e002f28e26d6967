"""How often the decider's core is given a tick: seldom while the cluster is at rest."""

from holdfast.failover_decider.core.state import State
from holdfast.local import ticks
from holdfast.ownership import Phase

TICK = 0.1
CALM_TICK = 0.25
OVERDUE = 1.5
"""Pulse intervals after which a node has missed a pulse."""
_AT_REST = (Phase.ACTIVE, Phase.STOPPED)


def pause(state: State, now: float) -> float:
    """Seconds to the next tick. A silent node gets one when its suspicion is due."""
    if calm(state, now):
        return ticks.until(min(CALM_TICK, state.timing.pulse_every))
    due = (view.heard + state.timing.suspect_after - now for view in state.nodes.values())
    return min([TICK, *(left for left in due if left > 0)])


def calm(state: State, now: float) -> bool:
    """Whether somebody leads, every node is heard, and every group is at rest. Pure."""
    overdue = OVERDUE * state.timing.pulse_every
    return (
        (state.leading or now + CALM_TICK < state.stand_at)
        and all(now - one.heard < overdue and not one.suspicion for one in state.nodes.values())
        and all(one.record.phase in _AT_REST for one in state.groups.values())
    )
