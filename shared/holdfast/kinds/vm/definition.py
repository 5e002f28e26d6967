"""Reads what a domain's XML requires of the node, and gives QEMU access to its volumes."""

import asyncio
import contextlib
import os
import shutil
import stat
from pathlib import Path
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from holdfast.kinds.base import ActionFailed
from holdfast.kinds.vm.virsh import Domain, virsh


async def read(domain: Domain, *options: str) -> Element:
    """Its XML: as it runs, or else as it would start."""
    return _parse(await domain.do("dumpxml", *options))


async def lacking(definition: Element) -> str:
    """What this node lacks for it. Not disks: other resources of the group may bring those."""
    if reason := await asyncio.to_thread(_not_on_host, definition):
        return reason
    if wanted := _values(definition, "interface[@type='network']/source", "network"):
        active = {line.strip() for line in (await virsh("net-list", "--name")).splitlines()}
        for network in wanted:
            if network not in active:
                return f"libvirt's network {network} is not active: `virsh net-start {network}`"
    return ""


async def grant_sockets(definition: Element, *others: str) -> None:
    """Give its NBD sockets to QEMU's user, as libvirt itself does with files and devices."""
    sockets = [*_values(definition, "disk/source[@protocol='nbd']/host", "socket"), *others]
    if not sockets:
        return
    label = definition.findtext("seclabel[@model='dac']/label")
    if label is None:
        # Slow the first time, when libvirt probes every installed emulator.
        host = _parse(await virsh("capabilities", within=None))
        label = host.findtext("host/secmodel[model='dac']/baselabel", "+0:+0")
    user = label.partition(":")[0].removeprefix("+")
    for socket in sockets:
        await asyncio.to_thread(_grant, socket, int(user) if user.isdecimal() else user)


def disk_stamps(definition: Element) -> list[str]:
    """Which writable disks it has, and of files when they were last written. Waits for storage."""
    stamps = []
    for disk in definition.iterfind("devices/disk"):
        source = disk.find("source")
        if source is None or disk.find("readonly") is not None:
            continue
        source_keys = [source.get(key) for key in ("file", "dev", "pool", "volume", "name")]
        stamps.append(repr(source_keys + [host.get("socket") for host in source.iterfind("host")]))
        if path := source.get("file"):
            # Opened, so that NFS asks its server. If that is not possible, libvirt says why.
            with contextlib.suppress(FileNotFoundError, PermissionError), open(path, "rb") as file:
                stamps.append(str(os.fstat(file.fileno()).st_mtime_ns))
    return stamps


def _grant(socket: str, user: int | str) -> None:
    try:
        found = os.lstat(socket)
        if stat.S_ISSOCK(found.st_mode) and found.st_uid == 0:
            shutil.chown(socket, user)
    except FileNotFoundError:
        cure = "it must be the `socket` of a volume that the group starts before the domain"
        raise ActionFailed(f"the domain's disk {socket} does not exist: {cure}") from None
    except LookupError:
        raise ActionFailed(f"the user {user} of the domain's seclabel does not exist") from None


def _not_on_host(definition: Element) -> str:
    if definition.get("type") == "kvm" and not Path("/dev/kvm").exists():
        return "this node has no /dev/kvm: enable virtualisation in its firmware"
    emulator = definition.findtext("devices/emulator")
    if emulator and not os.access(emulator, os.X_OK):
        return f"{emulator} is not installed on this node"
    for bridge in _values(definition, "interface[@type='bridge']/source", "bridge"):
        if not Path("/sys/class/net", bridge).exists():
            return f"this node has no bridge {bridge}: add it to the host's network configuration"
    return ""


def _values(definition: Element, device: str, attribute: str) -> list[str]:
    return [one.attrib[attribute] for one in definition.iterfind(f"devices/{device}[@{attribute}]")]


def _parse(text: str) -> Element:
    try:
        return ElementTree.fromstring(text)
    except ElementTree.ParseError as error:
        raise ActionFailed(f"virsh printed malformed XML: {error}") from error
