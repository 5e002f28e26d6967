"""Checks that the ids which own a group's data mean the same people on all its nodes.

The node that runs the group searches for the owners, but only while the leader sees that the nodes'
accounts differ. Each standby looks these ids up, and reports those that mean somebody else there.
"""

import asyncio
import logging
import math
import os
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

import msgspec

from holdfast import clock
from holdfast.config.model import VolumeResource
from holdfast.kinds import registry
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.base import ActionFailed
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.filesystem.task import Problem
from holdfast.kinds.folders import ids, owners
from holdfast.kinds.folders.section import PROGRAM, FoldersResource
from holdfast.kinds.folders.task import TASK, Task, printable
from holdfast.local import programs
from holdfast.local.stopping import end
from holdfast.recovery.core.id_conflicts import Conflict, describe
from holdfast.recovery.core.plan import GroupPlan
from holdfast.structs import replace
from holdfast.wire.accounts import (
    LONGEST_EXAMPLE,
    LONGEST_NAME,
    MOST_PAGES,
    PAGE_SIZE,
    CheckOwners,
    FileOwner,
    ListOwners,
    Owners,
)

ANSWER_WITHIN = 3.0
"""Seconds for which a request waits for a search. A longer one answers a later request."""
AFTER_CHANGE, DISPUTED, ROUTINE = 0.2, 0.05, 0.005
"""The part of the time that a node's searches may take in these three situations."""
NEW_FOR = 60.0
"""Seconds after a change of accounts in which their first files are expected."""
LOOK_UP_EVERY = 300.0
"""Seconds after which names are looked up again, since a directory of users changes unseen."""
POLL_INTERVAL = 0.1
_SAME_EVERYWHERE = frozenset((0, 65534, *range(61_184, 65_520)))
"""The ids of root, of nobody, and of dynamic users, whose files systemd assigns at each start."""
_NO_SERVICES = AddressResource | VolumeResource | FilesystemResource | FoldersResource
_NO_TASK = Task(store="", paths=[])
_log = logging.getLogger("holdfast.recovery")


@dataclass(frozen=True)
class _LookedUp:
    """What this node's accounts said about one page of owners."""

    basis: object
    until: float
    meanings: list[Conflict]


