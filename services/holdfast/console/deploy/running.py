"""Operations on the running cluster during a rollout: waiting for health, maintenance, moves."""

import getpass
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path

from holdfast.bus.bus import Bus
from holdfast.bus.members import keepers
from holdfast.client.connection import Target
from holdfast.client.groups import request_and_wait
from holdfast.client.leader import ASK_TIMEOUT, hand_over, status_where, store_override
from holdfast.client.terminal import Console
from holdfast.clock import monotonic
from holdfast.config import ClusterFile
from holdfast.console.config.sending import send
from holdfast.console.config.validation import New
from holdfast.console.config.verified import Verifier
from holdfast.console.deploy.bundle import parsed
from holdfast.console.deploy.machine import as_bytes
from holdfast.console.deploy.preflight import disturbed, health_problems, owned
from holdfast.errors import HoldfastError
from holdfast.events.policies import Scope
from holdfast.structs import replace
from holdfast.timing import PROFILES
from holdfast.wire import GroupRequest, MaintenanceRequest, StatusReply

MAINTENANCE = 900.0
"""Seconds: enough for a restart that times out, and for the way back."""
AGAIN = "see `holdfast status`, correct that, and run this command again"
_console = Console(highlight=False, soft_wrap=True, markup=False)
report = _console.print


class Running:
    """`timeout` is in seconds, for each wait. Every method raises HoldfastError."""

    def __init__(self, bus: Bus, where: Target, reason: str, timeout: float) -> None:
        self.bus, self._where, self._reason, self.timeout = bus, where, reason, timeout
        self._cluster = where.cluster.cluster
        self.absent: set[str] = set()
        """Places that are not waited for."""
        self.ignored: set[str] = set()
        """Entities and probes that are not waited for until the last place has restarted."""

    async def status(self) -> StatusReply:
        """What the leader sees."""
        status = await status_where(self.bus, lambda _: True, self.timeout)
        if status is None:
            raise HoldfastError("no decider answers", place=self._cluster.name, cure=AGAIN)
        return status

    def verifier(self) -> Verifier:
        """For the configurations that deciders send."""
        return Verifier(self.bus, self._where)

    async def settled(self) -> StatusReply:
        """Wait until nothing has been wrong for a whole lease.

        A single good status may rest on a lease or a vote from before the last restart.
        """
        steady = PROFILES[self._cluster.profile].ttl
        since = answered = monotonic()
        wrong = ["no decider answers"]

        def well(status: StatusReply) -> bool:
            nonlocal since, answered, wrong
            now, found = monotonic(), health_problems(status, self.absent, self.ignored)
            if found or now - answered > ASK_TIMEOUT:
                since, wrong = now, found or wrong
            answered = now
            return now - since >= steady

        status = await status_where(self.bus, well, self.timeout + steady)
        if status is None:
            problem = f"is not healthy: {'; '.join(wrong)}"
            raise HoldfastError(problem, place=self._cluster.name, cure=AGAIN)
        return status

    async def restart_place(
        self,
        place: str,
        file: ClusterFile,
        services: list[str],
        restart: Callable[[list[str]], Awaitable[None]],
        *,
        move: bool,
    ) -> None:
        """Have `restart` restart a place's services, so that no lease is lost meanwhile."""
        await self.move_leader_off(place, file)
        if place not in file.nodes:
            await restart(services)
        elif move or not owned(await self.status(), place):
            async with self.maintenance(place):
                await self.empty(place)
                await restart(services)
        else:
            # A voter that restarts during announced work cannot be released from its promises,
            # which would delay a failover afterwards. So the announcement is for recovery alone.
            await restart([one for one in services if one != "recovery"])
            if "recovery" in services:
                async with self.maintenance(None):
                    await restart(["recovery"])

    async def move_leader_off(self, place: str, file: ClusterFile) -> None:
        """If this place leads, let another one."""
        if (await self.status()).leader == place:
            successor = [one for one in file.cluster.voters if one != place][-1]
            await hand_over(self.bus, successor)
            report(f"{successor} leads")
            await self.settled()

    async def undisturbed(self, before: StatusReply, place: str) -> None:
        """After a restart at a place: wait for a healthy cluster in which no group has moved."""
        if groups := disturbed(before, await self.settled()):
            cure = "see `holdfast incidents` for the cause, and run this command again to resume"
            problem = f"moved or restarted while {place} was restarted"
            raise HoldfastError(problem, place=", ".join(groups), cure=cure)

    async def streams_left(self, place: str, secrets: Path) -> None:
        """Wait until the leader has moved the records of a former voter to the others."""
        report(f"{place}: handing its records over")
        deadline = monotonic() + self.timeout
        while place in (found := await keepers(self.bus.servers, secrets)) or not found:
            if monotonic() > deadline:
                cure = (
                    "see the leading decider's log for the cause; correct that, and run this again"
                )
                problem = "is still a member of the JetStream cluster"
                raise HoldfastError(problem, place=place, cure=cure)
        await self.settled()

    async def empty(self, node: str) -> None:
        """Move its groups away, in order."""
        for group in owned(await self.status(), node):
            if group not in owned(await self.status(), node):
                continue  # it followed another one
            report(f"{node}: moving {group} away")
            request = GroupRequest(
                action="switchover", group=group, operator=getpass.getuser(), reason=self._reason
            )
            outcome = await request_and_wait(
                self.bus, request, self.timeout, quiet=True, itself=False
            )
            if not outcome.done:
                raise HoldfastError(f"did not move: {outcome.reason}", place=group, cure=AGAIN)

    @asynccontextmanager
    async def maintenance(self, node: str | None) -> AsyncIterator[None]:
        """For the length of a block. After a failure it is ended only if the cluster is healthy."""
        command = f"holdfast maintenance off {f'--node {node}' if node else '--network'}"
        left = f"a maintenance lasts up to {MAINTENANCE / 60:.0f} min more; `{command}` ends it"
        try:
            await self.begin_maintenance(node, MAINTENANCE)
            yield
        except HoldfastError:
            try:
                await self.settled()
                await self.release(node)
            except HoldfastError:
                report(left, style="yellow")
            raise
        except BaseException:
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

    async def store_configuration(self, text: str, *, edited: bool = False) -> None:
        """If the places' files override an applied configuration, make `text` the next one.

        `edited`: also if it differs from the one in use. Otherwise that is somebody's newer change.
        """
        now = await self.verifier().examine()
        if (edited and (now.doubt or now.cluster() != parsed(text))) or (
            now.latest and not now.number
        ):
            new = New(name=self._reason, text=as_bytes(text), cluster=parsed(text), in_file=True)
            if not await send(self.bus, self._where, new, now, self._reason, _console):
                raise HoldfastError("is not stored", place="the new cluster file", cure=AGAIN)
