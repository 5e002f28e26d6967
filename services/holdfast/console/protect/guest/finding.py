"""Finds a guest in this host's libvirt, and reads what `holdfast protect` must know of it."""

import asyncio
import os

from holdfast.console.protect.draft import Found
from holdfast.console.protect.guest.disks import disks_of
from holdfast.console.protect.guest.plan import Guest
from holdfast.console.protect.guest.switching import Switch, host_path
from holdfast.errors import HoldfastError
from holdfast.kinds.vm import definition, qemu
from holdfast.kinds.vm.section import VmResource
from holdfast.kinds.vm.virsh import NotRunning, virsh
from holdfast.local.mounts import storage_of


async def find_guest(name: str) -> Found | None:
    """None if there is no such domain. Raises ActionFailed, and HoldfastError for a bad name."""
    try:
        names = await virsh("list", "--all", "--name") if os.geteuid() == 0 else ""
    except NotRunning:
        return None
    if name not in map(str.strip, names.splitlines()):
        return None
    service, process = VmResource(domain=name), qemu.find(name)
    for fault in service.faults():
        raise HoldfastError(fault.problem, place=f"guest {name}", cure=fault.cure)
    return Found(
        title=f"the guest {name}",
        name=name,
        service=service,
        running=[str(process.process.pid)] if process else [],
        listeners=[],
        written=[],
        read=[],
    )


async def inspect(switch: Switch, *, as_stored: bool) -> Guest:
    """`as_stored`: with the disks of its next start, unmeasured. Raises what `about` translates."""
    domain = switch.domain
    state, info = await domain.state(), _fields(await domain.do("dominfo"))
    running, stored = await definition.read(domain), await definition.read(domain, "--inactive")
    disks = disks_of(stored if as_stored else running)
    paths = {target: await host_path(one) for target, one in disks.items() if one.on_host}
    sizes = {
        target: int(_fields(await domain.do("domblkinfo", "--device", target))["Capacity"])
        for target in ([] if as_stored else paths)
    }
    layers = {target: [path, *disks[target].backing] for target, path in paths.items()}
    files = [path for one in layers.values() for path in one]
    return Guest(
        name=domain.name,
        state=state,
        persistent=info["Persistent"] == "yes",
        autostart=info["Autostart"] == "enable",
        definition=stored,
        disks=disks,
        sizes=sizes,
        layers=layers,
        storage=await asyncio.to_thread(storage_of, files),
        saved=[one for one in ("snapshot", "checkpoint") if await _listed(switch, one)],
        copying={target: one.destination.path for target, one in switch.marks().items()},
        selinux=info.get("Security model") == "selinux"
        and "(enforcing)" in info.get("Security label", ""),
        questions=await switch.questions(),
    )


async def _listed(switch: Switch, kind: str) -> bool:
    return bool((await switch.domain.do(f"{kind}-list", "--name")).strip())


def _fields(text: str) -> dict[str, str]:
    pairs = (line.partition(":") for line in text.splitlines())
    return {key: value.strip() for key, _, value in pairs}
