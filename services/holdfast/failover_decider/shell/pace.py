"""When the decider's core gets a tick, and which inputs leave the groups' rules to the next one."""

from holdfast.failover_decider.core.decide import is_routine
from holdfast.failover_decider.core.messages import Frequent, Heartbeat, Input, PulseHeard
from holdfast.failover_decider.core.placement.constraints import UNDER_WAY
from holdfast.failover_decider.core.state import State
from holdfast.local import ticks
from holdfast.ownership import Phase
from holdfast.structs import replace
from holdfast.wire import MonitorPulse, Pulse

TICK = 0.1
CALM_TICK = 0.25
OVERDUE = 1.5
"""Pulse intervals after which a node has missed a pulse."""
MAX_SPEAKERS = 256
PER_MOVE = 0.002
"""Seconds between two runs of the rules, for each move beyond the first."""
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


class Routine:
    """Recognises inputs that say that all is as before: their effect can wait for a tick."""

    def __init__(self) -> None:
        self._said: dict[tuple[str, str], Pulse] = {}

    def marked(self, happened: Input) -> Input:
        """The input for the core: a vote and an unchanged pulse are marked as routine."""
        if isinstance(happened, PulseHeard) and not self._repeats(happened.pulse):
            return happened
        return replace(happened, routine=True) if isinstance(happened, Heartbeat) else happened

    def _repeats(self, pulse: Pulse) -> bool:
        """Whether the pulse differs from its sender's last one only in its times."""
        if isinstance(pulse, MonitorPulse):
            speaker, pulse = (pulse.node, pulse.service), replace(pulse, now=0.0, uptime=None)
        else:
            speaker, pulse = (pulse.node, "recovery"), replace(pulse, now=0.0, lease_until=0.0)
        if self._said.get(speaker) == pulse:
            return True
        if len(self._said) >= MAX_SPEAKERS:
            self._said.clear()
        self._said[speaker] = pulse
        return False


class Spacing:
    """Spaces the runs of the rules while many groups move, so that one run serves many inputs."""

    def __init__(self) -> None:
        self.until = 0.0
        """When a tick must follow the inputs that are deferred now."""

    def marked(self, happened: Input, now: float) -> Input:
        """The input for the core: deferred, if the rules have just run."""
        if now < self.until and isinstance(happened, Frequent) and not is_routine(happened):
            return replace(happened, deferred=True)
        return happened

    def ran(self, state: State, now: float) -> None:
        """The rules have run. A single move never waits."""
        groups = state.groups.values() if state.leading else ()
        moves = sum(one.record.phase in UNDER_WAY for one in groups)
        self.until = now + min(TICK, PER_MOVE * (moves - 1))
