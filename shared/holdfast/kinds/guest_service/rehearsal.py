"""Rehearses a service in the clone of its guest, by its real start."""

import asyncio
import contextlib
from pathlib import Path

from holdfast.config.ordering import guest_of
from holdfast.kinds.base import ActionFailed, ResourceState, RunAction, Running
from holdfast.kinds.guest_service.agent import Agent
from holdfast.kinds.guest_service.kind import GuestServiceKind
from holdfast.kinds.guest_service.section import GuestServiceResource
from holdfast.kinds.rehearsing import Stage
from holdfast.kinds.vm import rehearsal as guests
from holdfast.kinds.vm.section import VmResource

JOURNAL_WITHIN = 5.0


async def refusal(config: GuestServiceResource) -> str:
    """The `vm` has the reasons."""
    return ""


async def start(config: GuestServiceResource, stage: Stage) -> Running:
    """Wait for the guest, start the service, and wait until its checks pass."""
    guest = guests.guest(_vm(stage), stage)
    kind = GuestServiceKind(config, guest.domain, stage.node, stage.check)
    timeout = config.start_timeout + guests.PATIENCE
    action = RunAction(0, "start", stage.group, stage.resource, 0, ResourceState(), timeout, "", "")
    await guest.during(kind.start(action), timeout)
    return guest.running()


async def explain(config: GuestServiceResource, stage: Stage) -> tuple[list[str], str]:
    """The guest's lines, and the unit's last one if the guest has a journal."""
    lines, cure = await guests.explain(_vm(stage), stage)
    agent = Agent(guests.guest(_vm(stage), stage).domain)
    with contextlib.suppress(ActionFailed, TimeoutError):
        async with asyncio.timeout(JOURNAL_WITHIN):
            if await agent.runs_programs():
                cure = f"see that {config.service} can start without the network; else {cure}"
                journal = await agent.run("journalctl", "-qn3", "-ocat", f"--unit={config.service}")
                lines += [journal.text] if journal and journal.ok and journal.text else []
    return lines, cure


def kill(id: str, notes: Path) -> None:
    """The service ends with its guest."""


async def remove(id: str, notes: Path) -> None:
    """The service has nothing outside its guest."""


def _vm(stage: Stage) -> VmResource:
    section = stage.resources.get(guest_of(stage.resources, stage.resource) or "")
    assert isinstance(section, VmResource)  # the cluster file is refused otherwise
    return section
