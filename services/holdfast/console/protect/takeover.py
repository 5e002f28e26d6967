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
from holdfast.console.config import verified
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
        self.bus, self._where, self.console = bus, where, console
        self.draft, self._base, self._reason = draft, base, reason
        self._begun = now.cluster().groups.get(draft.group)
        self._ours = {now.digest}
        """The configurations that may be replaced: any other is another operator's work."""

    async def run(self, timeout: float) -> None:
        """`timeout` is for each step. Raises HoldfastError."""
        await self.watch(timeout)
        try:
            await self.manage(2, timeout)
            await self.spread(3)
        except (HoldfastError, asyncio.CancelledError):
            self.console.print(
                f"{self.draft.group} may not be able to move yet; to finish, {AGAIN}"
            )
            raise

    async def watch(self, timeout: float) -> None:
        """Start the group around the service, unless that is managed already."""
        if self._begun is None or any(map(unmanaged, self._begun.resources.values())):
            try:
                watched = self.draft.section(alone=True, managed=False)
                await self._step(1, f"start the group around it on {self.draft.nodes[0]}", watched)
                await self.start(timeout)
            except (HoldfastError, asyncio.CancelledError):
                await self._undo()
                raise

    async def manage(self, number: int, timeout: float) -> None:
        """Let its node manage the service, as step `number`."""
        home = self.draft.nodes[0]
        await self._step(number, f"manage it on {home}", self.draft.section(alone=True))
        if not await self.until(lambda one: _active(one) and not one.unmanaged, timeout):
            raise self.failed(f"{home} has not confirmed that it manages the service")

    async def spread(self, number: int) -> None:
        """Add the other nodes, as step `number`."""
        await self._step(
            number, f"let it run on {', '.join(self.draft.nodes)}", self.draft.section()
        )

    def announce(self, number: int, what: str) -> str:
        """Print the heading of a step, and return the step's name."""
        name = f"step {number} of {5 if self.draft.data else 3}"
        self.console.print(f"{name}: {what}", style="bold")
        return name

    async def ask_to_start(self) -> None:
        """Ask once; a refusal is no error."""
        if await self.until(lambda one: one.phase in ("held", "stopped"), ASK_AGAIN):
            await ask(self.bus, self._request("start"))

    def _request(self, action: Literal["start", "stop"]) -> GroupRequest:
        who = getpass.getuser()
        return GroupRequest(action=action, group=self.draft.group, operator=who, reason="protect")

    async def _step(self, number: int, what: str, section: str) -> None:
        name = self.announce(number, what)
        await self._apply(appended(self._base, section), name)

    async def _apply(self, new: New, step: str) -> None:
        """Tried again if it is not stored: the store changes its leader when a group starts."""
        why = ": ".join(filter(None, [f"protect {self.draft.group}, {step}", self._reason]))
        self._ours.add(digest(new.text))
        for attempt in range(STORE_TRIES):
            now = await self._in_use()
            if now.text == new.text:
                if attempt:
                    raise self.failed("the configuration is not seen in use on every node")
                return
            if await send(self.bus, self._where, new, now, why[:200], self.console):
                return
            await asyncio.sleep(ASK_AGAIN)
        raise self.failed("the configuration is refused")

    async def _in_use(self) -> configurations.Revision:
        now = await verified.fetch(self.bus, self._where)
        if now.digest not in self._ours:
            raise self.failed(f"{now.name} was applied meanwhile")
        return now

    async def start(self, timeout: float) -> None:
        """Start the group unless it runs. Raises HoldfastError."""
        problem = await self._order("start", _active, timeout)
        if problem is None:
            return
        if not problem and (check := self.draft.check):
            problem = f"does it answer at {check.host} port {check.port}?"
        raise self.failed(f"it has not started within {timeout:g} s: {problem}")

    async def _undo(self) -> None:
        group = self.draft.group
        self.console.print(f"undoing it; {self.draft.found.title} is not touched", style="bold")
        try:
            # By another operator's file it may be managed, and a stop would end it.
            if group not in (await self._in_use()).cluster().groups:
                return
            await self._order("stop", _stopped, UNDO_WITHIN)
            await self._apply(as_new(self._base), "undone")
        except HoldfastError as error:
            self.console.print(f"{group} may still be in the cluster file: {error.problem}")

    async def _order(
        self, action: Literal["start", "stop"], done: Callable[[GroupStatus], bool], timeout: float
    ) -> str | None:
        """None when the group is as wanted; else why not, as far as is known.

        A new group starts by itself, but not one whose name was stopped before.
        """
        deadline, refusal, begun = monotonic() + timeout, "", False
        while not await self.until(done, ASK_AGAIN):
            if monotonic() >= deadline:
                last = await self.until(lambda _: True, ASK_AGAIN)
                return refusal or (last.reason if last else "no decider answers")
            if not begun:
                reply = await ask(self.bus, self._request(action))
                refusal = reply.reason if isinstance(reply, Refused) else ""
                begun = not refusal
        return None

    async def until(
        self, wanted: Callable[[GroupStatus], bool], timeout: float
    ) -> GroupStatus | None:
        """The group's status once it is as wanted; None after `timeout` seconds."""

        def matching(status: StatusReply) -> list[GroupStatus]:
            return [one for one in status.groups if one.group == self.draft.group and wanted(one)]

        status = await status_where(self.bus, lambda one: bool(matching(one)), timeout)
        return matching(status)[0] if status else None

    def failed(self, problem: str) -> HoldfastError:
        """The error about the group, with the way to resume."""
        group = self.draft.group
        cure = f"see `holdfast events --group {group}`, then {AGAIN}"
        return HoldfastError(problem, place=f"group {group}", cure=cure)


def _active(group: GroupStatus) -> bool:
    return group.runs


def _stopped(group: GroupStatus) -> bool:
    return group.owner is None and group.stopped_by_operator and not group.storing
