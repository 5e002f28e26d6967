"""The rolling step of `upgrade`, `config apply` and `keys rotate`: announce the work, change one
place, wait for health, and see that no group has moved."""

import asyncio
import getpass
from collections.abc import AsyncIterator, Awaitable, Callable, Collection
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

from cyclopts import Parameter
from msgspec import UNSET

from holdfast.bus.bus import Bus
from holdfast.bus.members import keepers
from holdfast.client import migrations
from holdfast.client.arguments import DryRun, Reason, Timeout
from holdfast.client.connection import Target
from holdfast.client.draining import groups_on
from holdfast.client.findings import Finding, degradations
from holdfast.client.groups import order, request_and_wait, seen
from holdfast.client.leader import ASK_TIMEOUT, hand_over, read_status, status_where, store_override
from holdfast.client.terminal import plain, report
from holdfast.clock import monotonic
from holdfast.config import ClusterFile
from holdfast.config.comparison import same
from holdfast.console import verdict
from holdfast.console.config.sending import send
from holdfast.console.config.validation import New
from holdfast.console.config.verified import Verifier, recall
from holdfast.console.deploy.bundle import parsed
from holdfast.console.deploy.machine import as_bytes
from holdfast.console.deploy.preflight import (
    Restart,
    disturbed,
    health_problems,
    in_turn,
    obstacles,
    owned,
    risk,
    standing_faults,
)
from holdfast.console.progress import Progress
from holdfast.errors import HoldfastError
from holdfast.events.fields import group_entity
from holdfast.events.policies import Scope
from holdfast.local.stopping import end
from holdfast.structs import replace
from holdfast.timing import PROFILES
from holdfast.wire import MaintenanceRequest, StatusReply

MAINTENANCE = 900.0
"""Seconds: enough for a restart that times out, and for the way back."""
RELEASE_WITHIN = 30.0
"""Seconds for which an interrupted command tries to end its maintenance."""
VOTES_WITHIN = 30.0
"""Seconds in which a voter that was just restarted votes again."""
AGAIN = "see `holdfast status`, correct that, and run this command again"
Problems = Callable[[StatusReply, StatusReply], list[str]]
"""What is wrong in the second status; the first is from before the step."""
Restarter = Callable[[str, list[str]], Awaitable[None]]
"""Restarts these services of a place, and returns when they are back."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class Moving:
    """The flags of every command that restarts Holdfast's services."""

    move_if_needed: bool = False
    """Switch groups over if a restart of Holdfast's services could stop them."""
    move: bool = False
    """Act as --move-if-needed, and also empty each host that is restarted over ssh, as in an
    upgrade."""
    move_anyway: bool = False
    """Act as --move-if-needed, even into a known failure, such as data that stays behind."""

    @property
    def may_move(self) -> bool:
        """Return whether the options allow the command to move groups."""
        return self.move or self.move_if_needed or self.move_anyway


NO_MOVES = Moving()


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class Options(Moving):
    """Of every command that changes places."""

    state: Annotated[Path | None, Parameter(name=["--state", "-s"])] = None
    """The folder of `holdfast init`. The default is $HOLDFAST_HOME. On a place it is otherwise the
    folder with the cluster's name in your home folder."""
    timeout: Timeout = 180.0
    """How long to wait for a healthy cluster after each step, such as 90s or 5m."""
    reason: Reason = ""
    """Why you do this. It is kept in the event log."""
    dry_run: DryRun = False


USUAL = Options()


