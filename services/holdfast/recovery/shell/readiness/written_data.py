"""Finds the data that the running units of a group write outside its volumes."""

import asyncio
import logging
import math
from collections.abc import Callable

from holdfast import clock
from holdfast.kinds.adoptable import needs_its_data
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.shell.readiness import reader
from holdfast.recovery.shell.readiness.local_data import listed
from holdfast.recovery.shell.readiness.reading import FindData, Service

FIRST_AFTER, SEARCH_EVERY, WHILE_FOUND = 30.0, 3600.0, 600.0
_log = logging.getLogger("holdfast.recovery")


class WrittenData:
    """Of one group. The search is a task that nothing but `holdfast try` waits for."""

    def __init__(self, plan: GroupPlan, changed: Callable[[], None]) -> None:
        self._plan, self._changed = plan, changed
        self._units = {
            name: config.name
            for name in (plan.startable if plan.moving else ())
            if isinstance(config := plan.resources[name], SystemdResource)
            if needs_its_data(config)
        }
        self._files: dict[str, tuple[float, list[str]]] = {}
        """By resource: when it began, and what it has written since."""
        self._task: asyncio.Task[bool] | None = None
        self._due = math.inf
        self.known = not self._units
        """Whether an empty `found` means that there is nothing."""

    @property
    def found(self) -> dict[str, str]:
        """By resource, its files."""
        return {name: listed(files) for name, (_, files) in self._files.items() if files}

    def refresh(self, *, active: bool) -> None:
        """Begin a search that is due; or end it and forget all, unless the group is `active`."""
        if not active:
            if self._task is not None:
                self._task.cancel()
            self._files, self._due, self._task = {}, math.inf, None
        elif self._due == math.inf:
            self._due = clock.monotonic() + FIRST_AFTER
        elif self._units and clock.monotonic() >= self._due:
            self._begin()

    async def search_now(self, within: float) -> bool:
        """Whether a search has ended in time. One that has not goes on."""
        if not self._units:
            return True
        done, _ = await asyncio.wait({self._begin()}, timeout=within)
        return any(not task.cancelled() and task.result() for task in done)

    def _begin(self) -> asyncio.Task[bool]:
        if self._task is None or self._task.done():
            self._due = clock.monotonic() + SEARCH_EVERY
            self._task = asyncio.create_task(self._search(), name=f"data of {self._plan.group}")
        return self._task

    async def _search(self) -> bool:
        try:
            services, files = await self._services(), {}
            if services:
                moving, own = self._plan.moving or (), reader.own_paths(self._plan)
                task = FindData(moving=moving, own=own, services=services)
                files = await reader.run(task, dict[str, list[str]])
        except Exception as error:  # a question must not end the service that holds the lease
            _log.warning("group %s: where it writes is not known: %r", self._plan.group, error)
            return False
        self._files = {name: (services[name].began, one) for name, one in files.items()}
        self.known = True
        if self.found:
            self._due = clock.monotonic() + WHILE_FOUND
        self._changed()
        return True

    async def _services(self) -> dict[str, Service]:
        # Recovery also runs without the extra `host`.
        from holdfast.kinds.systemd import family
        from holdfast.kinds.systemd.manager import manager

        found = {}
        async with manager() as systemd:
            for name, unit in self._units.items():
                needed = family.essential(await family.read(systemd, unit))
                if running := [one for one in needed if one.up and one.cgroup and one.daemon]:
                    began = min(one.began for one in running)
                    earlier, files = self._files.get(name, (began, []))
                    known = files if earlier == began else []
                    found[name] = Service([one.cgroup for one in running], began, known)
        return found
