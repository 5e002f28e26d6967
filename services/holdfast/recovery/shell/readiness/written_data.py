"""Finds the data that a group's units write outside its volumes, and the settings that they read.

The kernel reports most at once. A search of the disks adds what the kernel cannot tell, such as
the files of a cron job.
"""

import asyncio
import contextlib
import logging
import math
import os
import threading
import time
from collections.abc import Awaitable, Callable, Iterable
from pathlib import Path

import msgspec

from holdfast import clock
from holdfast.kinds.adoptable import needs_its_data, with_command
from holdfast.kinds.folders.section import FoldersResource
from holdfast.kinds.folders.task import unmounted
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local import compared, mounts, written
from holdfast.local.file_trees import is_below
from holdfast.local.files import replace_durably
from holdfast.local.observer import Observer, Watch, Writes
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.shell.readiness import reader, reading
from holdfast.recovery.shell.readiness.local_data import listed
from holdfast.recovery.shell.readiness.older_data import OlderData
from holdfast.recovery.shell.readiness.reading import FindData, Service
from holdfast.wire.comparisons import MOST_READ

# Recovery also runs without the extra `host`.
lazy from holdfast.kinds.systemd import family
lazy from holdfast.kinds.systemd.manager import booted, manager

REVIEW_EVERY = 20.0
FIRST_SEARCH, SEARCH_EVERY, AFTER_LOST_EVENTS = 60.0, 3600.0, 600.0
LISTING_SHARE = 0.005
"""The part of one processor that the lists of open files may take."""
CATCH_UP_WITHIN = written.LASTS + 1.0
"""Seconds for which a planned move waits for the review of the latest writes."""
STORE_WITHIN = 1.0
"""Seconds for which a slow disk may delay the end of recovery."""
_RUNNING = ("starting", "recovering", "active")
_OBSERVER = Observer()
"""One for all groups, since each would get the events of the whole host."""
_STORING = threading.Lock()
"""The thread of a cancelled review may still be writing the same file."""
_log = logging.getLogger("holdfast.recovery")


class Seen(msgspec.Struct, frozen=True):
    """What a node stores of one group: no field may be renamed."""

    data: dict[str, dict[str, str]] = {}
    """By resource and by the folder that would have to move, one file."""
    read: list[str] = []
    """Configuration files, or the folders of /etc that have them."""
    unreviewed: dict[str, list[bytes]] = {}
    """By resource, the files written between the last review and the end of recovery."""


