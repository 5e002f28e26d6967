"""Taking a running guest over. It is safe to end at any point: each step goes by what it finds.

1. The group starts on this node with its volumes. The guest is not managed: Holdfast does not stop
   it, and does not boot it after a loss of power, when a switch of a disk may be in doubt.
2. Its disks are copied. It switches to the volumes once all their copies are in sync.
3. It becomes managed, and recovery saves its UEFI variables and TPM state.
4. The other nodes get its definition, and only then join: none can boot an older one.
"""

import asyncio
import getpass
from collections.abc import Mapping

from holdfast.client import domains
from holdfast.client.leader import status_where
from holdfast.clock import monotonic
from holdfast.console.protect.changing import AGAIN, GroupChange
from holdfast.console.protect.data_move import CREATED_WITHIN, in_sync
from holdfast.console.protect.guest import proposal
from holdfast.console.protect.guest.disks import Destination
from holdfast.console.protect.guest.plan import STATE, Plan
from holdfast.console.protect.guest.switching import Switch, about
from holdfast.console.protect.takeover import Takeover
from holdfast.errors import HoldfastError
from holdfast.wire import StatusReply

ASK_AGAIN = 1.0


class GuestMove:
    """`timeout` is for each step. Raises HoldfastError."""

    def __init__(self, takeover: Takeover, plan: Plan, switch: Switch, timeout: float) -> None:
        self._takeover, self._plan, self._switch, self._timeout = takeover, plan, switch, timeout
        self._draft, self._home = plan.draft, plan.draft.nodes[0]

    async def run(self) -> None:
        """All steps that are left."""
        takeover, plan = self._takeover, self._plan
        if plan.stage == "new":
            await takeover.watch(self._timeout + CREATED_WITHIN)
        try:
            with about(plan.guest.name):
                await self._switch.settle()
                if plan.stage == "begun":
                    await self._resume()
                if self._draft.volumes:
                    takeover.announce(2, "fill the volumes while the guest runs")
                await self._move_disks(plan.destinations)
                await takeover.manage(self._draft.steps - 1, self._timeout)
                await self._save_state()
                await self._define()
            await takeover.spread(self._draft.steps)
        except HoldfastError, asyncio.CancelledError:
            takeover.console.print(f"{takeover.group} cannot move yet; to finish, {AGAIN}")
            raise

    async def redefine(self) -> None:
        """Give the other nodes the present definition of a protected guest."""
        with about(self._plan.guest.name):
            await self._switch.stop_autostart()
            await self._define()

    async def _resume(self) -> None:
        """Never undone: the stop of the group would take its disks from the guest."""
        takeover, draft = self._takeover, self._draft
        within = self._timeout + CREATED_WITHIN + self._plan.section.start_timeout
        if self._plan.guest.state.off:  # only recovery can start it after its volumes
            await takeover.step(1, f"start it on {self._home}", draft.section(alone=True))
        await takeover.start(within)
        if self._plan.destinations:
            watched = draft.section(alone=True, managed=False)
            await takeover.step(1, f"watch it on {self._home}", watched)
            if not await takeover.until(lambda one: one.runs and bool(one.unmanaged), within):
                raise takeover.failed(f"{self._home} has not confirmed that it only watches it")

    async def _move_disks(self, wanted: Mapping[str, Destination]) -> None:
        await self._switch.copy(wanted)
        await self._in_sync()
        await connected(self._takeover, [one.export for one in wanted.values()], self._timeout)
        await self._switch.stop_autostart()
        await self._switch.switch(wanted)
        if wanted:
            self._takeover.console.print(f"it has switched {', '.join(wanted)} to the volumes")

    async def _in_sync(self) -> None:
        for volume in self._draft.volumes.values():
            await in_sync(self._takeover.bus, volume, self._draft.nodes, self._timeout)

    async def _save_state(self) -> None:
        """A node that joined earlier could not boot the guest."""
        deadline = monotonic() + self._timeout
        while STATE in self._plan.volumes:
            answers = await proposal.survey(self._takeover.bus, self._plan, [self._home])
            if (fit := answers[self._home].guest) and fit.state_saved:
                break
            if monotonic() > deadline:
                raise self._takeover.failed("its UEFI variables and TPM state are not saved")
            await asyncio.sleep(ASK_AGAIN)
        await self._in_sync()

    async def _define(self) -> None:
        xml = await self._switch.domain.do("dumpxml", "--inactive", "--security-info")
        for node in self._draft.nodes[1:]:
            await domains.define(self._takeover.bus, node, xml, getpass.getuser())
            self._takeover.console.print(f"{node} has its definition")


async def connected(change: GroupChange, volumes: list[str], timeout: float) -> None:
    """QEMU notices a lost connection only at its next write, and would switch to it even so."""

    def served(status: StatusReply) -> bool:
        pulses = (one.pulse for one in status.volumes if one.heard)
        return {one.volume for one in pulses if one.clients}.issuperset(volumes)

    if not await status_where(change.bus, served, timeout):
        raise change.failed(f"QEMU is not connected to all of {', '.join(volumes)}")
