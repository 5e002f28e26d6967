"""Changes one group in steps: applies configurations, gives orders, and waits for their effect."""

import asyncio
from collections.abc import Callable
from typing import Literal

from rich.console import Console

from holdfast.applied.signed import digest
from holdfast.bus.bus import Bus
from holdfast.client import configurations, groups
from holdfast.client.arguments import LONGEST_REASON
from holdfast.client.connection import Target
from holdfast.client.groups import request_and_wait
from holdfast.client.leader import ask, status_where
from holdfast.clock import monotonic
from holdfast.console.config import verified
from holdfast.console.config.sending import send
from holdfast.console.config.validation import New
from holdfast.errors import HoldfastError
from holdfast.wire import GroupRequest, GroupStatus, StatusReply

ASK_AGAIN = 2.0
REFUSED_FOR = 10.0
"""Seconds after which a refusal is final: the nodes' reports lag behind the step before."""
OWNER_KNOWN_WITHIN = 10.0
STORE_TRIES = 6
AGAIN = "run the same command again"
Action = Literal["start", "stop", "switchover"]


class GroupChange:
    """`now` is the configuration that the operator was shown. `command` is for the record."""

    def __init__(
        self,
        bus: Bus,
        where: Target,
        console: Console,
        *,
        group: str,
        now: configurations.Revision,
        command: str,
        reason: str,
        details: Console | None = None,
    ) -> None:
        self.details = details or console
        """For the lines that need no attention."""
        self.bus, self.where, self.console, self.group = bus, where, console, group
        self._command, self._reason = command, reason
        self._ours = {now.digest}
        """The configurations that may be replaced: any other is another operator's work."""

    async def apply(self, new: New, step: str) -> None:
        """Tried again if it is not stored: the store changes its leader when a group starts."""
        why = ": ".join(filter(None, [f"{self._command} {self.group}, {step}", self._reason]))
        self._ours.add(digest(new.text))
        for attempt in range(STORE_TRIES):
            now = await self.in_use()
            if now.text == new.text:
                if attempt:
                    raise self.failed("the configuration is not seen in use on every node")
                return
            if await send(self.bus, self.where, new, now, why[:200], self.console, self.details):
                return
            await asyncio.sleep(ASK_AGAIN)
        raise self.failed("the configuration is refused")

    async def in_use(self) -> configurations.Revision:
        """The present configuration. Raises HoldfastError if it is another operator's."""
        now = await verified.fetch(self.bus, self.where)
        if now.digest not in self._ours:
            raise self.failed(f"{now.name} was applied meanwhile")
        return now

    async def ask_to_start(self) -> None:
        """Ask once; a refusal is no error."""
        if await self.until(lambda one: one.phase in ("held", "stopped"), ASK_AGAIN):
            await ask(self.bus, self._request("start", None))

    async def order(
        self,
        action: Action,
        done: Callable[[GroupStatus], bool],
        timeout: float,
        target: str | None = None,
    ) -> str | None:
        """None when the group is as wanted; else why not, as far as is known.

        A new group starts by itself, but not one whose name was stopped before. Its start is
        refused until its volumes exist, so that request is repeated until the time-out.
        """
        deadline = monotonic() + (timeout if action == "start" else min(timeout, REFUSED_FOR))
        request, outcome = self._request(action, target), None
        while not await self.until(done, timeout if outcome and outcome.done else ASK_AGAIN):
            if outcome and (outcome.incident or monotonic() >= deadline):
                return outcome.reason
            outcome = await request_and_wait(self.bus, request, timeout, quiet=True, itself=False)
        return None

    def _request(self, action: Action, target: str | None) -> GroupRequest:
        why = ": ".join(filter(None, [self._command, self._reason]))
        return groups.order(action, self.group, target, why[:LONGEST_REASON])

    async def until(
        self, wanted: Callable[[GroupStatus], bool], timeout: float
    ) -> GroupStatus | None:
        """The group's status once it is as wanted; None after `timeout` seconds."""

        def matching(status: StatusReply) -> list[GroupStatus]:
            return [one for one in status.groups if one.group == self.group and wanted(one)]

        status = await status_where(self.bus, lambda one: bool(matching(one)), timeout)
        return matching(status)[0] if status else None

    async def owner(self) -> str:
        """Return the node that runs the group. Raises HoldfastError."""
        group = await self.until(lambda group: group.runs, OWNER_KNOWN_WITHIN)
        if group is None or group.owner is None:
            raise self.failed("it does not run")
        return group.owner

    def failed(self, problem: str) -> HoldfastError:
        """The error about the group, with the way to resume."""
        cure = f"see `holdfast events --group {self.group}`, then {AGAIN}"
        return HoldfastError(problem, place=f"group {self.group}", cure=cure)
