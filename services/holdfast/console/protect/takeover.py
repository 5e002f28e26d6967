"""Taking a running service over, in three configurations. It is safe to end after any of them.

1. The group has one node, and the service has `managed = false`. All that can fail (the address,
   the check, the lease, the watchdog) is tried while no stop reaches the service.
2. The service becomes managed. Its node owns the group by then, so it runs on, under the lease.
3. The other nodes join, but only once that node has confirmed step 2: before, it would call the
   group stopped while the service runs, and another node could start a second one (I1).
"""

import asyncio
from ipaddress import ip_interface

from rich.console import Console

from holdfast.bus.bus import Bus
from holdfast.checks.names import endpoint
from holdfast.client import configurations
from holdfast.client.connection import Target
from holdfast.client.groups import stopped
from holdfast.client.leader import POLL, read_status
from holdfast.clock import monotonic
from holdfast.console.protect import processes
from holdfast.console.protect.changing import AGAIN, GroupChange
from holdfast.console.protect.draft import Draft, appended, as_new
from holdfast.errors import HoldfastError
from holdfast.kinds.adoptable import unmanaged
from holdfast.wire import GroupStatus

UNDO_WITHIN = 30.0
LISTENS_WITHIN = 15.0


class Unreached(HoldfastError):
    """The service has not begun to listen at the group's address. All is undone."""


class Takeover(GroupChange):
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
        details: Console,
    ) -> None:
        super().__init__(
            bus,
            where,
            console,
            group=draft.group,
            now=now,
            command="protect",
            reason=reason,
            details=details,
        )
        self.draft, self._base = draft, base
        self._begun = now.cluster().groups.get(draft.group)
        self._undone = now.text if draft.volumes else base
        """A guest's volumes are not used again, so they leave with its group."""

    async def run(self, timeout: float) -> None:
        """`timeout` is for each step. Raises HoldfastError."""
        await self.watch(timeout)
        try:
            await self.manage(2, timeout)
            await self.spread(3)
        except HoldfastError, asyncio.CancelledError:
            self.console.print(
                f"{self.draft.group} may not be able to move yet; to finish, {AGAIN}"
            )
            raise

    async def watch(self, timeout: float) -> None:
        """Start the group around the service, unless that is managed already."""
        if self._begun is None or any(map(unmanaged, self._begun.resources.values())):
            await self.require_watchdog()
            try:
                watched = self.draft.section(alone=True, managed=False)
                await self.step(1, f"start the group around it on {self.draft.nodes[0]}", watched)
                await self.start(timeout)
                await self._try_address()
            except HoldfastError, asyncio.CancelledError:
                await self.undo()
                raise

    async def require_watchdog(self) -> None:
        """Refuse at once if the node would refuse every start. Raises HoldfastError."""
        for node in (await read_status(self.bus)).nodes:
            if node.node == self.draft.nodes[0] and node.watchdog and node.watchdog.problem:
                problem = f"its watchdog cannot be armed: {node.watchdog.problem}"
                raise HoldfastError(problem, place=node.node, cure=f"correct that, and {AGAIN}")

    async def manage(self, number: int, timeout: float) -> None:
        """Let its node manage the service, as step `number`."""
        home = self.draft.nodes[0]
        await self.step(number, f"manage it on {home}", self.draft.section(alone=True))
        if not await self.until(lambda one: _active(one) and not one.unmanaged, timeout):
            raise self.failed(f"{home} has not confirmed that it manages the service")

    async def spread(self, number: int) -> None:
        """Add the other nodes, as step `number`."""
        await self.step(
            number, f"let it run on {', '.join(self.draft.nodes)}", self.draft.section()
        )

    def announce(self, number: int, what: str) -> str:
        """Print the heading of a step, and return the step's name."""
        name = f"step {number} of {self.draft.steps}"
        self.console.print(f"{name}: {what}", style="bold")
        return name

    async def step(self, number: int, what: str, section: str) -> None:
        """Announce a step, and apply the configuration with this section for the group."""
        name = self.announce(number, what)
        await self.apply(appended(self._base, section), name)

    async def start(self, timeout: float) -> None:
        """Start the group unless it runs. Raises HoldfastError."""
        problem = await self.order("start", _active, timeout)
        if problem is None:
            return
        if checks := self.draft.checks.get(self.draft.found.title):
            problem += "; does it answer at {} port {}?".format(*endpoint(checks[0]) or ())
        raise self.failed(f"it has not started within {timeout:g} s: {problem}")

    async def _try_address(self) -> None:
        """A service that binds each address by itself may notice a new one. Raises Unreached."""
        found, deadline = self.draft.found, monotonic() + LISTENS_WITHIN
        ip = self.draft.address and str(ip_interface(self.draft.address.address).ip)
        ports = found.listeners
        while ip and found.listeners and not any(one.serves(ip) for one in ports):
            if monotonic() > deadline:
                raise Unreached(
                    f"it has not begun to listen at {ip} within {LISTENS_WITHIN:.0f} s",
                    place=found.title,
                    cure="let it listen on 0.0.0.0 on every node, or leave --address out",
                )
            await asyncio.sleep(POLL)
            ports = await asyncio.to_thread(processes.listeners, found.pids)

    async def undo(self) -> None:
        """Stop and remove the group, which does not manage the service yet."""
        group = self.draft.group
        self.console.print(f"undoing it; {self.draft.found.title} is not touched", style="bold")
        try:
            # By another operator's file it may be managed, and a stop would end it.
            if group not in (await self.in_use()).cluster().groups:
                return
            await self.order("stop", stopped, UNDO_WITHIN)
            await self.apply(as_new(self._undone), "undone")
        except HoldfastError as error:
            self.console.print(f"{group} may still be in the cluster file: {error.problem}")


def _active(group: GroupStatus) -> bool:
    return group.runs