class Running:
    """`timeout` is in seconds, for each wait. Every method raises HoldfastError."""

    def __init__(
        self, bus: Bus, where: Target, reason: str, timeout: float, moving: Moving = NO_MOVES
    ) -> None:
        self.bus, self._where, self._reason, self.timeout = bus, where, reason, timeout
        self._cluster, self.may_move = where.cluster.cluster, moving.may_move
        self.move_anyway = moving.move_anyway
        self.absent: set[str] = set()
        """Places that are not waited for."""
        self.ignored: set[str] = set()
        """Entities and probes that are not waited for until the last place has restarted."""
        self.left_for_later: set[str] = set()
        """Entities that are never waited for, because only another command cures them."""
        self._standing: set[str] | None = None
        self.problems: Problems = lambda _, now: health_problems(
            now, self.absent, self.ignored | self.left_for_later | (self._standing or set())
        )
        self.cure = AGAIN
        """What `settled` waits to end, and its advice if that lasts."""
        self._restarting = False

    async def status(self) -> StatusReply:
        """Return what the leader sees, once it knows which places are alive."""
        if await status_where(self.bus, lambda _: True, self.timeout, brief=True) is None:
            raise HoldfastError("no decider answers", place=self._cluster.name, cure=AGAIN)
        return await read_status(self.bus, self.timeout)

    def verifier(self) -> Verifier:
        """For the configurations that deciders send."""
        return Verifier(self.bus, self._where)

    async def settled(
        self, before: StatusReply | None = None, *, lease: bool = True
    ) -> StatusReply:
        """Wait until nothing has been wrong for a whole `lease`, or else for one status.

        A single good status may rest on a lease or a vote from before the last step.
        """
        steady = PROFILES[self._cluster.profile].ttl if lease else 0.0
        since = answered = monotonic()
        wrong, last = ["no decider answers"], None

        def well(status: StatusReply) -> bool:
            nonlocal since, answered, wrong, last
            now, found, last = monotonic(), self.problems(before or status, status), status
            if found or now - answered > ASK_TIMEOUT:
                since, wrong = now, found or wrong
            answered = now
            return not found and now - since >= steady

        status = await status_where(
            self.bus,
            well,
            self.timeout + steady,
            lambda now: migrations.advance(now.groups),
            certain=True,
        )
        if status is None:
            problem = f"is not healthy: {'; '.join(wrong)}"
            # A fault that a rollout does not wait for may still be the cause.
            others = [text for text in (degradations(last) if last else ()) if text not in wrong]
            problem += "".join(f"\nalso wrong: {text}" for text in others)
            raise HoldfastError(problem, place=self._cluster.name, cure=self.cure)
        return status

    def note_standing_faults(self, status: StatusReply) -> None:
        """Demand from now on only that nothing gets worse than it was at the first call."""
        if self._standing is None:
            self._standing = standing_faults(status)

    async def conclude(self, known: Collection[Finding] = ()) -> bool:
        """Print what `holdfast status` still finds wrong, and return whether that is nothing."""
        # While a place is known to be away, no wait makes the cluster healthy.
        expected = self.absent & self._where.cluster.places().keys()
        within = 0.0 if expected else min(self.timeout, verdict.HEALTHY_WITHIN)
        return await verdict.conclude(self.bus, self._where.cluster, within, known)

    async def permit(self, restarts: list[Restart]) -> StatusReply:
        """The status, unless something in it speaks against these restarts."""
        status = await self.status()
        self.note_standing_faults(status)
        for found in obstacles(
            restarts, status, self.absent, may_move=self.may_move, anyway=self.move_anyway
        ):
            raise HoldfastError(found.problem, place=found.key, cure=found.cure)
        return status

    async def require_votes(self, places: Collection[str]) -> None:
        """Refuse at the start if one of these voters is silent, which every restart would await."""

        def silent(status: StatusReply) -> list[str]:
            return sorted({*status.silent_voters} & {*places} - self.absent)

        within = min(self.timeout, VOTES_WITHIN)
        if await status_where(self.bus, lambda status: not silent(status), within, certain=True):
            return
        for name in silent(await self.status()):
            problem = "its voter is silent, so no other place can be restarted"
            cure = "check its network and its service failover_decider, and run this command again"
            raise HoldfastError(problem, place=name, cure=cure)

    async def roll(
        self,
        file: ClusterFile,
        restarts: list[Restart],
        restart: Restarter,
        before_each: Callable[[str], Awaitable[None]] | None = None,
    ) -> None:
        """Restart one place at a time, so that no lease is lost and no group stops meanwhile."""
        watched = any(one.affects_leases for one in restarts)
        status = await (self.settled() if watched else self.status())
        with Progress(self._reason, len(restarts), steps=True) as progress:
            for done, one in enumerate(in_turn(restarts, file, status)):
                progress.update(done, note=f"restarting {one.place}")
                if before_each:
                    await before_each(one.place)
                move = bool(risk(one, await self.permit([one]))) or one.empties
                await self._restart_place(one, file, restart, move=move)
                if one.votes_gained < 0:
                    await self._streams_left(one.place)

    async def _restart_place(
        self, plan: Restart, file: ClusterFile, restart: Restarter, *, move: bool
    ) -> None:
        place = plan.place

        async def step(services: list[str]) -> None:
            if services:
                before = await self.status()
                report(f"{place}: restarting {', '.join(services)}")
                self._restarting = True
                await restart(place, services)
                self._restarting = False
                if plan.affects_leases:
                    await self.undisturbed(before, f"{place} was restarted")

        if plan.affects_leases or move:
            await self.move_leader_off(place, file)
        if place not in file.nodes or not (plan.affects_leases or move):
            await step(plan.services)
        elif move or not owned(await self.status(), place):
            async with self.maintenance(place):
                renewing = asyncio.create_task(self._renew_maintenance(place))
                try:
                    await self.empty(place)
                finally:
                    await end(renewing)
                await step(plan.services)
        else:
            # A voter that restarts during announced work cannot be released from its promises,
            # which would delay a failover afterwards. So the announcement is for recovery alone.
            await step([one for one in plan.services if one != "recovery"])
            if "recovery" in plan.services:
                async with self.maintenance(None):
                    await step(["recovery"])

    async def _renew_maintenance(self, node: str) -> None:
        """Until cancelled: migrations can take longer than the maintenance was announced for."""
        while True:
            await asyncio.sleep(MAINTENANCE / 4)
            with suppress(HoldfastError):  # the next round is early enough
                await self.begin_maintenance(node, MAINTENANCE)

    async def move_leader_off(self, place: str, file: ClusterFile) -> None:
        """If this place leads, let another one."""
        if (await self.status()).leader == place:
            successor = [one for one in file.cluster.voters if one != place][-1]
            await hand_over(self.bus, successor)
            report(f"{successor} leads")
            await self.settled()

    async def undisturbed(self, before: StatusReply, step: str, *, lease: bool = True) -> None:
        """Wait after a step until nothing is worse, and refuse if a running group has moved."""
        moved = disturbed(before, await self.settled(before, lease=lease))
        if groups := [name for name in moved if group_entity(name) not in (self._standing or ())]:
            cure = "see `holdfast incidents` for the cause, and run this command again to resume"
            problem = f"moved or restarted while {step}"
            raise HoldfastError(problem, place=", ".join(groups), cure=cure)

    async def _streams_left(self, place: str) -> None:
        """Wait until the leader has moved the records of a former voter to the others."""
        report(f"{place}: handing its records over")
        deadline, secrets = monotonic() + self.timeout, self._where.secrets / place
        while place in (found := await keepers(self.bus.servers, secrets)) or not found:
            if monotonic() > deadline:
                cure = (
                    "see the leading decider's log for the cause; correct that, and run this again"
                )
                problem = "is still a member of the JetStream cluster"
                raise HoldfastError(problem, place=place, cure=cure)
        await self.settled()

    async def empty(self, node: str, only: Collection[str] | None = None) -> None:
        """Move its groups away, or `only` these, in order."""
        status = await self.status()
        groups = [name for name in owned(status, node) if only is None or name in only]
        for one in () if self.move_anyway else status.groups:
            if one.group in groups and one.blocked:
                force = f"holdfast switchover {one.group} --force"
                cure = f"correct that or run `{force}`, and run this command again"
                raise HoldfastError(
                    f"cannot leave {node}: {one.blocked}", place=one.group, cure=cure
                )
        for group in groups:
            there = groups_on(await self.status(), node)
            if (found := next((one for one in there if one.group == group), None)) is None:
                continue  # it followed another one
            report(f"{node}: moving {group} away")
            request = order("switchover", group, None, self._reason)
            request = replace(request, anyway=self.move_anyway or UNSET, seen=seen(found))
            outcome = await request_and_wait(
                self.bus, request, self.timeout, quiet=False, itself=False
            )
            if not outcome.done:
                what = "did not move" if outcome.owner in (None, node) else "moved, but"
                raise HoldfastError(f"{what}: {outcome.reason}", place=group, cure=AGAIN)
            if outcome.pause is not None:
                report(f"{group} runs on {outcome.owner}: {outcome.reason}")

    @asynccontextmanager
    async def maintenance(
        self, node: str | None, seconds: float = MAINTENANCE
    ) -> AsyncIterator[None]:
        """For the length of a block. After a failure it is ended only if the cluster is healthy."""
        command = f"holdfast maintenance off {f'--node {node}' if node else '--network'}"
        left = f"a maintenance lasts up to {seconds / 60:.0f} min more; `{command}` ends it"
        try:
            await self.begin_maintenance(node, seconds)
            yield
        except BaseException as error:
            # A restart goes on at its place when the command is interrupted, and needs the cover.
            failed = isinstance(error, HoldfastError)
            if failed or not self._restarting:
                with suppress(HoldfastError, TimeoutError):
                    async with asyncio.timeout(None if failed else RELEASE_WITHIN):
                        await self.settled()
                        await self.release(node)
                    left = ""
            if left:
                report(left, style="yellow")
            raise
        await self.release(node)

    async def begin_maintenance(self, node: str | None, seconds: float) -> None:
        """The node is not fenced and gets no group. None: all leases last, renewed or not."""
        on = replace(self._off(node), action="on", seconds=seconds, reason=self._reason)
        await self._store(replace(on, network=node is None))

    async def release(self, node: str | None) -> None:
        """End that, unless it is over."""
        off, marks = self._off(node), (await self.status()).marks
        if ("maintenance", off.scope, off.name) in [(m.kind, m.scope, m.name) for m in marks]:
            await self._store(off)

    def _off(self, node: str | None) -> MaintenanceRequest:
        scope, name = (Scope.NODE, node) if node else (Scope.CLUSTER, self._cluster.name)
        return MaintenanceRequest(action="off", scope=scope, name=name, operator=getpass.getuser())

    async def _store(self, request: MaintenanceRequest) -> None:
        outcome = await store_override(self.bus, request)
        if not outcome["done"]:
            place = f"maintenance of {request.name}"
            raise HoldfastError(outcome["reason"], place=place, cure=AGAIN)

    async def store_configuration(self, text: str, base: int, *, edited: bool = False) -> int:
        """If the places' files override an applied configuration, make `text` the next one.

        `edited`: also if it differs from the one in use. `base` is the number of the last
        configuration that `text` takes into account; returns that number as it is afterwards.
        """
        now = await self.verifier().examine()
        overridden = now.latest and not now.number
        if not (overridden or (edited and (now.doubt or not same(now.cluster(), parsed(text))))):
            return base
        require_unchanged(now.latest, base)
        new = New(name=self._reason, text=as_bytes(text), cluster=parsed(text), in_file=True)
        if not await send(self.bus, self._where, new, now, self._reason, plain()):
            raise HoldfastError("is not stored", place="the new cluster file", cure=AGAIN)
        return recall(self._where.secrets).number


def require_unchanged(number: int, base: int) -> None:
    """Refuses to go on with a file that rests on configuration `base`, if there is a later one."""
    if number > base:
        cure = f"see `holdfast config show {number}`, and run this command again"
        raise HoldfastError("was changed meanwhile", place="the configuration", cure=cure)
