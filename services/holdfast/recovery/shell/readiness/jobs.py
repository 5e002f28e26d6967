"""Watches for the timers and cron jobs of this node that would find a group's folders empty."""

import asyncio
import contextlib
import importlib
import shlex
from collections.abc import Callable
from pathlib import Path

from holdfast import clock
from holdfast.kinds.adoptable import needs_its_data
from holdfast.kinds.base import ActionFailed
from holdfast.kinds.container.section import ContainerResource
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local import image
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.core.strays import mount_points
from holdfast.recovery.shell.readiness import reader, reading
from holdfast.wire.surveys import MOST_JOBS, JobSearch
lazy from holdfast.kinds.systemd import jobs, scripts

LONGEST = 480
"""Characters: the pulse of 64 groups must fit one message."""
SEARCH_EVERY, RETRY_AFTER, SEARCH_WITHIN = 900.0, 50.0, 10.0
"""Seconds. A change of the schedules, or a job that was found, makes each poll search."""


class Jobs:
    """The finding of one group. `changed` is called when it changes."""

    def __init__(self, plan: GroupPlan, changed: Callable[[], None]) -> None:
        self._plan, self._changed = plan, changed
        self._folders = mount_points(plan, *plan.startable) if plan.moving else []
        self._due, self._change_times = 0.0, list[int]()
        self.found: str | None = None if self._folders else ""
        """A sentence about the first such job. It is None until a search has ended."""

    async def refresh(self, *, now: bool = False) -> None:
        """Search if that is due. If the search fails, the last finding stands."""
        if not self._folders:
            return
        with contextlib.suppress(ActionFailed, ImportError, OSError):
            # Recovery also runs without the extra `host`. On a busy node, the first import takes
            # seconds, in which the lease must be renewed.
            await asyncio.to_thread(importlib.import_module, "holdfast.kinds.systemd.jobs")
            from holdfast.kinds.systemd import schedules

            async with asyncio.timeout(SEARCH_WITHIN):
                root = Path(image.host_root() or "/")
                times = await asyncio.to_thread(schedules.change_times, root)
                is_due = times != self._change_times or clock.monotonic() >= self._due
                if now or self.found or is_due:
                    self._due, self._change_times = clock.monotonic() + RETRY_AFTER, times
                    before, self.found = self.found, await self._search()
                    self._due = clock.monotonic() + SEARCH_EVERY
                    if self.found != before:
                        self._changed()

    async def _search(self) -> str:
        sections = [self._plan.resources[name] for name in self._plan.startable]
        service = jobs.service_of(sections, self._folders)
        if not (found := await jobs.stranded(service, reader.own_paths(self._plan))):
            return ""
        services = [one for one in sections if isinstance(one, SystemdResource | ContainerResource)]
        # Further units start before the service, and its timers after it.
        named = [one for one in services if not _name(one).endswith(".timer")][-1:]
        advice = found[0].advice(
            named[0].name if named and isinstance(named[0], SystemdResource) else "",
            protect=shlex.join(["holdfast", "protect", *map(_name, named)]),
            may_stay=any(map(needs_its_data, named)),
        )
        more = f" (and {len(found) - 1} more)" if len(found) > 1 else ""
        return reading.printable(f"on {self._plan.node}, {advice}")[:LONGEST] + more


async def survey(search: JobSearch) -> list[str]:
    """Return a sentence for each job that a proposed group would strand. Raises ActionFailed."""
    await asyncio.to_thread(importlib.import_module, "holdfast.kinds.systemd.jobs")
    service = scripts.Service(
        units=search.units, folders=search.folders, containers=search.containers
    )
    found = await jobs.stranded(service, search.leave or ())
    unit, may_stay = next(iter(search.units), ""), search.leave is not None
    return [reading.printable(one.advice(unit, may_stay=may_stay)) for one in found[:MOST_JOBS]]


def _name(service: SystemdResource | ContainerResource) -> str:
    """Return the name by which `holdfast protect` finds the service."""
    if isinstance(service, SystemdResource):
        return service.name
    return service.name or service.project or service.compose or ""
