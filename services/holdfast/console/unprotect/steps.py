"""Returns a service to this host. It is safe to end at any point: each step goes by what it finds.

1. The group runs on this node, and its data is copied in passes. It is still protected.
2. The group has only this node. Recovery restarts folders and service, with the last pass between.
3. The service has `managed = false`, so that the stop of the group leaves it running.
4. The group is removed. Only now do the other nodes unblock the service: the entry in
   `[unprotected]` tells them to, and is removed when all have.

A guest is not restarted: QEMU copies its disks in step 1, and switches to the copies in step 3.
"""

import asyncio

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.client.groups import stopped, waiting
from holdfast.client.leader import status_where
from holdfast.clock import monotonic
from holdfast.console.protect import folders
from holdfast.console.protect.changing import AGAIN, GroupChange
from holdfast.console.protect.guest.switching import Switch, about
from holdfast.console.protect.mover import Mover
from holdfast.console.unprotect import host
from holdfast.console.unprotect.plan import Plan, Service
from holdfast.errors import HoldfastError
from holdfast.kinds.folders.section import FoldersResource
from holdfast.structs import replace
from holdfast.wire import GroupStatus, StatusReply
from holdfast.wire.surveys import Proposal, SurveyReply, SurveyRequest

SURVEY_WITHIN = 50.0
ASK_AGAIN = 0.5


async def unreleased(
    bus: Bus, service: Service, nodes: list[str]
) -> dict[str, dict[str, str] | None]:
    """By node, what it has yet to release, and why; None if it is silent."""
    request = SurveyRequest(proposal=Proposal(service=service), nodes=nodes)
    try:
        subject = subjects.admin("decider")
        reply = await bus.request(subject, request, SurveyReply, timeout=SURVEY_WITHIN)
    except BusError:
        return dict.fromkeys(nodes)
    return {node: one.unreleased for node, one in reply.nodes.items()}


