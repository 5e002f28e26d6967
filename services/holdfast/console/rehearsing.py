"""Asks a standby for a rehearsal, follows it to its end, and puts the result into words."""

import asyncio
import contextlib
import getpass
import sys
from collections.abc import Callable

import msgspec

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError, BusUnavailable
from holdfast.clock import monotonic
from holdfast.codes import Code
from holdfast.structs import replace
from holdfast.wire import Refused
from holdfast.wire.rehearsals import FollowRequest, Progress, RehearseRequest, Result
from holdfast.wire.surveys import Endpoint

REPLY_WITHIN = 5.0
DELIVER_WITHIN = 5.0
BUSY_WITHIN = 300.0
"""Seconds for which another rehearsal, or a real start on the node, is waited for."""
SILENT_WITHIN = 30.0
"""Seconds; a recovery that is restarted still tells what became of the rehearsal."""
POLL = 0.3


class Rehearsed(msgspec.Struct, frozen=True, kw_only=True):
    """A rehearsal that has ended, or did not begin."""

    group: str
    node: str
    result: Result
    incident: str = ""
    leftover: str = ""
    """Why the node has not removed everything yet."""

    @property
    def exit_code(self) -> int:
        """0: it passed; 1: it or the command of `--run` failed; 2: it says nothing of the node."""
        ran = self.result.ran
        if self.result.outcome == "passed":
            return 1 if ran and ran.exit_code else 0
        return 1 if self.result.outcome == "failed" else 2


async def rehearse(
    bus: Bus,
    group: str,
    node: str,
    run: str = "",
    on_step: Callable[[str], object] | None = None,
    *,
    identify: list[Endpoint] | None = None,
) -> Rehearsed:
    """Rehearse a group on a node. A cancellation, as by Ctrl-C, ends the rehearsal there too."""
    request = RehearseRequest(
        group=group, run=run, identify=identify or msgspec.UNSET, operator=getpass.getuser()
    )
    return await _Follower(bus, group, node, on_step or str).follow(request)


class _Follower:
    def __init__(self, bus: Bus, group: str, node: str, on_step: Callable[[str], object]) -> None:
        self._bus, self._group, self._node, self._on_step = bus, group, node, on_step
        self._progress = Progress(rehearsal="", incident="")
        self._cancelled = False

    async def follow(self, request: RehearseRequest) -> Rehearsed:
        work = asyncio.create_task(self._rehearse(request))
        try:
            result = await asyncio.shield(work)
        except asyncio.CancelledError:
            self._cancelled = True
            if not (await asyncio.wait({work}, timeout=SILENT_WITHIN))[0]:
                work.cancel()
                sys.stderr.write(f"{self._node} has not confirmed the end of the rehearsal\n")
            raise
        return Rehearsed(
            group=self._group,
            node=self._node,
            result=result,
            incident=self._progress.incident,
            leftover=self._progress.leftover,
        )

    async def _rehearse(self, asked: RehearseRequest) -> Result:
        who = asked.operator
        if refused := await self._begin(asked):
            return refused
        seen, heard = 0, monotonic()
        while self._progress.result is None:
            request = FollowRequest(rehearsal=self._progress.rehearsal, operator=who)
            for step in self._progress.steps:
                self._on_step(step)
            seen += len(self._progress.steps)
            self._progress = replace(self._progress, steps=[])
            reply: Progress | Refused = Refused(reason=f"{self._node} is silent", transient=True)
            with contextlib.suppress(BusError):
                reply = await self._ask(replace(request, seen=seen, cancel=self._cancelled))
            if isinstance(reply, Progress):
                self._progress, heard = reply, monotonic()
            elif reply.transient and monotonic() < heard + SILENT_WITHIN:
                await asyncio.sleep(POLL)
            else:
                cure = "see `holdfast status`; the node removes the rehearsal by itself"
                return Result(outcome="interrupted", reason=reply.reason, cure=cure)
        return self._progress.result

    async def _begin(self, request: RehearseRequest) -> Result | None:
        """The result, if no rehearsal has begun."""
        began, waits_for = monotonic(), ""
        while not self._cancelled:
            try:
                reply = await self._ask(request)
            except BusError as error:
                # Only what nobody has received may be sent again.
                if not isinstance(error, BusUnavailable) or monotonic() > began + DELIVER_WITHIN:
                    return self._unanswered()
            else:
                if isinstance(reply, Progress):
                    self._progress = reply
                    return None
                if not reply.transient or monotonic() > began + BUSY_WITHIN:
                    cure = "try again later" if reply.transient else ""
                    return Result(outcome="cannot", reason=reply.reason, cure=cure)
                if reply.reason != waits_for:
                    waits_for = reply.reason
                    self._on_step(f"wait: {waits_for}")
            await asyncio.sleep(POLL)
        return Result(outcome="interrupted")

    async def _ask(self, request: RehearseRequest | FollowRequest) -> Progress | Refused:
        subject = subjects.recovery_admin(self._node)
        reply: Progress | Refused = await self._bus.request(
            subject, request, Progress | Refused, timeout=REPLY_WITHIN
        )
        return reply

    def _unanswered(self) -> Result:
        cure = f"see `holdfast status` for whether {self._node} is up"
        return Result(
            outcome="cannot", reason=f"recovery on {self._node} does not answer", cure=cure
        )


def lines(rehearsed: Rehearsed) -> list[str]:
    """The result for people, the verdict first. Print it without markup: it quotes programs."""
    result, ran = rehearsed.result, rehearsed.result.ran
    found = [_verdict(rehearsed), *_quoted(result.detail.splitlines())]
    if result.log:
        found += ["its last log lines:", *_quoted(result.log)]
    if ran is not None:
        ended = f"--run exited with {ran.exit_code}{':' if ran.output else ''}"
        found += [ended, *_quoted(ran.output.splitlines())]
    if result.cure:
        found.append(f"cure: {result.cure}")
    if result.untried and result.outcome in ("passed", "failed"):
        found.append(f"not tried: {'; '.join(result.untried)}")
    if rehearsed.leftover:
        found.append(f"not removed yet, and {rehearsed.node} keeps trying: {rehearsed.leftover}")
    return found


def _verdict(rehearsed: Rehearsed) -> str:
    result, which = rehearsed.result, f"{rehearsed.group} on {rehearsed.node}"
    if result.outcome == "passed":
        unchecked = Code.NO_CHECK.applies(result.code, "\n".join(result.untried))
        verb = "ran, without a check," if unchecked else "answered"
        answered = f"{which} {verb} after {result.answered_after or 0:.1f} s"
        return (
            f"failed: {answered}, but --run failed"
            if rehearsed.exit_code
            else f"passed: {answered}"
        )
    if result.outcome == "failed":
        return f"failed: {which}, at `{result.step}`: {result.reason}"
    if result.outcome == "cannot":
        return f"cannot be rehearsed: {result.reason}"
    return f"interrupted: {result.reason}"


def _quoted(texts: list[str]) -> list[str]:
    """Marked, so that a program's line never passes for one of Holdfast's."""
    return [f"  | {line}" for text in texts for line in text.splitlines() or [""]]
