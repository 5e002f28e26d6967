"""A resource that the cluster file changed while it ran: it runs as it was, and starts as it is.

Until its next start two configurations may be what runs: stopped is what both say is stopped.
"""

from collections.abc import Awaitable, Callable

from holdfast.kinds.base import ActionFailed, Kind, Running, Severable, Stopped
from holdfast.kinds.command.kind import CommandKind
from holdfast.recovery.journal import JournalError
from holdfast.recovery.messages import RunAction
from holdfast.recovery.state import ResourceState
from holdfast.workloads.footprint import Footprint, Traceable


class ChangedKind:
    """`forget` makes the journal forget the former configuration; durable when it returns."""

    def __init__(self, former: Kind, now: Kind, forget: Callable[[], Awaitable[None]]) -> None:
        self._former: Kind | None = former
        self._now, self._forget = now, forget

    async def start(self, action: RunAction) -> Running:
        """As the file has it. It was seen to be stopped before, so nothing runs as it was."""
        if self._former is not None:
            try:
                await self._forget()
            except JournalError as error:
                raise ActionFailed(f"the journal cannot be written: {error.problem}") from error
            self._former = None
        return await self._now.start(action)

    async def stop(self, action: RunAction) -> Stopped:
        """Both ways. Of commands the new ones first: they may mend the old ones."""
        if self._former is None:
            return await self._now.stop(action)
        ways = [self._former, self._now]
        if isinstance(self._former, CommandKind) and isinstance(self._now, CommandKind):
            ways.reverse()
        found, failures = list[Stopped](), list[ActionFailed]()
        for kind in ways:
            try:
                found.append(await kind.stop(action))
            except ActionFailed as error:
                failures.append(error)
        if failures:
            raise failures[0]
        killed, within = any(one.killed for one in found), min(one.within for one in found)
        return Stopped(any(one.found for one in found), killed, within)

    async def footprint(self, known: ResourceState) -> Footprint:
        """Of what runs."""
        kind = self._former or self._now
        return await kind.footprint(known) if isinstance(kind, Traceable) else Footprint()

    def sever(self) -> None:
        """Cut off what runs."""
        if isinstance(kind := self._former or self._now, Severable):
            kind.sever()

    def alive(self, known: ResourceState) -> bool:
        """As what runs sees it."""
        return (self._former or self._now).alive(known)

    def hold(self, known: ResourceState) -> None:
        """As what runs."""
        (self._former or self._now).hold(known)
