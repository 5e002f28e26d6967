"""What a node lacks for a domain's definition: to boot the guest, or to migrate it live.

A definition may come from another host, unsigned. So nothing that it names is executed or opened.
The daemon's errors are in the host's language. Only virsh's own sentences are always in English.
"""

import asyncio
import contextlib
import os
import shlex
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain
from pathlib import Path
from xml.etree.ElementTree import Element

from holdfast.kinds.base import ActionFailed
from holdfast.kinds.vm import definition as definitions
from holdfast.kinds.vm import hypervisor
from holdfast.kinds.vm.hypervisor import FIRMWARE_CURE
from holdfast.kinds.vm.virsh import Domain, NoAnswer, failure, virsh
from holdfast.local import image, mounts
from holdfast.local.file_trees import is_below
from holdfast.wire.domains import LONGEST_DEFINITION, GuestFit, GuestNeeds

IN_CONTAINER = "recovery runs in a container, apart from libvirt: deploy this node with systemd"
MOST_SENTENCES = 12
SYS, MEMINFO = Path("/sys"), Path("/proc/meminfo")
_OF_CLUSTERS = ("gfs2", "ocfs2")
_BOUND_TO_HOST = {
    "hostdev": "a passed-through device",
    "interface[@type='hostdev']": "a passed-through network card",
    "tpm/backend[@type='passthrough']": "its host's TPM",
    "input[@type='evdev']": "an input device of its host",
    "filesystem": "a folder of its host",
    "disk/transient": "a transient disk",
}


@dataclass(frozen=True, slots=True)
class Brought:
    """The storage that comes with the guest, and which a standby therefore need not have."""

    paths: Sequence[str] = ()
    """Files and folders."""
    volumes: Collection[str] | None = None
    """The names of replicated volumes. None: any."""


async def lacking(definition: Element) -> str:
    """What makes a boot here fail for certain, whatever the group brings. Raises ActionFailed."""
    return next(iter(await _certain(definition)), "")


async def examine(definition: Element, brought: Brought, processor: str = "") -> GuestFit:
    """All that speaks against this node. `processor`: as in GuestNeeds. Raises ActionFailed."""
    lacks = await _certain(definition)
    not_live = await unmovable(definition, brought)
    if not lacks:  # else libvirt may be unable to compare processors
        own = definition.find("cpu[@mode='custom'][model]")
        if own is not None and own.get("check", "partial") == "partial":  # else libvirt starts it
            lacks += await hypervisor.processor_lacks(definition, definitions.compact(own))
        if processor and not lacks:
            not_live += await hypervisor.processor_lacks(definition, processor)
    lacks += await _secrets_lacked(definition)
    if "/" not in brought.paths:  # else a resource of the group may start the pool
        lacks += await _pool_volumes_lacked(definition)
    lacks += await _listed(chain(_files_lacked(definition, brought), _devices_lacked(definition)))
    doubts = await _listed(_memory_lacked(definition))
    return GuestFit(lacks=_bounded(lacks), doubts=doubts, not_live=_bounded(not_live))


async def unmovable(definition: Element, brought: Brought) -> list[str]:
    """The devices and disks that a live migration cannot take along."""
    return await _listed(chain(_bound_to_host(definition), _unshared_disks(definition, brought)))


async def needs(domain: Domain, *options: str) -> GuestNeeds:
    """Of a domain of this node; `options` are those of `virsh dumpxml`. Raises ActionFailed."""
    running = await definitions.read(domain)
    text = definitions.compact(await definitions.read(domain, *options) if options else running)
    if len(text) > LONGEST_DEFINITION:
        cure = "shorten its <metadata> with `virsh edit`"
        raise ActionFailed(f"the definition has more than {LONGEST_DEFINITION} characters: {cure}")
    return GuestNeeds(definition=text, processor=await hypervisor.processor_in_use(running))


async def unsendable(domain: Domain) -> str:
    """What of its present state keeps a guest of this node from migrating. Raises ActionFailed."""
    state, snapshots = await asyncio.gather(domain.state(), domain.do("snapshot-list", "--name"))
    if not state.running:
        return f"the guest is {state}: `virsh resume {domain.name}` lets a paused one go on"
    if snapshots.strip():
        cure = "remove them with `virsh snapshot-delete`"
        return f"libvirt does not migrate a domain that has snapshots: {cure}"
    return await hypervisor.corrupts_migration(domain)


async def identity(definition: Element) -> tuple[bool, str]:
    """Whether this node has the domain; and why it cannot, if another has its name or UUID."""
    name, uuid = definition.findtext("name", ""), definition.findtext("uuid", "")
    if name in map(str.strip, (await virsh("list", "--all", "--name")).splitlines()):
        if (own := (await Domain(name).do("domuuid")).strip()) == uuid:
            return True, ""
        return False, (
            f"this node's domain {name} has another UUID, {own}: rename it with `virsh domrename`, "
            f"or remove it with `virsh undefine --keep-nvram`; then run `holdfast protect {name}`"
        )
    if uuid in (await virsh("list", "--all", "--uuid")).split():
        cure = f"`virsh domname {uuid}` names it; remove it with `virsh undefine --keep-nvram`"
        return False, f"another domain of this node has the UUID of {name}: {cure}"
    return False, ""


