"""Restarting the services that the configuration in use needs restarted, place by place.

The requests go over the bus, so this needs no ssh and works under any supervisor. The services
themselves report what is left, so a run that was cut short resumes where it was.
"""

import asyncio
from collections.abc import Callable, Iterator, Mapping
from functools import partial

import msgspec

from holdfast.bus.bus import Bus
from holdfast.client import configurations
from holdfast.client.leader import POLL
from holdfast.client.presence import heard
from holdfast.clock import monotonic
from holdfast.codes import Code
from holdfast.config import ClusterFile
from holdfast.config.comparison import same
from holdfast.config.live import differing, needing_restart, read_at_start, settings
from holdfast.config.problem import Problem
from holdfast.console.deploy.preflight import Restart, in_turn, obstacles, owned, risk
from holdfast.console.deploy.running import Running
from holdfast.errors import HoldfastError
from holdfast.wire import StatusReply
from holdfast.wire.configurations import PlaceReply, PlaceRequest

RESUME = "resume with `holdfast config apply`"
PROFILE = "cluster.profile"
_WITH_LEASES = {"failover_decider", "recovery"}
_WITH_CHILDREN = {"recovery", "storage_replication"}


class Planned(msgspec.Struct, frozen=True, kw_only=True):
    """The restarts as a plan names them. `moves`: groups are switched over for them."""

    sentences: list[str] = []
    problems: list[Problem] = []
    moves: bool = False


async def planned(
    bus: Bus,
    status: StatusReply,
    old: ClusterFile,
    new: ClusterFile,
    *,
    may_move: bool,
    anyway: bool = False,
) -> Planned:
    """The restarts that `new` needs; if that is in use, those that are still to be made."""
    before = settings(old)
    changed = any(key in before for key in differing(before, settings(new)))
    if not changed and not same(old, new):
        return Planned()  # every place loads this without a restart
    living = [name for name in new.places() if heard(status, new, name)]
    replies = await configurations.ask_places(bus, {*living, *new.witnesses})
    problems = [
        Problem(
            key=f"place {name}",
            problem="its decider does not reply",
            cure="start it",
        )
        for name in living
        if changed and name not in replies
    ]
    if old.cluster.profile != new.cluster.profile:
        problems += refuse_new_profile(status, replies)
    restarts = needed(old, new, replies)
    sentences = []
    for one in in_turn(restarts, new, status):
        sentence = f"restarts {', '.join(one.services)} on {one.place}"
        if groups := ", ".join(owned(status, one.place)):
            moved = risk(one, status)
            sentence += f", after moving {groups} away" if moved else f", which keeps {groups}"
        sentences.append(sentence)
    problems += obstacles(restarts, status, may_move=may_move, anyway=anyway)
    moving = any(risk(one, status) for one in restarts)
    return Planned(sentences=sentences, problems=problems, moves=moving)


def refuse_new_profile(status: StatusReply, replies: Mapping[str, PlaceReply]) -> Iterator[Problem]:
    """Yield the machines that could not tell which length of lease they have to honour."""
    for name, reply in replies.items():
        if status.notice_says(name, Code.NO_MEMORY):
            problem = f"cannot change while the voter of {name} recovers from a lost disk"
            yield Problem(key=PROFILE, problem=problem, cure="wait until `status` is healthy")
        elif any(PROFILE in service.pending for service in reply.services.values()):
            problem = f"its last change has not taken effect on {name}"
            yield Problem(key=PROFILE, problem=problem, cure=f"first {RESUME}")


def needed(old: ClusterFile, new: ClusterFile, replies: Mapping[str, PlaceReply]) -> list[Restart]:
    """The restarts without which the places that reply cannot use `new`. Pure."""
    found = []
    for place in (one for one in [*new.witnesses, *new.nodes] if one in replies):
        stale = {
            name: loaded
            for name, loaded in replies[place].services.items()
            if loaded.pending
            or needing_restart(read_at_start(old, place, name), read_at_start(new, place, name))
        }
        restart = Restart(
            place=place,
            services=list(stale),
            affects_leases=not _WITH_LEASES.isdisjoint(stale),
            keeps_children=not any(stale[one].contained for one in _WITH_CHILDREN & stale.keys()),
            watchdog=place in new.nodes and bool(new.nodes[place].watchdog),
        )
        found += [restart] if stale else []
    return found


async def restart_all(cluster: Running, new: ClusterFile, number: int) -> None:
    """`new` is in use as configuration `number`. Raises HoldfastError."""

    def has_read(reply: PlaceReply) -> bool:
        return all(one.number >= number for one in reply.services.values())

    answering = await configurations.ask_places(cluster.bus, new.places())
    replies = {name: await _until(cluster, name, has_read, "has not read it") for name in answering}
    await cluster.roll(new, needed(new, new, replies), partial(_restart, cluster))


async def _restart(cluster: Running, place: str, services: list[str]) -> None:
    reply = await configurations.ask_place(cluster.bus, PlaceRequest(place=place, restart=services))
    if reply is None or reply.problems:
        problem = reply.problems[0] if reply else "its decider does not answer"
        raise HoldfastError(problem, place=place, cure=f"correct that, and {RESUME}")

    def back(now: PlaceReply) -> bool:
        return all(name in now.services and not now.services[name].pending for name in services)

    await _until(cluster, place, back, f"has not restarted {', '.join(services)}")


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
