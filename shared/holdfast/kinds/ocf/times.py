"""Gives OCF agents the time-outs and intervals that they advertise.

Agents may differ between nodes, so each service asks those of its own node, in the background. The
times never enter the cluster's configuration, which stays what every version reads.
"""

import asyncio
import contextlib
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, cast

from holdfast.config.model import ClusterFile
from holdfast.kinds.base import Unable
from holdfast.kinds.ocf.metadata import Action, describe
from holdfast.kinds.ocf.section import OcfResource
from holdfast.sections import left_out
from holdfast.structs import replace

EVERY = 30.0
"""Seconds after which an agent that was installed or upgraded meanwhile is noticed."""
LONGEST = 3600.0
_PROMOTED = ("Promoted", "Master")
_advertised: dict[Path, tuple[Action, ...]] = {}
"""The actions of each agent that this process has asked; none if it has never answered."""


def lengthened(config: OcfResource, actions: Iterable[Action]) -> OcfResource:
    """Return the section with each advertised time that is longer than a key's default. Pure.

    A key that the file names stays as it is. Of several `monitor` actions, the deepest one counts
    that is not deeper than the resource's `depth`.
    """
    usable = [one for one in actions if one.role not in _PROMOTED and one.depth <= config.depth]
    named = {one.name: one for one in sorted(usable, key=lambda one: (one.depth, not one.role))}
    start, stop, monitor = (named.get(name, Action(name)) for name in ("start", "stop", "monitor"))
    wanted = {
        "start_timeout": start.timeout,
        "stop_timeout": stop.timeout,
        "deadline": monitor.timeout,
        "interval": monitor.interval,
    }
    longer: dict[str, Any] = {
        key: min(seconds, LONGEST)
        for key, seconds in wanted.items()
        if left_out(config, key) and seconds > getattr(config, key)
    }
    return replace(config, **longer)


def timed[Section](config: Section) -> Section:
    """Return a resource with the times of its agent, as far as this process has learnt them."""
    if not isinstance(config, OcfResource):
        return config
    return cast(Section, lengthened(config, _advertised.get(config.program, ())))


def with_times(cluster: ClusterFile) -> ClusterFile:
    """Return the cluster file with every resource `timed`."""
    groups = {
        name: replace(group, resources={key: timed(one) for key, one in group.resources.items()})
        for name, group in cluster.groups.items()
    }
    return replace(cluster, groups=groups)


def asked(resources: Iterable[object]) -> bool:
    """Return whether the agent of each of these resources has answered, or has failed to."""
    return _agents(resources) <= _advertised.keys()


async def learn(cluster: ClusterFile, node: str, learnt: Callable[[], None] = lambda: None) -> None:
    """Ask the agents of a node's groups, and call `learnt` after each new answer.

    An agent that does not answer keeps the times that it gave last.
    """

    async def ask(agent: Path) -> None:
        try:
            actions = (await describe(agent)).actions
        except Unable:
            actions = _advertised.get(agent, ())
        if _advertised.get(agent) != actions:
            _advertised[agent] = actions
            learnt()

    groups = [group for group in cluster.groups.values() if node in group.nodes]
    await asyncio.gather(*map(ask, _agents(one for g in groups for one in g.resources.values())))


async def keep_learning(
    cluster: Callable[[], ClusterFile], node: str, due: asyncio.Event, learnt: Callable[[], None]
) -> None:
    """Run `learn` now, whenever `due` is set, and regularly."""
    while True:
        due.clear()
        await learn(cluster(), node, learnt)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(EVERY):
                await due.wait()


def _agents(resources: Iterable[object]) -> set[Path]:
    return {one.program for one in resources if isinstance(one, OcfResource)}