def unprivileged() -> str:
    """Why this process may not control domains; "" if it may."""
    return "only root may control libvirt's domains: run recovery as root" if os.geteuid() else ""


def in_container() -> bool:
    """Whether this process cannot see libvirt's files and processes."""
    return bool(image.host_root()) or image.HOST_PROGRAMS.is_dir()


async def _certain(definition: Element) -> list[str]:
    found = await _listed(_not_on_host(definition))
    found = found or await hypervisor.qemu_lacks(definition)
    if wanted := definitions.values(definition, "interface/source", "network"):
        active = {line.strip() for line in (await virsh("net-list", "--name")).splitlines()}
        found += [
            f"libvirt's network {network} is not active: `virsh net-start {network}`"
            for network in wanted
            if network not in active
        ]
    return found + await _filters_lacked(definition)


async def _filters_lacked(definition: Element) -> list[str]:
    """libvirt looks a network filter up only at the start, with those that it refers to."""
    wanted = set(definitions.values(definition, "interface/filterref", "filter"))
    found, seen = [], set[str]()
    while left := wanted - seen:
        seen.add(name := min(left))
        try:
            rules = definitions.parse(await virsh("nwfilter-dumpxml", f"--nwfilter={name}"))
        except NoAnswer:
            raise
        except ActionFailed:
            cure = "copy it there with `virsh nwfilter-dumpxml` and `virsh nwfilter-define`"
            found.append(f"this node lacks libvirt's network filter {name}: {cure}")
        else:
            wanted |= {one.get("filter", "") for one in rules.iterfind("filterref")}
    return found


def _not_on_host(definition: Element) -> Iterator[str]:
    if definition.get("type") == "kvm" and not Path("/dev/kvm").exists():
        yield "this node has no /dev/kvm: enable virtualisation in its firmware"
    emulator = definition.findtext("devices/emulator")
    if emulator and not os.access(emulator, os.X_OK):
        yield f"{emulator} is not installed on this node"
    for bridge in _links_lacked(definition, "bridge", "bridge"):
        yield f"this node has no bridge {bridge}: add it to the host's network configuration"


def _links_lacked(definition: Element, kind: str, attribute: str) -> Iterator[str]:
    """A running guest also shows what a network of libvirt has chosen, which is for one host."""
    for source in definition.iterfind(f"devices/interface[@type='{kind}']/source[@{attribute}]"):
        link = source.attrib[attribute]
        if not source.get("network") and not os.path.exists(SYS / "class/net" / link):
            yield link


async def _pool_volumes_lacked(definition: Element) -> list[str]:
    """libvirt knows an image that another host has put on a share only after a refresh."""
    found = []
    for source in definition.iterfind("devices/disk/source[@pool][@volume]"):
        pool, volume = source.attrib["pool"], source.attrib["volume"]
        needed = source.get("startupPolicy") != "optional"
        if needed and await failure("vol-path", f"--pool={pool}", f"--vol={volume}"):
            cure = f"define and start that pool, or run `virsh pool-refresh {shlex.quote(pool)}`"
            found.append(f"this node lacks the volume {volume} of libvirt's pool {pool}: {cure}")
    return found


async def _secrets_lacked(definition: Element) -> list[str]:
    wanted = definitions.values(definition, "tpm/backend/encryption", "secret")
    wanted += definitions.values(definition, "disk//secret", "uuid")
    listed = await virsh("secret-list") if wanted else ""
    cure = "add it with `virsh secret-define` and `virsh secret-set-value`"
    return [
        f"this node lacks libvirt's secret {one}: {cure}" for one in wanted if one not in listed
    ]


def _bound_to_host(definition: Element) -> Iterator[str]:
    for path, what in _BOUND_TO_HOST.items():
        if definition.find(f"devices/{path}") is not None:
            yield f"the guest has {what}, which cannot migrate: remove it from the domain"


async def _listed(findings: Iterator[str]) -> list[str]:
    """In a thread, since a path may lead to a file server that hangs."""
    return await asyncio.to_thread(lambda: list(findings))


