"""Deciders that prepare after two missed pulses: early questions, and early elections of the store.

Only in a range of seeds of its own, so the histories of the others stay as they are. Those are the
histories of clusters in which neither comes about.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast.failover_decider.core.messages import FenceDone, RunFence
from holdfast.failover_decider.core.nodes import early
from tests.simulation.simulator.violation import Violation

if TYPE_CHECKING:
    from tests.simulation.simulator.decider import DeciderService

SEEDS = range(250_000, 500_000)
ELECTION = (0.1, 1.6)
"""True seconds for which the store stalls if an election is called."""


@dataclass
class _Asked:
    question: early.Question
    off: bool = False
    answered: float = 0.0
    run: RunFence | None = None
    """The run that waits for the answer."""


class EarlyQuestions:
    """One decider's, as `FenceRuns` holds them. Only devices that work answer early."""

    def __init__(self, decider: DeciderService) -> None:
        self._decider, self._world = decider, decider.world
        self._last: dict[str, early.Question] = {}
        self._open: dict[str, _Asked] = {}

    def ask(self) -> None:
        """About each node that is overdue."""
        decider, world = self._decider, self._world
        if world.seed not in SEEDS or not decider.alive:
            return
        state, now = decider.state, decider.clock()
        for node, at in early.overdue_at(state).items():
            if at > now or node not in state.nodes or not self._works(node):
                continue
            question = early.question(state, state.nodes[node], self._last.get(node), now)
            if question is None:
                continue
            world.seen["asked early"] += 1
            self._last[node] = question
            asked = self._open[node] = _Asked(question)
            reads = world.engine.chance.uniform(0.0, 0.3)
            world.engine.after(reads, self._read, asked, world.engine.chance.choice([0.0, 2.0]))
            if world.engine.chance.random() < 0.3:
                world.store.stall(world.engine.chance.uniform(*ELECTION))  # needed or not

    def answers(self, run: RunFence) -> bool:
        """Whether an early question serves for this run.

        Unlike the shell, this keeps a used answer, so that only the core's conditions protect.
        """
        state, now = self._decider.state, self._decider.clock()
        asked = self._open.get(run.node)
        if asked is None or run.action != "status" or not early.still_open(state, asked.question):
            return False
        if not asked.answered:
            asked.run = run
            return True
        if not (asked.off and early.counts(state, asked.question, asked.answered, now)):
            return False
        self._decider.after(0.0, self._tell, asked, run)
        return True

    def _works(self, node: str) -> bool:
        fences = self._world.fences
        return not any(map(fences.mode.get, fences.devices(node))) and node not in fences.lies_off

    def _read(self, asked: _Asked, on_its_way: float) -> None:
        asked.off = not self._world.places[asked.question.node].powered
        self._decider.after(on_its_way, self._answered, asked)

    def _answered(self, asked: _Asked) -> None:
        asked.answered = self._decider.clock()
        if asked.run is not None:
            self._tell(asked, asked.run)

    def _tell(self, asked: _Asked, run: RunFence) -> None:
        place = self._world.places[run.node]
        if asked.off and place.powered and place.boot == run.boot:
            raise Violation("I1", f"an early off stands for {run.boot} of {run.node}, which runs")
        self._world.seen[f"early answer: {'off' if asked.off else 'on'}"] += 1
        self._decider.fenced(
            FenceDone(
                run.node, run.boot, "status", "off" if asked.off else "on", "fence_simulated", "", 0
            )
        )
