"""Examines this node for a guest: one that is proposed, may migrate, or runs here."""

import asyncio
import contextlib
import logging

from holdfast.config.model import VolumeResource
from holdfast.kinds.adoptable import OF_A_GUEST
from holdfast.kinds.base import ActionFailed, Data, Unable
from holdfast.kinds.vm import (
    apparmor,
    definition,
    firmware_files,
    firmware_state,
    qemu,
    requirements,
)
from holdfast.kinds.vm.requirements import Brought
from holdfast.kinds.vm.section import VmResource
from holdfast.kinds.vm.virsh import Domain, NotRunning, virsh
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.shell.readiness import local_data
from holdfast.structs import replace
from holdfast.wire.domains import GuestFit, GuestNeeds
from holdfast.wire.surveys import Proposal

NEEDS_WITHIN = 20.0
"""Seconds. The leader may stop waiting earlier, but libvirt's answers are then remembered."""
_log = logging.getLogger("holdfast.recovery")


async def unfit() -> str:
    """Why this node can run no guest at all. Raises ActionFailed if libvirt does not answer."""
    if requirements.in_container():
        return requirements.IN_CONTAINER
    if why := requirements.unprivileged():
        return why
    await virsh("uri")
    return ""


async def survey(domain: str, needs: GuestNeeds, proposal: Proposal) -> GuestFit:
    """For a domain that the node need not have yet. Raises ActionFailed."""
    wanted = definition.parse(needs.definition)
    fit = await requirements.examine(wanted, Brought(proposal.moving or ()), needs.processor)
    defined, conflict = await requirements.identity(wanted)
    onto_volumes = proposal.copy and proposal.moving
    blocked = await apparmor.blocked(wanted.findtext("uuid", "")) if onto_volumes else ""
    lacks = [one for one in (conflict, blocked) if one]
    fit = replace(fit, lacks=[*lacks, *fit.lacks], defined=defined)
    if qemu.find(domain) is None:
        return fit
    why = await requirements.unsendable(Domain(domain))
    not_live = [*fit.not_live, *filter(None, [why])]
    return replace(fit, doubts=[], not_live=not_live, state_saved=firmware_state.saved(domain))


class LiveMoves:
    """This node's part in the preflight of a group whose guest migrates live."""

    def __init__(self, plan: GroupPlan) -> None:
        guest = plan.resources[plan.live_guest] if plan.live_guest else None
        before = (plan.resources[name] for name in plan.receiving)
        self._domain = Domain(guest.domain) if isinstance(guest, VmResource) else None
        self._volumes = {one.volume for one in before if isinstance(one, VolumeResource)}
        self._processor = ""
        """The last one that an owner named: libvirt itself may not check that."""

    async def needs(self) -> GuestNeeds | None:
        """Of the guest that runs here; None if they are not known."""
        with contextlib.suppress(ActionFailed, TimeoutError):
            async with asyncio.timeout(NEEDS_WITHIN):
                if self._domain is not None:
                    return await requirements.needs(self._domain)
        return None

    async def not_live(self, needs: GuestNeeds | None, *, owner: bool, within: float) -> str:
        """Why the guest could not migrate from or to here. In doubt a migration is tried, since
        the guest runs on if that fails."""
        if (domain := self._domain) is None:
            return ""
        if requirements.in_container():
            return requirements.IN_CONTAINER
        brought = Brought(volumes=self._volumes)
        try:
            async with asyncio.timeout(within):
                asked = _of_source(domain, brought) if owner else self._of_target(domain, needs)
                return "; ".join(filter(None, await asked))
        except (Unable, NotRunning) as error:
            return str(error)
        except Exception as error:  # a question must not end the service that holds the lease
            _log.warning("whether %s can migrate is not known: %r", domain.name, error)
            return ""

    async def _of_target(self, domain: Domain, needs: GuestNeeds | None) -> list[str]:
        self._processor = needs.processor if needs else self._processor
        wanted = definition.parse(needs.definition) if needs else await definition.read(domain)
        fit, (_, conflict) = await asyncio.gather(
            requirements.examine(wanted, Brought(), self._processor), requirements.identity(wanted)
        )
        arrives = qemu.find(domain.name) is not None
        return [conflict, *fit.lacks, *([] if arrives else fit.doubts), *fit.not_live]


class StayingState:
    """Finds the firmware state of a group's running guests that would stay on this node."""

    def __init__(self, plan: GroupPlan) -> None:
        self._moving = plan.moving or ()
        self._guests = {
            name: config
            for name in (plan.startable if plan.moving is not None else ())
            if isinstance(config := plan.resources[name], VmResource)
        }
        self._local: dict[str, tuple[object, str]] = {}
        """By resource: a QEMU, and what it has. That does not change while it runs."""

    async def find(self) -> dict[str, str]:
        """By resource, the finding with its cure."""
        found = {}
        for name, config in self._guests.items():
            if config.state_volume:
                if why := firmware_state.trouble(config.domain):
                    found[name] = f"{OF_A_GUEST}changes of its firmware state: {why}"[:500]
            elif what := await self._uncarried(name, Domain(config.domain)):
                found[name] = f"{OF_A_GUEST}its {what}: give it a `state_volume`"
        return found

    async def _uncarried(self, name: str, domain: Domain) -> str:
        known, what = self._local.get(name, (None, ""))
        with contextlib.suppress(ActionFailed, OSError):  # also a time-out
            if (running := qemu.find(domain.name)) is not None and running.process != known:
                async with asyncio.timeout(local_data.WITHIN):
                    paths = firmware_files.paths(await definition.read(domain)).items()
                    data = [Data(str(path), firmware_files.NAMES[part]) for part, path in paths]
                    names = await asyncio.to_thread(local_data.on_this_node, data, self._moving)
                self._local[name] = running.process, (what := " and ".join(names))
        return what


async def _of_source(domain: Domain, brought: Brought) -> list[str]:
    running, why = await asyncio.gather(definition.read(domain), requirements.unsendable(domain))
    return [why, *await requirements.unmovable(running, brought)]