def _files_lacked(definition: Element, brought: Brought) -> Iterator[str]:
    name = shlex.quote(definition.findtext("name", ""))
    copy = "copy it there, or to a share that every node mounts"
    named = [(definition.findtext(f"os/{tag}"), tag, copy) for tag in ("kernel", "initrd", "dtb")]
    named.append((definition.findtext("os/loader"), "firmware", FIRMWARE_CURE))
    templates = (one.get("template") for one in definition.iterfind("os/nvram"))
    named += [(path, "template for UEFI variables", FIRMWARE_CURE) for path in templates]
    for disk in definition.iterfind("devices/disk[source]"):
        if disk.find("source[@startupPolicy='optional']") is None:
            if disk.get("device") in ("cdrom", "floppy"):
                eject = f"virsh change-media {name} {_target(disk)} --eject"
                cure = f"copy it there, or run `{eject} --live --config` on the guest's node"
                named.append((_path(disk), "inserted medium", cure))
            else:
                named.append((_path(disk), f"disk {_target(disk)},", "put it on a volume or share"))
    for path, what, cure in named:
        if path and not is_below(path, brought.paths) and not os.path.exists(path):
            yield f"this node lacks the {what} {path}: {cure}"


def _devices_lacked(definition: Element) -> Iterator[str]:
    cure = "remove it from the domain, or leave this node out of the group"
    for path in "hostdev[@type='pci']", "interface[@type='hostdev']":
        for one in definition.iterfind(f"devices/{path}/source/address[@slot]"):
            with contextlib.suppress(ValueError):
                numbers = (
                    int(one.get(key, "0"), 0) for key in ("domain", "bus", "slot", "function")
                )
                address = "{:04x}:{:02x}:{:02x}.{:x}".format(*numbers)
                if not (SYS / "bus/pci/devices" / address).exists():
                    yield f"this node lacks the passed-through PCI device {address}: {cure}"
    for card in _links_lacked(definition, "direct", "dev"):
        same = "give it that name on every node, or put the guest on a bridge"
        yield f"this node has no network card {card} for the guest's macvtap: {same}"
    for source in definition.iterfind("devices/hostdev[@type='usb']/source[vendor][product]"):
        wanted = ":".join(
            one.get("id", "")[2:] for one in source if one.tag in ("vendor", "product")
        )
        if source.get("startupPolicy") != "optional" and wanted not in _usb_devices():
            yield f"this node lacks the passed-through USB device {wanted}: {cure}"


def _usb_devices() -> Iterator[str]:
    for device in (SYS / "bus/usb/devices").glob("*"):
        with contextlib.suppress(OSError):  # an interface, or unplugged meanwhile
            yield ":".join((device / one).read_text().strip() for one in ("idVendor", "idProduct"))


def _memory_lacked(definition: Element) -> Iterator[str]:
    """libvirt prints sizes in KiB."""
    size = definition.findtext("currentMemory") or definition.findtext("memory") or ""
    if definition.find("memoryBacking/hugepages") is None:
        what = "memory"
        free = int(MEMINFO.read_text().partition("MemAvailable:")[2].split()[0])
    else:
        what, pools = "huge pages", (SYS / "kernel/mm/hugepages").glob("hugepages-*kB")
        free = sum(
            int(one.name[10:-2]) * int((one / "free_hugepages").read_text()) for one in pools
        )
    if size.isdecimal() and len(size) < 20 and int(size) > free:
        yield (
            f"the guest has {int(size) >> 10} MiB, and this node has {free >> 10} MiB of {what} "
            "available: free some, or move other groups away"
        )


def _unshared_disks(definition: Element, brought: Brought) -> Iterator[str]:
    name, table = definition.findtext("name"), mounts.read()
    for disk in definition.iterfind("devices/disk[source]"):
        source, path, label = disk.find("source"), _path(disk), f"the guest's disk {_target(disk)}"
        assert source is not None
        if disk.find("readonly") is not None or is_below(path or "-", brought.paths):
            continue
        if disk.get("type") == "network":  # which every node reaches, unless by a socket
            local, volume = source.find("host[@transport='unix']"), source.get("name")
            known = not volume or brought.volumes is None or volume in brought.volumes
            if local is not None and not known:
                yield f"{label} names no volume of the group: correct its `name` with `virsh edit`"
        elif disk.get("type") == "file" and not path:
            continue  # an empty drive
        elif disk.get("type") != "file" or not _on_share(path, table):
            cure = f"copy it onto a volume with `holdfast protect {name} --move-data`"
            yield f"{label} is neither a volume of the group nor a file on a share: {cure}"
        elif all(disk.find(f"driver[@cache='{one}']") is None for one in ("none", "directsync")):
            cure = 'give its <driver> cache="none", and restart the guest'
            yield f"{label} is on a share, and each host would cache it: {cure}"


def _on_share(path: str, table: list[mounts.Mount]) -> bool:
    mount = mounts.holding(table, os.path.realpath(path))
    return mount is not None and (
        mounts.is_shared_storage(mount.type) or mount.type in _OF_CLUSTERS
    )


def _path(disk: Element) -> str:
    return next((one.get("file") or one.get("dev") or "" for one in disk.iterfind("source")), "")


def _target(disk: Element) -> str:
    return next((one.get("dev", "") for one in disk.iterfind("target")), "")


def _bounded(sentences: list[str]) -> list[str]:
    return list(dict.fromkeys(sentences))[:MOST_SENTENCES]