class WrittenData:
    """Of one group."""

    def __init__(
        self, plan: GroupPlan, phase: Callable[[], str], changed: Callable[[], None]
    ) -> None:
        self._plan, self._phase, self._changed = plan, phase, changed
        folders = (one for one in plan.resources.values() if isinstance(one, FoldersResource))
        moves = plan.moving is not None or any(one.moving_from for one in folders)
        self._units = {
            name: config
            for name in (plan.startable if moves else ())
            if isinstance(config := plan.resources[name], SystemdResource)
        }
        self._watches: dict[str, Watch] = {}
        self._turn = asyncio.Lock()
        self.older = OlderData(plan.group, changed)
        self._search_at, self._searched, self._list_at = math.inf, -math.inf, 0.0
        self.seen = self._stored = Seen()
        self._file: Path | None = None
        self._catching_up: asyncio.Task[bool] | None = None
        self._reuse_until = 0.0
        self._ended = False
        self._logged = ""
        self._found: dict[str, str] = {}
        self.known = not self._units
        """Whether an empty `found` means that there is nothing."""

    @property
    def found(self) -> dict[str, str]:
        """By resource, a sentence about its files. They stay here when the group has left."""
        return self._found

    @property
    def unobserved(self) -> str:
        """Why `found` may be incomplete; empty if the kernel reports the writes."""
        if not _OBSERVER.problem or self._plan.moving is None or not self._judged():
            return ""
        return (
            f"its writes cannot all be observed ({_OBSERVER.problem[:300]}), so data outside its "
            "volumes may go unreported"
        )

    async def run(self, file: Path, changed: Callable[[], Awaitable[None]]) -> None:
        """Until cancelled. `file` keeps what was seen. `changed` waits for another phase."""
        for group, name in list(_OBSERVER.watches):
            if group == self._plan.group and name not in self._units:
                del _OBSERVER.watches[group, name]
                await asyncio.to_thread(_OBSERVER.refresh)
        if not self._units:
            return
        with contextlib.suppress(OSError, msgspec.DecodeError):
            stored = await asyncio.to_thread(file.read_bytes)
            self.seen = self._stored = msgspec.json.decode(stored, type=Seen)
            # The first review takes a moment, in which no planned move may slip through.
            judged = [name for name, unit in self._units.items() if needs_its_data(unit)]
            if self._plan.moving is not None:
                self._report({n: files for n, files in self.seen.data.items() if n in judged})
        self._file = file
        try:
            await self._follow_phases(changed)
        finally:
            self._ended = True
            self.older.end()

    async def store_unreviewed(self) -> None:
        """After `run` has ended: leave the latest writes for the next start of recovery."""
        unreviewed = {
            name: [os.fsencode(path) for paths in writes.values() for path in paths]
            for name, watch in self._judged().items()
            if (writes := watch.writes())
        }
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(STORE_WITHIN):
                await self._store(
                    Seen(self.seen.data, self.read(), self.seen.unreviewed | unreviewed)
                )

    async def _follow_phases(self, changed: Callable[[], Awaitable[None]]) -> None:
        now = ""
        while True:
            before, now = now, self._phase()
            try:
                await self._follow(now, steady=now == before)
            except Exception as error:  # a question must not end the service that holds the lease
                _log.warning("group %s: where it writes is not known: %r", self._plan.group, error)
            with contextlib.suppress(TimeoutError):
                reviews = now == "active" or (now == "stopped" and self.seen.data)
                async with asyncio.timeout(REVIEW_EVERY if reviews else None):
                    if self._phase() == now:
                        await changed()

    async def search_now(self, within: float) -> bool:
        """For `holdfast try`: whether a review and a search have ended in time."""
        self._search_at = self._list_at = self.older.due = 0.0
        return await self._review_within(within)

    async def catch_up(self, within: float) -> bool:
        """Review the latest writes before a move. Return False if the caller is to ask again.

        The next call then waits for the same review, so constant writes cannot hold a move up.
        """
        if self._catching_up is None or clock.monotonic() >= self._reuse_until:
            self._catching_up = asyncio.create_task(self._review_within(CATCH_UP_WITHIN))
        done, _ = await asyncio.wait([self._catching_up], timeout=within)
        if not done:
            self._reuse_until = clock.monotonic() + CATCH_UP_WITHIN
        return bool(done)

    async def _review_within(self, within: float) -> bool:
        try:
            async with asyncio.timeout(within):
                await asyncio.shield(self._review())  # else its search is left out for an hour
        except Exception as error:  # as in `run`
            _log.warning("group %s: where it writes is not known: %r", self._plan.group, error)
            return False
        return True

    def read(self) -> list[str]:
        """Return the files that the units were seen to read on this node, settings first."""
        files = [
            path
            for name, watch in self._watches.items()
            for path in watch.read.copy()
            if needs_its_data(self._units[name]) or compared.is_setting(path)
        ]
        data = [folder for folders in self.seen.data.values() for folder in folders]
        found = dict.fromkeys([*sorted(map(compared.around, files)), *self.seen.read])
        kept = (path for path in found if compared.is_setting(path) or not is_below(path, data))
        return sorted(kept, key=lambda path: not compared.is_setting(path))[:MOST_READ]

    async def _follow(self, phase: str, *, steady: bool) -> None:
        watches, skip = _OBSERVER.watches, self._skipped()
        for name, unit in self._units.items() if booted() else ():
            key = self._plan.group, name
            # An actor with an earlier cluster file may have begun the watch.
            watch = self._watches.setdefault(name, watches.get(key) or Watch([]))
            watch.skip = skip
            for path in self.seen.unreviewed.get(name, ()):
                watch.note(os.fsdecode(path), wrote=True)
            watch.starting = phase != "active" or (watch.starting and not steady)
            if not watch.cgroups or (phase == "active" and not steady):
                watch.cgroups = await family.of_daemons(unit.name)
            watches[key] = watch
            if phase not in _RUNNING:
                del watches[key]
        await asyncio.to_thread(_OBSERVER.refresh)
        before, self._logged = self._logged, self.unobserved
        if self._logged not in ("", before):
            _log.warning("group %s: %s", self._plan.group, self._logged)
        if phase == "active":
            self._search_at = min(self._search_at, clock.monotonic() + self._search_in())
            await self._review()
        elif phase == "stopped":
            self.older.end()
            self._search_at, self._searched = math.inf, -math.inf
            await self._review()

    def _skipped(self) -> list[str]:
        """The paths that follow the group or may stay. One that is being added does neither yet."""
        found = [*self._plan.storage, *reader.own_paths(self._plan)]
        for one in self._plan.resources.values():
            if isinstance(one, FoldersResource):
                found = [path for path in found if path not in unmounted(one.task())]
        return found

    def _search_in(self) -> float:
        missed = any(watch.missed for watch in self._watches.values())
        due = self._searched + (AFTER_LOST_EVENTS if missed else SEARCH_EVERY)
        return max(due - clock.monotonic(), 0.0 if missed else FIRST_SEARCH)

    async def _review(self) -> None:
        """Take up what was written since the last review. Raises ActionFailed, OSError."""
        at_rest = self._phase() in ("active", "stopped")
        if self._plan.moving is None or not self._watches or not at_rest:
            return
        async with self._turn:
            # The watches outlive this actor, and keep each write until its finding is stored.
            writes = {name: watch.writes() for name, watch in self._judged().items()}
            if await self._keep(await asyncio.to_thread(self._observed, writes)):
                for name, reviewed in writes.items():
                    self._watches[name].forget(reviewed)
            if (older := self.older.found) and await self._keep({**older}):
                self.older.found = {} if self.older.found is older else self.older.found
            if clock.monotonic() >= self._search_at:
                self._search_at, self._searched = math.inf, clock.monotonic()
                await self._keep(await self._search())

    def _judged(self) -> dict[str, Watch]:
        return {n: watch for n, watch in self._watches.items() if needs_its_data(self._units[n])}

    def _observed(self, writes: dict[str, Writes]) -> dict[str, Iterable[str]]:
        found, began = dict[str, Iterable[str]](), time.thread_time()
        lists = clock.monotonic() >= self._list_at and self._phase() != "stopped"
        for name, noted in writes.items():
            watch = self._watches[name]
            files, pids = watch.data_among(noted), watch.pids()
            if not reading.runs_containers(pids):
                skip = mounts.with_shared_storage(watch.skip)
                held = written.of_processes(pids if lists else (), skip)
                found[name] = files | {one.path for one in held if one.nature == "data"}
        if lists:
            self._list_at = clock.monotonic() + (time.thread_time() - began) / LISTING_SHARE
        return found

    async def _search(self) -> dict[str, Iterable[str]]:
        services = {}
        async with manager() as systemd:
            for name, watch in self._judged().items():
                watch.missed = False
                needed = family.essential(await family.read(systemd, self._units[name].name))
                if running := [one for one in needed if one.up and one.cgroup and one.daemon]:
                    began = min(one.began for one in running)
                    services[name] = Service([one.cgroup for one in running], began)
        moving, own = self._plan.moving or (), reader.own_paths(self._plan)
        task = FindData(moving=moving, own=own, services=services)
        if not services:
            return {}
        recent = await reader.run(task, dict[str, list[str]])
        if not self._ended:
            self.older.search(task)
        return {**recent}

    async def _keep(self, new: dict[str, Iterable[str]]) -> bool:
        """Report and store these files. Returns whether the next actor would find them stored."""
        data = await asyncio.to_thread(self._merged, new)
        if self._ended:  # a review for `holdfast try` can outlast `run`
            return False
        self.known, self.seen = True, Seen(data, self.read())
        self._report(data)
        return await self._store(self.seen) and not self._ended

    def _report(self, data: dict[str, dict[str, str]]) -> None:
        self._found = {
            name: with_command(listed([*files.values()]), self._units[name].name, [*files])
            for name, files in data.items()
        }
        self._changed()

    async def _store(self, seen: Seen) -> bool:
        def write(file: Path) -> None:
            with _STORING:
                replace_durably(file, msgspec.json.encode(seen))

        if self._file is not None and seen != self._stored:
            try:
                await asyncio.to_thread(write, self._file)
                self._stored = seen
            except OSError as error:
                _log.warning(
                    "group %s: its written files are not stored: %s", self._plan.group, error
                )
        return seen == self._stored

    def _merged(self, new: dict[str, Iterable[str]]) -> dict[str, dict[str, str]]:
        found = {}
        for name, watch in self._judged().items():
            known = self.seen.data.get(name, {})
            fresh = {one for one in new.get(name, ()) if not is_below(one, known)}
            files = [*known.values(), *(set(new.get(name, ())) - fresh), *written.lasting(fresh)]
            kept = dict[str, str]()
            for file in map(reading.printable_part, files):
                room = len(kept) < reading.MOST_FOUND
                # A volume that got the folder on another node lacks this node's files.
                stranded = self._phase() == "stopped" and file in known.values()
                settled = reader.own_paths(self._plan) if stranded else watch.skip
                if room and not is_below(file, settled) and written.exists(file):
                    kept.setdefault(written.folder_of(file, watch.skip), file)
            found[name] = kept
        return {name: files for name, files in found.items() if files}