class FileOwners:
    """Of one group. `changed` is called when `conflict` has changed."""

    def __init__(
        self, plan: GroupPlan, phase: Callable[[], str], changed: Callable[[], None]
    ) -> None:
        self._plan, self._phase, self._changed = plan, phase, changed
        configs = {name: plan.resources[name] for name in plan.startable}
        self._tasks = {
            name: one.task() for name, one in configs.items() if isinstance(one, FoldersResource)
        }
        self._found: list[FileOwner] | None = None
        self._search: asyncio.Task[None] | None = None
        self._began, self._ended, self._took = -math.inf, -math.inf, 0.0
        self._accounts, self._accounts_changed = dict[str, str](), -math.inf
        self._looked_up: dict[int, _LookedUp] = {}
        self._conflicts: dict[int, list[Conflict]] = {}
        self._source = ""
        self.conflict = ""
        """The finding with its remedy. It stays if the group fails over to this node."""

    async def list_owners(self, asked: ListOwners, groups: int) -> Owners:
        """Answer as the node that runs the group. `groups` share this node's time for searches."""
        if self._phase() != "active":
            return Owners()
        now = clock.monotonic()
        if asked.accounts != self._accounts:
            self._accounts, self._accounts_changed = asked.accounts, now
        same = len(set(asked.accounts.values())) == 1
        if not same and asked.page == 0:
            await self._search_if_due(groups, disputed=asked.disputed)
        if (found := [] if same else self._found) is None:
            return Owners()
        page = found[asked.page * PAGE_SIZE :][:PAGE_SIZE]
        meanings = await self._look_up(asked.page, page, asked.accounts.get(self._plan.node, ""))
        if meanings is None:
            return Owners()
        if self._source in asked.accounts:  # the former owner is back, and now reports this itself
            self._conflicts, self._source = {}, ""
            self._report("")
        named = [replace(one.owner, name=one.name) for one in meanings]
        return Owners(page=asked.page, pages=math.ceil(len(found) / PAGE_SIZE) or 1, owners=named)

    async def check(self, asked: CheckOwners) -> None:
        """Compare one page of the owners with the accounts of this standby."""
        found = asked.found
        if (meanings := await self._look_up(found.page, found.owners, asked.accounts)) is None:
            return
        if asked.source != self._source:
            self._conflicts, self._source = {}, asked.source
        self._conflicts[found.page] = [one for one in meanings if one.name != one.owner.name]
        conflicts = [one for page in range(found.pages) for one in self._conflicts.get(page, ())]
        self._report(printable(describe(conflicts, self._plan.node, asked.source)))
        self._found = None  # another node writes the data now

    async def close(self) -> None:
        """End the search that may be running."""
        if self._search is not None:
            await end(self._search)

    def _report(self, conflict: str) -> None:
        if conflict != self.conflict:
            self.conflict = conflict
            self._changed()

    async def _search_if_due(self, groups: int, *, disputed: bool) -> None:
        share = DISPUTED if disputed else ROUTINE
        if self._began < self._accounts_changed + NEW_FOR:
            share = AFTER_CHANGE
        first = self._found is None or self._began < self._accounts_changed
        pause = self._took / AFTER_CHANGE if first else self._took * groups / share
        if (self._search is None or self._search.done()) and (
            clock.monotonic() >= self._ended + pause
        ):
            name = f"owners {self._plan.group}"
            self._search = asyncio.create_task(self._search_while_active(), name=name)
        if self._search is not None:
            await asyncio.wait([self._search], timeout=ANSWER_WITHIN)

    async def _search_while_active(self) -> None:
        """The search ends as soon as the group stops, so that it does not delay the unmount."""
        began = clock.monotonic()
        search = asyncio.create_task(self._find_owners())
        try:
            while not search.done() and self._phase() == "active":
                await asyncio.wait([search], timeout=POLL_INTERVAL)
            if self._phase() == "active":
                self._found, self._took = search.result()
                self._began, self._ended = began, clock.monotonic()
        except Exception as error:  # a question must not end the service that holds the lease
            _log.warning("group %s: who owns its files is not known: %r", self._plan.group, error)
            self._ended = clock.monotonic()
            self._took = max(self._ended - began, NEW_FOR * AFTER_CHANGE)
        finally:
            await end(search)

    async def _find_owners(self) -> tuple[list[FileOwner], float]:
        """Return the owners, and the seconds that their search took. Raises ActionFailed."""
        if not (search := await self._plan_search()).folders:
            return [], 1.0
        command = [*PROGRAM, "owners", msgspec.json.encode(search).decode()]
        environment = os.environ | {TASK: msgspec.json.encode(_NO_TASK).decode()}
        ended = await programs.run(command, owners.SEARCH_WITHIN + 60.0, environment)
        if not ended.ok:
            raise ActionFailed(ended.diagnosis)
        last_line = ended.output.rstrip().rpartition(b"\n")[2]
        found = msgspec.json.decode(last_line, type=dict[str, owners.Found])
        listed = [one for item in found.items() for one in self._untranslated(*item)]
        return listed[: PAGE_SIZE * MOST_PAGES], ended.seconds

    async def _plan_search(self) -> owners.Search:
        """A container's ids are those of its image, and libvirt assigns a guest's files itself."""
        configs = [self._plan.resources[name] for name in self._plan.startable]
        stores = {task.store for task in self._tasks.values()}
        folders = {
            name: [config.task().mountpoint]
            for name, config in zip(self._plan.startable, configs, strict=True)
            if isinstance(config, FilesystemResource) and config.task().mountpoint not in stores
        }
        for name, task in self._tasks.items():
            folders[name] = [task.stored(path) for path in task.paths]
        if not folders or os.geteuid() or any(one.is_guest for one in configs):
            return owners.Search({}, [])
        services = [one for one in configs if not isinstance(one, _NO_SERVICES)]
        volumes = [await registry.data(one) for one in services]
        if services and all(volumes):  # only containers have any
            return owners.Search({}, [])
        named = [one.path for found in volumes for one in found]
        data = await asyncio.to_thread(lambda: [*named, *map(os.path.realpath, named)])
        stored = [task.stored(path) for task in self._tasks.values() for path in data]
        return owners.Search(folders, [*data, *stored])

    def _untranslated(self, resource: str, found: owners.Found) -> Iterator[FileOwner]:
        task = self._tasks.get(resource, _NO_TASK)
        prefix = task.stored("") if task.store else ""
        for accounts, files, listed in (
            (ids.USERS, found.users, task.users),
            (ids.GROUPS, found.groups, task.groups),
        ):
            for number in sorted(files.keys() - _SAME_EVERYWHERE - set(listed.values())):
                example = ascii(files[number].removeprefix(prefix))[1:-1][:LONGEST_EXAMPLE]
                yield FileOwner(resource, accounts.word, number, example)

    async def _look_up(
        self, page: int, found: Sequence[FileOwner], accounts: str
    ) -> list[Conflict] | None:
        """Return whom each id means here, or None if that cannot be told."""
        known, now = self._looked_up.get(page), clock.monotonic()
        if known is None or known.basis != (found, accounts) or now > known.until:
            try:
                meanings = await asyncio.to_thread(lambda: list(self._meanings(found)))
            except Problem, ValueError:  # `ability` reports an account that a key names in vain
                return None
            known = _LookedUp((found, accounts), now + LOOK_UP_EVERY, meanings)
            self._looked_up[page] = known
        return known.meanings

    def _meanings(self, found: Sequence[FileOwner]) -> Iterator[Conflict]:
        for resource in dict.fromkeys(one.resource for one in found):
            translation = ids.translation(self._tasks.get(resource, _NO_TASK))
            own = [one for one in found if one.resource == resource]
            for accounts in (ids.USERS, ids.GROUPS):
                moved = translation.users if accounts is ids.USERS else translation.groups
                part = [one for one in own if one.kind == accounts.word]
                numbers = [moved.get(one.number, one.number) for one in part]
                by_number = ids.look_up(accounts, map(str, numbers))
                names = {number: name[:LONGEST_NAME] for name, number in by_number.items()}
                by_name = ids.look_up(accounts, {one.name for one in part if one.name})
                for one, number in zip(part, numbers, strict=True):
                    same = by_name.get(one.name) == number  # an id may have several names
                    yield Conflict(
                        owner=one,
                        number=number,
                        name=one.name if same else names.get(number, ""),
                        known=one.name in by_name,
                        translatable=resource in self._tasks,
                    )
