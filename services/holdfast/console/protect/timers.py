"""Lets a service's timers join its group, and names the jobs that would stay behind."""

from collections.abc import Sequence
from dataclasses import replace

from holdfast.bus.bus import Bus
from holdfast.config import ClusterFile
from holdfast.console.protect import accounting, preflight
from holdfast.console.protect.draft import Found
from holdfast.console.protect.processes import below
from holdfast.console.protect.surveying import survey
from holdfast.console.protect.units import find_unit
from holdfast.kinds.base import ActionFailed
from holdfast.kinds.systemd.jobs import Belonging, jobs_of
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local import written


async def joined(
    bus: Bus, cluster: ClusterFile, found: Found, nodes: list[str], leave: Sequence[str]
) -> Found:
    """Return the service with those of its timers that every node has. Raises Unreachable."""
    if not isinstance(found.service, SystemdResource) or found.contained:
        return found
    own, timers = preflight.group_with(cluster, found.service), []
    try:
        for job, _ in await _jobs(found, found.idle, leave):
            timer = await find_unit(job.timer) if job.timer else None
            # A resumed takeover keeps the timers that it began with.
            if timer and preflight.group_with(cluster, timer.service) == own:
                answers = await survey(bus, timer, None, nodes)
                if not any(answer.unable for answer in answers.values()):
                    timers.append(timer)
    except ActionFailed:
        return found  # `left_behind` says so
    return replace(found, companions=[*found.companions, *timers])


async def left_behind(found: Found, folders: Sequence[str], leave: Sequence[str]) -> list[str]:
    """Return a sentence for each timer and cron job that would not follow the service's group."""
    try:
        return [job.advice(found.title) for job in await _jobs(found, folders, leave)]
    except ActionFailed as error:
        return [f"its timers and cron jobs are not known: {error}"]


async def _jobs(found: Found, folders: Sequence[str], leave: Sequence[str]) -> list[Belonging]:
    sections = [one.service for one in found.members if isinstance(one.service, SystemdResource)]
    units = [name for section in sections for name in (section.name, *(section.triggers or ()))]
    data = [path for path in (*found.written, *folders) if not below(path, written.CACHES)]
    return await jobs_of(units, list(accounting.owners(found, [], []).users), data, leave)
