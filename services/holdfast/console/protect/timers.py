"""Lets a service's timers join its group, and refuses the jobs that would find no data."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace

from holdfast.bus.bus import Bus
from holdfast.config import ClusterFile
from holdfast.console.protect import accounting, preflight
from holdfast.console.protect.draft import Found
from holdfast.console.protect.surveying import ask, survey
from holdfast.console.protect.units import find_unit
from holdfast.errors import HoldfastError
from holdfast.kinds.base import ActionFailed
from holdfast.kinds.section import ResourceSection
from holdfast.kinds.systemd import jobs
from holdfast.kinds.systemd.scripts import Service
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.wire.surveys import MOST, JobSearch, Proposal


async def joined(
    bus: Bus, cluster: ClusterFile, found: Found, nodes: list[str], leave: Sequence[str]
) -> Found:
    """Return the service with those of its timers that every node has. Raises Unreachable."""
    if not isinstance(found.service, SystemdResource) or found.contained:
        return found
    own, timers = preflight.group_with(cluster, found.service), []
    service = _service(found, [*found.written, *found.idle])
    try:
        for name in await jobs.timers_of(service, accounting.owners(found, [], []).users, leave):
            timer = await find_unit(name)
            # A resumed takeover keeps the timers that it began with.
            if timer and preflight.group_with(cluster, timer.service) == own:
                answers = await survey(bus, timer, None, nodes)
                if not any(answer.unable for answer in answers.values()):
                    timers.append(timer)
    except ActionFailed:
        return found  # `refusals` says so
    return replace(found, companions=[*found.companions, *timers])


async def refusals(
    bus: Bus,
    found: Found,
    nodes: Sequence[str],
    folders: Sequence[str],
    leave: Sequence[str] | None,
    members: Sequence[ResourceSection] = (),
) -> list[str]:
    """Return a sentence for each job of the nodes that uses the folders, and would not follow them.

    The first node is this host. `leave` is None if the group cannot store that option. `members`
    are the resources that the group has already. Raises HoldfastError.
    """
    if len(nodes) < 2 or not folders:
        return []
    service, may_stay = _service(found, folders, members), leave is not None
    try:
        here = await jobs.stranded(service, leave or ())
    except (ActionFailed, OSError) as error:
        problem = f"its timers and cron jobs cannot be read: {error}"
        raise HoldfastError(problem, place=found.title, cure="correct that first") from error
    search = JobSearch(
        units=list(service.units)[:MOST],
        containers=list(service.containers)[:MOST],
        folders=list(folders)[:MOST],
        leave=None if leave is None else list(leave)[:MOST],
    )
    answers = await ask(bus, Proposal(service=found.service, jobs=search), list(nodes[1:]))
    places = defaultdict[str, list[str]](list)
    for one in here:
        places[one.advice(next(iter(service.units), ""), may_stay=may_stay)].append(nodes[0])
    for node, answer in answers.items():
        for sentence in answer.jobs:
            places[sentence].append(node)
    return [f"{', '.join(where)}: {sentence}" for sentence, where in places.items()]


def _service(
    found: Found, folders: Sequence[str], members: Sequence[ResourceSection] = ()
) -> Service:
    """Return all that follows the group, the service's own unit first."""
    companions = (one.service for one in found.companions)
    return jobs.service_of([found.service, *companions, *members], folders)
