"""Searches for what would keep a running group's file systems from being unmounted.

What belongs to the group ends with its stop, and does not count. A process belongs to it by its
footprint. The kernel names no owner for a mount, a device or a socket of process 1, so those belong
to the group if they were there when it had started.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import msgspec

from holdfast import clock
from holdfast.config.model import ProcessResource
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.filesystem.task import Holder
from holdfast.kinds.folders.section import FoldersResource
from holdfast.local import proctable, programs
from holdfast.local.cgroup import Cgroup
from holdfast.local.environment import of_resource
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.core.state import GroupState

WITHIN = 10.0
"""Seconds for a search. After that a move goes on without its result."""
LATE_COUNTS_FOR = 60.0
"""Seconds for which a result that came too late for one request answers the next."""
MOST_NAMED = 3
Processes = Callable[[str], tuple[list[str], list[int]]]
"""The control groups and the other processes of a resource."""


@dataclass(frozen=True, slots=True)
class Found:
    """`held`: why the stop would fail. `doubts`: why it might."""

    held: str = ""
    doubts: tuple[str, ...] = ()


class Holders:
    """Of one group. One search runs at a time."""

    def __init__(
        self, plan: GroupPlan, state: Callable[[], GroupState], processes: Processes
    ) -> None:
        self._plan, self._state, self._processes = plan, state, processes
        self._mounts = {
            name: config.commands()
            for name, config in plan.resources.items()
            if isinstance(config, FilesystemResource | FoldersResource) and name not in plan.former
        }
        self._own: dict[str, tuple[object, set[str]]] = {}
        """By resource: a start of the group, and the holders that were there after it."""
        self._search: asyncio.Task[Found] | None = None
        self._late: tuple[float, asyncio.Task[Found]] | None = None

    async def note_own(self) -> None:
        """Note the holders once after each start of a resource."""
        for name in filter(self._may_be_held_by_group, self._mounts):
            start = self._start()
            if self._state().phase == "active" and self._own.get(name, [None])[0] != start:
                found = await self._of(name)
                if not isinstance(found, str):
                    self._own[name] = start, {one.subject for one in found}

    async def search(self, within: float) -> Found | None:
        """None: the search goes on, and a later call has its result."""
        if not self._mounts or self._state().phase != "active":
            return Found()
        if self._search is None or self._search.done():
            self._search = asyncio.create_task(self._all(), name=f"holders {self._plan.group}")
        search, late, self._late = self._search, self._late, None
        await asyncio.wait([search], timeout=within)
        if search.done():
            return search.result()
        if late and late[1].done() and clock.monotonic() - late[0] < LATE_COUNTS_FOR:
            return late[1].result()
        self._late = clock.monotonic(), search
        return None

    async def _all(self) -> Found:
        results = await asyncio.gather(*map(self._of, self._mounts))
        try:
            footprints = list(map(self._processes, self._plan.names))
            members = await asyncio.to_thread(_members, footprints)
        except OSError as error:
            return Found(doubts=(f"its processes are not known: {error.strerror}",))
        held, doubts = dict[str, str](), []
        for name, found in zip(self._mounts, results, strict=True):
            if isinstance(found, str):
                doubts.append(f"what holds {name} is not known: {found}")
                continue
            for one in found:
                if one.pid <= 1 and self._is_own(name, one):
                    doubts.append(f"its stop fails unless the group itself ends this: {one.text}")
                elif one.pid not in members:
                    held.setdefault(one.subject, f"{name} is held: {one.text}")
        named = "; ".join(list(held.values())[:MOST_NAMED])
        return Found(named[:900], tuple(one[:900] for one in doubts))

    async def _of(self, name: str) -> list[Holder] | str:
        """The holders of one resource, or why they are not known."""
        config, plan = self._mounts[name], self._plan
        environment = of_resource(plan.group, name, 0, plan.node) | config.environment
        ended = await programs.run([*config.probe[:-1], "holders"], WITHIN, environment)
        try:
            return msgspec.json.decode(ended.output.rstrip().split(b"\n")[-1], type=list[Holder])
        except msgspec.DecodeError:
            return ended.diagnosis

    def _is_own(self, name: str, holder: Holder) -> bool:
        """In doubt it is: a refusal for the group's own holder would never end."""
        start, subjects = self._own.get(name, (None, set()))
        noted = start == self._start()
        return self._may_be_held_by_group(name) and (not noted or holder.subject in subjects)

    def _may_be_held_by_group(self, name: str) -> bool:
        """Whether a resource that is stopped before it may release more than its processes."""
        later = self._plan.names[self._plan.names.index(name) + 1 :]
        plain = ProcessResource | AddressResource
        return any(not isinstance(self._plan.resources[one], plain) for one in later)

    def _start(self) -> object:
        state = self._state()
        return state.epoch, [one.instance for one in state.resources.values()]


def _members(footprints: list[tuple[list[str], list[int]]]) -> set[int]:
    inside = {pid for paths, _ in footprints for path in paths for pid in Cgroup(Path(path)).pids()}
    return inside | set(proctable.family(pid for _, pids in footprints for pid in pids))
