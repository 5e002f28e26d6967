"""Observes what a service writes for as long as `holdfast protect` runs, its restart included."""

import asyncio
from collections.abc import Sequence
from dataclasses import replace

from holdfast.clock import monotonic
from holdfast.console.protect import processes
from holdfast.console.protect.draft import Extra, Found
from holdfast.console.protect.processes import below, outermost
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local import cgroup, mounts, written
from holdfast.local.observer import Observer, Watch

AT_LEAST = 3.0
"""Seconds, before the plan and after the restart."""


def of_the_system(path: str) -> bool:
    """Whether the host may need a path itself, so that only the operator may move it. Pure."""
    if below(path, ["/etc"]):
        return not written.is_configuration(path)
    return below(path, processes.NEVER_DATA)


class Observation:
    """Of a service's units. The mounts of containers are known from their engine."""

    def __init__(self, found: Found) -> None:
        units = isinstance(found.service, SystemdResource) and not found.contained
        names = {cgroup.name_of(pid) for one in found.members for pid in one.pids if units}
        self._watch = Watch([cgroup.named(name) for name in names if name])
        self._observer, self._began = Observer(), monotonic()
        if self._watch.cgroups:
            self._observer.watches["", found.title] = self._watch
            self._observer.refresh()

    async def added(self, found: Found, leave: Sequence[str]) -> Found:
        """The service with what it was seen to write. Raises HoldfastError."""
        files = await self._files([*found.written, *leave], self._began + AT_LEAST)
        asked = [one for one in files if below(one, [written.LOGS]) or of_the_system(one)]
        extras = [Extra(written.around(one), "data", one) for one in asked]
        data = [written.folder_of(one, leave) for one in files if one not in asked]
        notes = []
        if problem := self._observer.problem:
            notes.append(
                f"its writes cannot be observed ({problem}), so the disks were only searched: add "
                "--data for a folder that the plan lacks"
            )
        return replace(
            found,
            written=outermost([*found.written, *data]),
            extras=[*found.extras, *extras],
            notes=[*found.notes, *notes],
        )

    async def outside(self, known: Sequence[str]) -> list[str]:
        """The further local folders that the service has written. Raises HoldfastError."""
        files = await self._files(known, monotonic() + AT_LEAST)
        return outermost(written.folder_of(one, known) for one in files)

    async def _files(self, known: Sequence[str], until: float) -> list[str]:
        if not self._watch.cgroups:
            return []
        self._watch.skip = skip = mounts.with_shared_storage(known)
        await asyncio.sleep(until - monotonic())
        held = (one.path for one in processes.files(self._watch.pids()) if one.nature == "data")
        files = {one for one in (*held, *self._watch.take_data()) if not below(one, skip)}
        return await asyncio.to_thread(written.lasting, files)
