"""The groups of this node: their actors, also when the cluster file changes while they run.

An actor is made anew for a group that the file has otherwise now, as at a start of this service:
from the journal, adopting what runs. That happens between two pieces of work, never within one.
Who is busy keeps the old file until then.
"""

import asyncio
import logging
from collections.abc import Callable

from holdfast.local.stopping import end
from holdfast.recovery.actor import Actor
from holdfast.recovery.build import Builder
from holdfast.recovery.journal import Journal, JournalError
from holdfast.recovery.plan import GroupPlan, plans
from holdfast.recovery.retired import all_plans, keep, plan_of
from holdfast.service import Runtime

_log = logging.getLogger("holdfast.recovery")


class Groups:
    """`actors` is one mapping for good, for whoever looks at all of them."""

    def __init__(
        self, rt: Runtime, journal: Journal, builder: Builder, lease_lasts: Callable[[], bool]
    ) -> None:
        """Take up what the journal holds. Raises JournalError."""
        self._rt, self._journal, self._builder = rt, journal, builder
        self._lease_lasts = lease_lasts
        self._filed = plans(rt.cluster, rt.place, rt.boot)
        """What the file says of each group, as its actor was made."""
        self._busy: set[str] = set()
        """Groups whose actor has an older file."""
        self._ended = False
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self.actors: dict[str, Actor] = {
            name: builder.actor(plan, lease_lasts=lease_lasts())
            for name, plan in all_plans(rt.cluster, rt.place, rt.boot, journal).items()
        }

    def run(self) -> None:
        """Let them work."""
        for name, actor in self.actors.items():
            self._tasks[name] = self._rt.spawn(actor.run(), f"group {name}")

    async def end(self) -> None:
        """They work no more; what they started goes on."""
        self._ended = True
        await end(*self._tasks.values())

    def reconfigured(self) -> None:
        """The cluster file is another one now."""
        filed = plans(self._rt.cluster, self._rt.place, self._rt.boot)
        for name in {*filed, *self._filed}:
            if not _alike(filed.get(name), self._filed.get(name)):
                self._busy.add(name)
        self._filed = filed
        self.renew()

    def renew(self) -> None:
        """Give the new file to groups that were busy, and are no more."""
        for name in sorted(self._busy):
            self.renewed(name)

    def renewed(self, name: str) -> bool:
        """Whether the group's actor has the newest file, now at the latest."""
        if self._ended or name not in self._busy:
            return True
        old = self.actors.get(name)
        if old is not None and not old.rests:
            return False
        filed, place, boot = self._filed.get(name), self._rt.place, self._rt.boot
        try:
            plan = plan_of(name, filed, place, boot, self._journal)
        except JournalError as error:
            _log.critical("group %s keeps the old cluster file: %s", name, error)
            return False
        self._busy.discard(name)
        lasts, known = self._lease_lasts(), old is not None
        # Made before the old one ends: if that fails, the group has its old one still.
        new = self._builder.actor(plan, lease_lasts=lasts, known=known) if plan else None
        if old is not None:
            self._tasks.pop(name).cancel()
        if new is None:
            self.actors.pop(name, None)
        else:
            self.actors[name] = new
            self._tasks[name] = self._rt.spawn(self._begin(new), f"group {name}")
        return True

    async def _begin(self, actor: Actor) -> None:
        """A slow disk keeps this group waiting, and not the lease."""
        await asyncio.to_thread(keep, self._journal, actor.plan)
        await actor.run()


def _alike(one: GroupPlan | None, other: GroupPlan | None) -> bool:
    """The order of the resources counts, too."""
    if one is None or other is None:
        return one is other
    return one == other and one.names == other.names
