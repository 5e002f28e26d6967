"""Runs of fence agents as the shell holds them: one per target, and none that does not stand."""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

from holdfast import clock
from holdfast.config import ClusterFile
from holdfast.config.comparison import same
from holdfast.failover_decider.core.messages import (
    CheckDevices,
    DevicesChecked,
    FenceDone,
    RunFence,
)
from holdfast.failover_decider.core.nodes import early
from holdfast.failover_decider.core.nodes.fencing import stands
from holdfast.failover_decider.core.state import DeviceAnswer, State
from holdfast.failover_decider.shell.fence_agent import (
    MAX_DETAIL,
    FenceResult,
    check_each,
    fence,
    label,
)
from holdfast.fence_agents.check import check_devices

END_WITHIN = 10.0
"""Seconds for a killed agent to be gone."""
_log = logging.getLogger("holdfast.decider")


@dataclass(slots=True)
class _EarlyRun:
    """The agents that answer an early question."""

    question: early.Question
    task: asyncio.Task[FenceResult]
    answered: float = 0.0


class FenceRuns:
    """`state` gives the core's newest state, `done` takes the end of each run."""

    def __init__(
        self,
        cluster: ClusterFile,
        state: Callable[[], State],
        done: Callable[[FenceDone | DevicesChecked], None],
    ) -> None:
        self._cluster, self._state, self._done = cluster, state, done
        self._running: dict[str, tuple[RunFence, asyncio.Task[FenceResult]]] = {}
        self._checking: asyncio.Task[tuple[DeviceAnswer, ...]] | None = None
        self._asked: dict[str, early.Question] = {}
        """The last early question about each node."""
        self._early: dict[str, _EarlyRun] = {}
        """Those that no run has taken over yet."""

    def use(self, cluster: ClusterFile) -> list[str]:
        """Later runs use these devices. Returns the nodes whose devices have changed."""
        before, self._cluster = self._cluster.nodes, cluster
        changed = [
            name for name, node in cluster.nodes.items() if not same(node.fence, before[name].fence)
        ]
        for name in self._early.keys() & changed:
            self._early.pop(name).task.cancel()
        return changed

    async def check_devices(self) -> None:
        """Say at once what would fail in need. It also spares the first fencing the metadata."""
        checked = await check_devices(self._cluster)
        for agent in checked.unchecked:
            _log.error("fence agent %s is not installed here; this place cannot use it", agent)
        for found in checked.problems:
            _log.error("%s: %s; cure: %s", found.key, found.problem, found.cure)

    def end_overtaken(self) -> None:
        """Kill the agents whose order has expired, or was overtaken by a new boot or leader."""
        for run, task in self._running.values():
            if not self._stands(run):
                task.cancel()

    async def ask_early(self, node: str) -> None:
        """Ask for the status of a node that has missed two pulses, unless agents are at work.

        The core learns nothing of it, unless a run takes the answer over.
        """
        state, before = self._state(), self._early.get(node)
        checking = self._checking is not None and not self._checking.done()
        if checking or node in self._running or (before is not None and not before.task.done()):
            return
        asked = early.question(state, state.nodes[node], self._asked.get(node), clock.monotonic())
        if asked is None:
            return
        task = asyncio.create_task(
            fence(node, asked.boot, self._cluster.nodes[node], "status"), name=f"agents {node}"
        )
        self._asked[node] = asked
        run = self._early[node] = _EarlyRun(asked, task)
        try:
            await asyncio.wait([task])
            run.answered = clock.monotonic()
        finally:
            await _end(task)  # if it is we who are cancelled: the service ends

    async def carry_out(self, run: RunFence) -> None:
        """One run, to its end. A run before it against the same node is ended first."""
        before = self._running.get(run.node)
        config = self._cluster.nodes[run.node]
        task = asyncio.create_task(
            self._one(run, before[1] if before else None), name=f"agents {run.node}"
        )
        self._running[run.node] = (run, task)
        began = clock.monotonic()
        try:
            await asyncio.wait([task])
        finally:
            await _end(task)  # if it is we who are cancelled: the service ends
        if self._running[run.node] != (run, task):
            return  # a later run has taken its place, and the core waits for that one
        del self._running[run.node]
        agents = ", ".join(device.agent for device in config.fence)
        over = FenceResult("failed", agents, "the order expired before the agent finished")
        result = over if task.cancelled() else task.result()
        self._done(
            FenceDone(
                node=run.node,
                boot=run.boot,
                action=run.action,
                outcome=result.outcome,
                agent=result.agent[:200],
                detail=result.detail,
                took=clock.monotonic() - began,
                devices=result.devices,
            )
        )

    async def check_node(self, check: CheckDevices) -> None:
        """Ask each device about a node that lives, unless a real run begins: that comes first."""
        task = asyncio.create_task(
            self._poll_devices(check), name=f"look at devices of {check.node}"
        )
        self._checking = task
        try:
            async with asyncio.timeout(max(0.0, check.not_after - clock.monotonic())):
                answers = await asyncio.shield(task)
        except asyncio.CancelledError:
            return
        except TimeoutError:
            answers = tuple(
                DeviceAnswer(label(one, check.node), "failed", "no answer within its `timeout`")
                for one in self._cluster.nodes[check.node].fence
            )
        finally:
            await _end(task)
        self._done(DevicesChecked(node=check.node, boot=check.boot, answers=answers))

    async def _poll_devices(self, check: CheckDevices) -> tuple[DeviceAnswer, ...]:
        results = await check_each(check.node, check.boot, self._cluster.nodes[check.node])
        return tuple(DeviceAnswer(name, seen.outcome, seen.detail[:400]) for name, seen in results)

    async def _one(self, run: RunFence, before: asyncio.Task[FenceResult] | None) -> FenceResult:
        await _end(before)
        await _end(self._checking)
        if (answer := await self._early_answer(run)) is not None:
            return answer
        config = self._cluster.nodes[run.node]
        return await fence(run.node, run.boot, config, run.action, lambda: self._stands(run))

    async def _early_answer(self, run: RunFence) -> FenceResult | None:
        """The answer to an early question, if it serves for this run. No agent of it is left.

        Agents that are still at work become the run's. Of a finished question only `off` is used.
        """
        ahead, now = self._early.pop(run.node, None), clock.monotonic()
        if ahead is None:
            return None
        asked, task = ahead.question, ahead.task
        if run.action != "status" or not early.still_open(self._state(), asked):
            await _end(task)
            return None
        if task.done() and (
            task.cancelled()
            or task.result().outcome != "off"
            or not early.counts(self._state(), asked, ahead.answered or now, now)
        ):
            return None
        result = await task
        note = f" (asked {now - asked.asked:.2f} s earlier, after two missed pulses)"
        return replace(result, detail=result.detail[: MAX_DETAIL - len(note)] + note)

    def _stands(self, run: RunFence) -> bool:
        return stands(self._state(), run, clock.monotonic())


async def _end(task: asyncio.Task[Any] | None) -> None:
    """Kill the agents of a task, and wait until they are gone."""
    if task is not None and not task.done():
        task.cancel()
        await asyncio.wait([task], timeout=END_WITHIN)
