"""Finds the data that a group's users have had outside its volumes since before its start.

Their program files are as old. So the owner offers digests of what it finds, the leader asks the
standbys for the same, and only what they lack is data.
"""

import asyncio
import logging
from collections.abc import Callable, Collection

from holdfast import clock
from holdfast.kinds.base import ActionFailed
from holdfast.recovery.shell.readiness import reader, reading
from holdfast.recovery.shell.readiness.reading import FindData, FindOlder, FindReplicas, Older
from holdfast.wire.comparisons import Replicas

SEARCH_EVERY = 86_400.0
SEARCH_WITHIN, ANSWER_WITHIN = 900.0, 35.0
_log = logging.getLogger("holdfast.recovery")


class OlderData:
    """The search of one group. `changed` is called when `waits` has become true."""

    def __init__(self, group: str, changed: Callable[[], None]) -> None:
        self._group, self._changed = group, changed
        self._task: asyncio.Task[None] | None = None
        self._examples: dict[str, tuple[str, str]] = {}
        self.due = 0.0
        self.question: Replicas | None = None
        """What the standbys are to be asked."""
        self.waits = False
        """The leader has not heard of the question yet."""
        self.found: dict[str, list[str]] = {}
        """By resource, the files with data that the next review is to report."""

    def search(self, task: FindData) -> None:
        """Begin a search in the background, if one is due."""
        if clock.monotonic() >= self.due and (self._task is None or self._task.done()):
            self.due = clock.monotonic() + SEARCH_EVERY
            older = FindOlder(moving=task.moving, own=task.own, services=task.services)
            self._task = asyncio.create_task(self._search(older))

    def end(self) -> None:
        """End the search, and begin anew when the group runs here again."""
        if self._task is not None:
            self._task.cancel()
        self.due, self.question, self.waits = 0.0, None, False

    def compared(self, unequal: Collection[str]) -> None:
        """Take the leader's answer: the parts that a standby lacks."""
        self.question = None
        for part in unequal:
            if part in self._examples:
                name, file = self._examples[part]
                self.found = self.found | {name: [*self.found.get(name, ()), file]}

    async def _search(self, task: FindOlder) -> None:
        try:
            older = await reader.run(task, Older, SEARCH_WITHIN)
        except ActionFailed as error:
            _log.warning("group %s: its older files are not known: %s", self._group, error)
            self.due = 0.0  # the next hourly search tries again
            return
        if older.stopped_in:
            _log.warning("group %s: the search has stopped in %s", self._group, older.stopped_in)
        self._examples = older.examples
        self.compared(older.examples.keys() - older.digests.keys())
        if older.digests:
            skip = [*task.moving, *task.own]
            self.question, self.waits = Replicas.of(older.digests, skip, of_root=False), True
            self._changed()


async def equal(question: Replicas) -> list[str]:
    """Return the parts of which this node has the same files. Raises ActionFailed."""
    task: reading.Task = FindReplicas(moving=(), own=(), question=question)
    return await reader.run(task, list[str], ANSWER_WITHIN)
