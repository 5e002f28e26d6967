"""What `holdfast unprotect` reads and restores on the host that keeps the service."""

import asyncio
import contextlib
from collections.abc import Iterator

import msgspec

from holdfast.console.protect import folders
from holdfast.console.protect.changing import AGAIN
from holdfast.console.protect.mover import run_of
from holdfast.console.unprotect.plan import Local, Parts, Service
from holdfast.errors import HoldfastError
from holdfast.kinds.base import ActionFailed
from holdfast.kinds.container import policies
from holdfast.kinds.container.engine import find
from holdfast.kinds.container.members import Members
from holdfast.kinds.container.readiness import bring_up
from holdfast.kinds.container.section import ContainerResource
from holdfast.kinds.folders import task as notes
from holdfast.kinds.folders.task import Returnable, Started
from holdfast.kinds.systemd import release
from holdfast.kinds.systemd.manager import manager
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.kinds.vm.guard import Guard
from holdfast.kinds.vm.section import VmResource
from holdfast.kinds.vm.virsh import Domain


async def inspect(parts: Parts) -> Local:
    """Changes nothing. Raises HoldfastError."""
    measured, prospect, earlier, not_at_boot = None, None, dict[str, str](), []
    if parts.folders is not None:
        started = notes.read(task := parts.folders.task(), Started)
        if started is not None and started.mounted:
            measured = msgspec.json.decode(await folders.run(task, "measure-back"), type=Returnable)
        elif started is None:
            prospect = msgspec.json.decode(await folders.run(task, "prospect"), type=Returnable)
    for name, service in parts.services.items():
        with _about(name):
            if isinstance(service, ContainerResource):
                containers = await Members(service).services(find(service.engine))
                found = await asyncio.to_thread(policies.earlier, containers)
                earlier |= {called: str(policy) for called, policy in found.items()}
            elif isinstance(service, SystemdResource) and not await release.starts_at_boot(
                service.name
            ):
                not_at_boot.append(service.name)
    return Local(measured=measured, prospect=prospect, policies=earlier, not_at_boot=not_at_boot)


async def restore(parts: Parts) -> None:
    """Undo what Holdfast has set for the services, and start what is down. Raises HoldfastError."""
    for name, service in parts.services.items():
        with _about(name):
            if isinstance(service, ContainerResource):
                await _restore_policies(service)
            elif isinstance(service, VmResource):
                Guard(service.domain).remove()
            else:
                await release.to_keeper(service.name)
    for name, service in parts.services.items():
        if not await run_of(service):  # as after a loss of power before this step
            with _about(name):
                async with asyncio.timeout(service.start_timeout):
                    await _start(service)


async def _restore_policies(service: ContainerResource) -> None:
    engine = find(service.engine)
    containers = await Members(service).services(engine)
    earlier = await asyncio.to_thread(policies.earlier, containers)
    for one in containers:
        if (policy := earlier[one.called]) != policies.present(one):
            await engine.set_restart_policy(one.id, policy.name, policy.retries)
        # Else the old log would overrule an operator who sets `no` later.
        policies.note(one, policies.Policy(container=one.id, name="no"))


async def _start(service: Service) -> None:
    if isinstance(service, VmResource):
        await Domain(service.domain).do("start", "--force-boot", within=None)
        return
    if isinstance(service, ContainerResource):
        engine = find(service.engine)
        containers = await Members(service).services(engine)
        await bring_up(engine, containers, project=bool(service.compose))
        return
    async with manager() as systemd:
        if await systemd.start(service.name) != "done":
            raise ActionFailed(f"it does not start: see `journalctl --unit {service.name}`")


@contextlib.contextmanager
def _about(resource: str) -> Iterator[None]:
    try:
        yield
    except (ActionFailed, OSError) as error:
        problem = str(error) or "it has not started in time"
        raise HoldfastError(problem, place=resource, cure=f"correct that, and {AGAIN}") from error
