"""Opens views of several volumes at one cut. The data paths keep them, so this keeps no state."""

import asyncio
from collections.abc import Awaitable, Iterable, Mapping
from functools import partial
from typing import Any

import msgspec

from holdfast.errors import HoldfastError
from holdfast.storage_replication.control import ViewDone, ViewOrder
from holdfast.storage_replication.control.views import Step
from holdfast.storage_replication.core.transitions import ChangeRefused, require_restored
from holdfast.storage_replication.core.views import refusal
from holdfast.storage_replication.shell.replicated.agent import Agent
from holdfast.storage_replication.shell.reports import Reports
from holdfast.volumes import VolumeRecord
from holdfast.wire.changes import request_event
from holdfast.wire.views import CloseViews, OpenViews, View, ViewRequest, ViewsReply

HOLDS = (0.08, 0.08, 0.5)
"""Seconds for which each attempt at a cut may hold back writes."""
ORDER_WITHIN = 3.0
CONFIRM_WITHIN = 4.0
OPEN_WITHIN = 11.0
"""With the closing after a failure, that is less than `REPLY_WITHIN`."""
ANOTHER_NODE = "use another node, or wait until `holdfast volume status` shows the copy in sync"


class NoView(HoldfastError):
    """A view cannot be opened. `transient`: that may pass by itself."""

    def __init__(self, volume: str, problem: str, cure: str, *, transient: bool = True) -> None:
        super().__init__(f"no view of {volume}: {problem}", place=f"volume {volume}", cure=cure)
        self.transient = transient


class Views:
    """Of all replicated volumes of this node."""

    def __init__(self, node: str, agents: Mapping[str, Agent], reports: Reports) -> None:
        self._node, self._agents, self._reports = node, agents, reports
        self._opening = asyncio.Lock()

    async def asked(self, request: ViewRequest) -> ViewsReply:
        """Record an operator's request, which gives access to all data, and carry it out."""
        if isinstance(request, OpenViews):
            self._reports.publish(request.volumes[0], request_event(request), None)
        return await self.carry_out(request)

    async def carry_out(self, request: ViewRequest) -> ViewsReply:
        """A refusal is a reply, not an exception."""
        if not isinstance(request, OpenViews):
            step: Step = "close" if isinstance(request, CloseViews) else "state"
            return ViewsReply(views=await _existing(self._agents.values(), request.id, step))
        try:
            async with asyncio.timeout(OPEN_WITHIN), self._opening:
                return await self._open(request)
        except TimeoutError:
            error = NoView(request.volumes[0], "it took too long", "try again under less load")
        except NoView as refused:
            error = refused
        await _existing(self._agents.values(), request.id, "close")
        return ViewsReply(problem=error.problem, cure=error.cure, transient=error.transient)

    async def _open(self, request: OpenViews) -> ViewsReply:
        agents = [self._agent(volume) for volume in dict.fromkeys(request.volumes)]
        if len(views := await _existing(agents, request.id, "state")) == len(agents):
            return ViewsReply(views=views)
        alone = len(agents) == 1
        epochs = {one: _allowed(one, one.record, alone=alone).epoch for one in agents}
        paused = await _cut(agents, request)
        # A member may have been taken out without knowing it, and then it lacks writes.
        await _all(_confirm(agent, epochs[agent], alone=alone) for agent in agents)
        served = await _all(_order(agent, request.id, "serve") for agent in agents)
        views = [view for one in zip(agents, served, strict=True) for view in _described(*one)]
        return ViewsReply(views=views, paused=paused)

    def _agent(self, volume: str) -> Agent:
        if (agent := self._agents.get(volume)) is None:
            problem = f'{self._node} has no copy of a volume of that name with driver "replicated"'
            raise NoView(volume, problem, "see `holdfast volume status`", transient=False)
        return agent


async def _cut(agents: list[Agent], request: OpenViews) -> float:
    """Returns for how long writes were held back.

    Each volume acknowledges no write from its own cut until all are cut. So a write that waited
    for one on another volume is in no view without that one.
    """
    holds = list(HOLDS) if len(agents) > 1 else [0.0]
    keep_free = agents[0].thresholds().disk_free_degraded
    settings = {"writable": request.writable, "linger": request.linger, "keep_free": keep_free}
    while True:
        hold = holds.pop(0)
        await _all(_order(agent, request.id, "prepare", **settings) for agent in agents)
        await _all(_order(agent, request.id, "cut", hold=hold) for agent in agents)
        if not hold:
            return 0.0
        try:
            released = await _all(_order(agent, request.id, "release") for agent in agents)
        except NoView:
            if not holds:
                raise
        else:
            return max(done.held for done in released)


def _allowed(agent: Agent, record: VolumeRecord | None, *, alone: bool) -> VolumeRecord:
    """The record, if it allows a view of the copy. Raises NoView."""
    state = agent.supervisor.state
    if state is None or record is None:
        raise NoView(agent.volume, agent.supervisor.problem or "it is starting", ANOTHER_NODE)
    try:
        require_restored(record, state.member)
    except ChangeRefused as error:
        raise NoView(agent.volume, error.problem, error.cure, transient=False) from error
    problem = refusal(record, state, alone=alone)
    if problem and not refusal(record, state, alone=True):
        cure = "use the node that runs the group, or stop the group"
        raise NoView(agent.volume, problem, cure, transient=False)
    if problem:
        raise NoView(agent.volume, problem, ANOTHER_NODE)
    return record


async def _confirm(agent: Agent, epoch: int, *, alone: bool) -> None:
    """Write the record unchanged: only that proves that it is the latest. Raises NoView."""
    try:
        allowed = partial(_allowed, agent, alone=alone)
        record = await agent.record_store.change(agent.volume, allowed, within=CONFIRM_WITHIN)
    except NoView:
        raise
    except HoldfastError as error:
        problem = "it is not known whether the copy is still in sync"
        raise NoView(agent.volume, problem, "that takes a majority of the voters") from error
    if record.epoch != epoch:
        raise NoView(agent.volume, "a copy was promoted during the cut", "try again")


async def _order(agent: Agent, view: str, step: Step, **fields: Any) -> ViewDone:
    """Raises NoView."""
    client, state = agent.supervisor.client, agent.supervisor.state
    if client is None or state is None:
        raise NoView(agent.volume, "its data path has ended", "try again")
    try:
        done = await client.order(
            lambda number: ViewOrder(id=number, view=view, step=step, **fields), within=ORDER_WITHIN
        )
    except HoldfastError as error:
        raise NoView(agent.volume, error.problem, error.cure) from error
    assert isinstance(done, ViewDone), done
    return done


async def _existing(agents: Iterable[Agent], view: str, step: Step) -> list[View]:
    """Take a step at each data path that answers; the views that are served afterwards."""

    async def one(agent: Agent) -> list[View]:
        try:
            return _described(agent, await _order(agent, view, step))
        except NoView:
            return []

    return [found for views in await _all(map(one, agents)) for found in views]


def _described(agent: Agent, done: ViewDone) -> list[View]:
    if done.view is None or agent.record is None:
        return []
    fields: dict[str, Any] = msgspec.structs.asdict(done.view) | {"broken": done.view.broken}
    return [View(volume=agent.volume, export=agent.volume, uuid=agent.record.uuid, **fields)]


async def _all[T](steps: Iterable[Awaitable[T]]) -> list[T]:
    """All at once. Raises the first error when all have ended, so that none comes after a close."""
    results = []
    for result in await asyncio.gather(*steps, return_exceptions=True):
        if isinstance(result, BaseException):
            raise result
        results.append(result)
    return results
