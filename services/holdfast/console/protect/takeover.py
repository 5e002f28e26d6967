"""Taking a running service over, in three configurations. It is safe to end after any of them.

1. The group has one node, and the service has `managed = false`. All that can fail (the address,
   the check, the lease, the watchdog) is tried while no stop reaches the service.
2. The service becomes managed. Its node owns the group by then, so it runs on, under the lease.
3. The other nodes join, but only once that node has confirmed step 2: before, it would call the
   group stopped while the service runs, and another node could start a second one (I1).
"""

import asyncio
import getpass
from collections.abc import Callable
from typing import Literal

from rich.console import Console

from holdfast.applied.signed import digest
from holdfast.bus.bus import Bus
from holdfast.client import configurations
from holdfast.client.connection import Target
from holdfast.client.leader import ask, status_where
from holdfast.clock import monotonic
from holdfast.console.config.sending import send
from holdfast.console.config.validation import New
from holdfast.console.protect.draft import Draft, appended, as_new
from holdfast.errors import HoldfastError
from holdfast.kinds.adoptable import unmanaged
from holdfast.wire import GroupRequest, GroupStatus, Refused, StatusReply

ASK_AGAIN = 2.0
STORE_TRIES = 6
UNDO_WITHIN = 30.0
AGAIN = "run the same command again"


class Takeover:
    """`base` is the cluster file without the group, `now` the one that the operator was shown."""

    def __init__(
        self,
        bus: Bus,
        where: Target,
        console: Console,
        *,
        draft: Draft,
        base: bytes,
        now: configurations.Revision,
        reason: str,
    ) -> None:
        self._bus, self._where, self._console = bus, where, console
        self._draft, self._base, self._reason = draft, base, reason
        self._begun = now.cluster().groups.get(draft.group)
        self._ours = {now.digest}
        """The configurations that may be replaced: any other is another operator's work."""

    async def run(self, timeout: float) -> None:
        """`timeout` is for each step. Raises HoldfastError."""
        draft, home = self._draft, self._draft.nodes[0]
        if self._begun is None or any(map(unmanaged, self._begun.resources.values())):
            try:
                watched = draft.section(alone=True, managed=False)
                await self._step(1, f"start the group around it on {home}", watched)
                await self._start(timeout)
            except (HoldfastError, asyncio.CancelledError):
                await self._undo()
                raise
        try:
            await self._step(2, f"manage it on {home}", draft.section(alone=True))
            if not await self._until(lambda one: _active(one) and not one.unmanaged, timeout):
                raise self._failed(f"{home} has not confirmed that it manages the service")
            await self._step(3, f"let it run on {', '.join(draft.nodes)}", draft.section())
        except (HoldfastError, asyncio.CancelledError):
            self._console.print(f"{draft.group} may not be able to move yet; to finish, {AGAIN}")
            raise

    async def _step(self, number: int, what: str, section: str) -> None:
        self._console.print(f"step {number} of 3: {what}", style="bold")
        await self._apply(appended(self._base, section), f"step {number} of 3")

    async def _apply(self, new: New, step: str) -> None:
        """Tried again if it is not stored: the store changes its leader when a group starts."""
        why = ": ".join(filter(None, [f"protect {self._draft.group}, {step}", self._reason]))
        self._ours.add(digest(new.text))
        for attempt in range(STORE_TRIES):
            now = await self._in_use()
            if now.text == new.text:
                if attempt:
                    raise self._failed("the configuration is not seen in use on every node")
                return
            if await send(self._bus, self._where, new, now, why[:200], self._console):
                return
            await asyncio.sleep(ASK_AGAIN)
        raise self._failed("the configuration is refused")

    async def _in_use(self) -> configurations.Revision:
        now = await configurations.fetch(self._bus)
        if now.digest not in self._ours:
            raise self._failed(f"{now.name} was applied meanwhile")
        return now

    async def _start(self, timeout: float) -> None:
        problem = await self._order("start", _active, timeout)
        if problem is None:
            return
        if not problem and (check := self._draft.check):
            problem = f"does it answer at {check.host} port {check.port}?"
        raise self._failed(f"it has not started within {timeout:g} s: {problem}")

    async def _undo(self) -> None:
        group = self._draft.group
        self._console.print(f"undoing it; {self._draft.found.title} is not touched", style="bold")
        try:
            # By another operator's file it may be managed, and a stop would end it.
            if group not in (await self._in_use()).cluster().groups:
                return
            await self._order("stop", _stopped, UNDO_WITHIN)
            await self._apply(as_new(self._base), "undone")
        except HoldfastError as error:
            self._console.print(f"{group} may still be in the cluster file: {error.problem}")

    async def _order(
        self, action: Literal["start", "stop"], done: Callable[[GroupStatus], bool], timeout: float
    ) -> str | None:
        """None when the group is as wanted; else why not, as far as is known.

        A new group starts by itself, but not one whose name was stopped before.
        """
        request = GroupRequest(
            action=action, group=self._draft.group, operator=getpass.getuser(), reason="protect"
        )
        deadline, refusal, begun = monotonic() + timeout, "", False
        while not await self._until(done, ASK_AGAIN):
            if monotonic() >= deadline:
                last = await self._until(lambda _: True, ASK_AGAIN)
                return refusal or (last.reason if last else "no decider answers")
            if not begun:
                reply = await ask(self._bus, request)
                refusal = reply.reason if isinstance(reply, Refused) else ""
                begun = not refusal
        return None

    async def _until(
        self, wanted: Callable[[GroupStatus], bool], timeout: float
    ) -> GroupStatus | None:
        def matching(status: StatusReply) -> list[GroupStatus]:
            return [one for one in status.groups if one.group == self._draft.group and wanted(one)]

        status = await status_where(self._bus, lambda one: bool(matching(one)), timeout)
        return matching(status)[0] if status else None

    def _failed(self, problem: str) -> HoldfastError:
        group = self._draft.group
        cure = f"see `holdfast events --group {group}`, then {AGAIN}"
        return HoldfastError(problem, place=f"group {group}", cure=cure)


def _active(group: GroupStatus) -> bool:
    return group.runs


def _stopped(group: GroupStatus) -> bool:
    return group.owner is None and group.stopped_by_operator and not group.storing