class Steps:
    """`timeout` is for each step. `limit`: the seconds for which the service may be stopped.

    `switch` is for a guest.
    """

    def __init__(
        self,
        change: GroupChange,
        plan: Plan,
        *,
        timeout: float,
        limit: float,
        switch: Switch | None = None,
    ) -> None:
        self._disks, self._images = switch, plan.local.images.wanted if plan.local.images else {}
        self._change, self._plan, self._timeout, self._limit = change, plan, timeout, limit
        self._files, self._console = plan.files, change.console
        self._slowest = max(plan.parts.services.values(), key=lambda one: one.start_timeout)
        self._unmoved = plan.let_go and bool(plan.parts.folders and plan.parts.folders.moving_from)
        """`protect` was given up before it moved the data."""
        self._state = ""
        """What to tell the operator if the command ends now."""

    async def run(self) -> dict[str, str]:
        """By node that has not released it, why; "" if the node is down. Raises HoldfastError."""
        plan = self._plan
        try:
            if not plan.removed:
                if self._disks is not None:
                    await self._copy_disks(self._disks)
                if not plan.let_go:
                    await self._bring_home()
                await self._let_go()
            return await self._remove()
        except HoldfastError, asyncio.CancelledError:
            self._console.print(f"{self._state or 'it is not finished'}; to finish, {AGAIN}")
            raise

    def _announce(self, what: str) -> str:
        self._console.print(what, style="bold")
        return what

    async def _copy_disks(self, switch: Switch) -> None:
        plan, images = self._plan, self._plan.local.images
        with about(switch.domain.name):
            await switch.settle()
            if self._images and plan.let_go and images and images.off:
                # Only recovery can start it after its volumes.
                await self._change.apply(self._files.alone(), f"start it on {plan.node}")
            if self._images:
                await self._run_here()
                self._announce("copy its disks while the guest runs")
                self._state = "it still runs on its volumes, and cannot migrate during the copy"
            await switch.copy(self._images)

    async def _switch_disks(self, switch: Switch) -> None:
        with about(switch.domain.name):
            await switch.switch(self._images)

        # Whatever the plan has missed, no volume is taken from a client.
        def unused(status: StatusReply) -> bool:
            pulses = (one.pulse for one in status.volumes if one.heard)
            return not any(one.clients for one in pulses if one.volume in self._plan.parts.disks)

        if not await status_where(self._change.bus, unused, self._timeout):
            raise self._change.failed("a volume is still in use: see `holdfast volume status`")

    async def _bring_home(self) -> None:
        plan, section = self._plan, self._plan.parts.folders
        await self._run_here()
        mover = await self._copy(section) if section else None
        step = self._announce(f"keep it on {plan.node}")
        self._state = f"{plan.group} may have no other node now"
        await self._change.apply(self._files.alone(unmoved=self._unmoved), step)
        await self._run_here()  # it may have failed over before that
        if mover is not None:
            self._announce("stop it, copy the rest, and start it on the local disk")
            await self._switch(mover)

    async def _run_here(self) -> None:
        change, node = self._change, self._plan.node

        def here(group: GroupStatus) -> bool:
            return group.runs and group.owner == node

        group = await change.until(lambda one: not waiting(one), self._timeout)
        if group is not None and here(group):
            return
        away = group is not None and group.phase == "active" and group.owner != node
        self._announce(f"{'switch it over to' if away else 'start it on'} {node}")
        patience = self._timeout + self._slowest.start_timeout
        why = await change.order("switchover" if away else "start", here, patience, node)
        if why is not None:
            raise change.failed(f"it does not run on {node} after {patience:g} s: {why}")

    async def _copy(self, section: FoldersResource) -> Mover | None:
        """The passes while the service runs; None if the data is on the local disk already."""
        node, task = self._plan.node, section.task()
        side = await Mover(self._change, task, self._slowest, node, self._timeout).read_side()
        if side == "local":
            self._unmoved = bool(section.moving_from)
            return None
        self._announce("copy the data while the service runs")
        self._state = "it still runs on the volume; the local copy is unfinished"
        task = replace(task, moving_from="", move_id="")
        mover = Mover(self._change, task, self._slowest, node, self._timeout)
        expected = self._plan.downtime(await mover.copy("copy-back"))
        mover.check_downtime(expected, self._limit)
        return mover

    async def _switch(self, mover: Mover) -> None:
        alone = f"{self._plan.group} has no other node now"
        self._state = f"{alone}. Holdfast starts it on whichever side has all the data"
        try:
            await mover.switch("local", self._limit)
        finally:
            if mover.side == "volume":
                self._state = f"{alone}, and its data is on the volume (`holdfast config rollback`)"
            elif mover.side == "local":
                self._state = f"{alone}, and all its data is on the local disk"

    async def _let_go(self) -> None:
        change, plan = self._change, self._plan
        step = self._announce(f"give it back to {plan.node}")
        self._state = "Holdfast may no longer restart it"
        await change.apply(self._files.alone(managed=False, unmoved=self._unmoved), step)

        def confirmed(group: GroupStatus) -> bool:
            return group.owner is None or plan.parts.services.keys() <= set(group.unmanaged)

        if not await change.until(confirmed, self._timeout):
            raise change.failed(f"{plan.node} has not confirmed that it leaves the service alone")
        if self._disks is not None:
            await self._switch_disks(self._disks)
        await host.restore(plan.parts)
        if (why := await change.order("stop", stopped, self._timeout)) is not None:
            raise change.failed(f"its address and volume are not stopped: {why}")
        if plan.parts.folders is not None:
            await folders.run(plan.parts.folders.task(), "remove-store")

    async def _remove(self) -> dict[str, str]:
        step = self._announce("remove the group, and release the other nodes")
        self._state = "the service no longer depends on Holdfast"
        await self._change.apply(self._files.removed(self._plan.others), step)
        left = await self._released()
        await self._change.apply(self._files.removed(list(left) or None), "released")
        return left

    async def _released(self) -> dict[str, str]:
        bus, group = self._change.bus, self._plan.group
        left, deadline = dict.fromkeys(self._plan.others, ""), monotonic() + self._timeout
        while left and (status := await status_where(bus, lambda _: True, self._timeout)):
            alive = [one.node for one in status.nodes if one.state == "alive" and one.node in left]
            current = {n.node for n in status.nodes if n.configuration >= status.configuration}
            left = dict.fromkeys(left, "")
            for node, found in (await unreleased(bus, self._slowest, alive)).items():
                if found is None or node not in current:
                    left[node] = "it does not answer, or lacks the configuration"
                elif group in found:
                    left[node] = found[group]
                else:
                    del left[node]
            if not any(left.values()) or monotonic() >= deadline:
                break
            await asyncio.sleep(ASK_AGAIN)
        return left
