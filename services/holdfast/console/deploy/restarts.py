"""Restarting the services that the configuration in use needs restarted, place by place.

The requests go over the bus, so this needs no ssh and works under any supervisor. The services
themselves report what is left, so a run that was cut short resumes where it was.
"""

import asyncio
from collections.abc import Callable, Mapping
from functools import partial

import msgspec

from holdfast.bus.bus import Bus
from holdfast.client import configurations
from holdfast.client.leader import POLL
from holdfast.clock import monotonic
from holdfast.config import ClusterFile
from holdfast.config.live import differing, needing_restart, read_at_start, settings
from holdfast.config.problem import Problem
from holdfast.console.deploy.preflight import (
    MOVE_FIRST,
    heard,
    in_maintenance,
    owned,
    watchdog_risk,
)
from holdfast.console.deploy.running import Running, report
from holdfast.errors import HoldfastError
from holdfast.wire import StatusReply
from holdfast.wire.configurations import PlaceReply, PlaceRequest

RESUME = "resume with `holdfast config apply`"
_WITH_LEASES = {"failover_decider", "recovery"}
_WITH_CHILDREN = {"recovery", "storage_replication"}


class Planned(msgspec.Struct, frozen=True, kw_only=True):
    """The restarts as a plan names them. `moves`: groups are switched over for them."""

    sentences: list[str] = []
    problems: list[Problem] = []
    moves: bool = False


async def planned(
    bus: Bus, status: StatusReply, old: ClusterFile, new: ClusterFile, *, move: bool
) -> Planned:
    """The restarts that `new` needs; if that is in use, those that are still to be made."""
    before = settings(old)
    changed = any(key in before for key in differing(before, settings(new)))
    if not changed and old != new:
        return Planned()  # an earlier version, which does not reply, can load this
    living = [name for name in new.places() if heard(status, new, name)]
    replies = await configurations.ask_places(bus, {*living, *new.witnesses})
    problems = [
        Problem(
            key=f"place {name}",
            problem="its decider does not reply, or runs a version that cannot change settings",
            cure="start it, or run `holdfast upgrade` first",
        )
        for name in living
        if changed and name not in replies
    ]
    restarts = needed(old, new, replies)
    risks = endangering(restarts, replies, status, new)
    sentences = []
    for name, services in restarts.items():
        sentence = f"restarts {', '.join(services)} on {name}"
        if groups := ", ".join(owned(status, name)):
            moved = any(one.key == f"nodes.{name}" for one in risks)
            sentence += f", after moving {groups} away" if moved else f", which keeps {groups}"
        sentences.append(sentence)
    problems += obstacles(restarts, replies, status, new, move=move)
    return Planned(sentences=sentences, problems=problems, moves=bool(risks))


def needed(
    old: ClusterFile, new: ClusterFile, replies: Mapping[str, PlaceReply]
) -> dict[str, list[str]]:
    """By place, the services that must restart to use `new`, the witnesses first. Pure."""
    found = {}
    for place in [*new.witnesses, *new.nodes]:
        services = replies[place].services if place in replies else {}
        found[place] = [
            name
            for name, loaded in services.items()
            if loaded.pending
            or needing_restart(read_at_start(old, place, name), read_at_start(new, place, name))
        ]
    return {place: services for place, services in found.items() if services}


def endangering(
    restarts: Mapping[str, list[str]],
    replies: Mapping[str, PlaceReply],
    status: StatusReply,
    new: ClusterFile,
) -> list[Problem]:
    """The hosts whose groups would not outlive these restarts. Pure."""
    armed = {one.node for one in status.nodes if one.watchdog is not None}
    found = []
    for place, services in restarts.items():
        groups = ", ".join(owned(status, place))
        if not groups:
            continue
        loaded = replies[place].services
        if any(loaded[name].contained for name in _WITH_CHILDREN.intersection(services)):
            problem = f"a restart of its containers would stop {groups}"
        else:
            has_watchdog = place in armed or bool(new.nodes[place].watchdog)
            problem = watchdog_risk(groups, services, has_watchdog=has_watchdog)
        if problem:
            found.append(Problem(key=f"nodes.{place}", problem=problem, cure=MOVE_FIRST))
    return found


def obstacles(
    restarts: Mapping[str, list[str]],
    replies: Mapping[str, PlaceReply],
    status: StatusReply,
    new: ClusterFile,
    *,
    move: bool,
) -> list[Problem]:
    """Why these restarts must not begin. Pure."""
    risks = endangering(restarts, replies, status, new)
    announced = risks or any(map(_WITH_LEASES.intersection, restarts.values()))
    return [*(in_maintenance(status) if announced else ()), *(() if move else risks)]


async def restart_all(cluster: Running, new: ClusterFile, number: int, *, move: bool) -> None:
    """`new` is in use as configuration `number`. Raises HoldfastError."""

    def has_read(reply: PlaceReply) -> bool:
        return all(one.number >= number for one in reply.services.values())

    answering = await configurations.ask_places(cluster.bus, new.places())
    replies = {name: await _until(cluster, name, has_read, "has not read it") for name in answering}
    restarts = needed(new, new, replies)
    status = await cluster.status()
    order = sorted(restarts, key=lambda name: (name in new.nodes, len(owned(status, name))))
    if any(map(_WITH_LEASES.intersection, restarts.values())):
        await cluster.settled()
    for step, name in enumerate(order, start=1):
        report(f"place {step} of {len(order)}: {name}", style="bold")
        restart, services = partial(_restart, cluster, name), restarts[name]
        status = await cluster.status()
        for found in obstacles({name: services}, replies, status, new, move=move):
            raise HoldfastError(found.problem, place=found.key, cure=f"{found.cure}; then {RESUME}")
        risks = endangering({name: services}, replies, status, new)
        if risks or _WITH_LEASES.intersection(services):
            await cluster.restart_place(name, new, services, restart, move=bool(risks))
        else:
            await restart(services)


async def _restart(cluster: Running, place: str, services: list[str]) -> None:
    if not services:
        return
    before = await cluster.status()
    report(f"{place}: restarting {', '.join(services)}")
    reply = await configurations.ask_place(cluster.bus, PlaceRequest(place=place, restart=services))
    if reply is None or reply.problems:
        problem = reply.problems[0] if reply else "its decider does not answer"
        raise HoldfastError(problem, place=place, cure=f"correct that, and {RESUME}")

    def back(now: PlaceReply) -> bool:
        return all(name in now.services and not now.services[name].pending for name in services)

    await _until(cluster, place, back, f"has not restarted {', '.join(services)}")
    if _WITH_LEASES.intersection(services):
        await cluster.undisturbed(before, place)


async def _until(
    cluster: Running, place: str, wanted: Callable[[PlaceReply], bool], problem: str
) -> PlaceReply:
    deadline = monotonic() + cluster.timeout
    while monotonic() < deadline:
        reply = await configurations.ask_place(cluster.bus, PlaceRequest(place=place))
        if reply is not None and wanted(reply):
            return reply
        await asyncio.sleep(POLL)
    cure = f"see the logs of its services, and {RESUME}"
    raise HoldfastError(f"{problem} after {cluster.timeout:g} s", place=place, cure=cure)
