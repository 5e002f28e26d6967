"""Reads a domain's XML, and gives QEMU access to its disks."""

import asyncio
import contextlib
import os
import shutil
import stat
from collections.abc import Collection
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from holdfast.kinds.base import ActionFailed
from holdfast.kinds.vm.virsh import Domain, virsh


async def read(domain: Domain, *options: str) -> Element:
    """Its XML: as it runs, or else as it would start."""
    return parse(await domain.do("dumpxml", *options))


def parse(text: str) -> Element:
    """XML as libvirt prints it, which declares no entities. Raises ActionFailed."""
    if "<!DOCTYPE" in text:
        raise ActionFailed("the XML has a DOCTYPE, which libvirt never prints")
    try:
        return ElementTree.fromstring(text)
    except (ElementTree.ParseError, ValueError) as error:
        raise ActionFailed(f"libvirt's XML is malformed: {error}") from error


def compact(element: Element) -> str:
    """Its XML without indentation, and with quotes that JSON need not escape."""
    for one in element.iter():
        one.text, one.tail = (one.text if (one.text or "").strip() else None), None
    return (
        ElementTree.tostring(element, encoding="unicode").replace("'", "&apos;").replace('"', "'")
    )


def values(definition: Element, device: str, attribute: str) -> list[str]:
    """That attribute of each such device."""
    return [one.attrib[attribute] for one in definition.iterfind(f"devices/{device}[@{attribute}]")]


async def qemu_user(definition: Element) -> int | str:
    """The id or name of the user as whom its QEMU runs."""
    label = definition.findtext("seclabel[@model='dac']/label")
    if label is None:
        # Slow the first time, when libvirt probes every installed emulator.
        host = parse(await virsh("capabilities", within=None))
        label = host.findtext("host/secmodel[model='dac']/baselabel", "+0:+0")
    user = label.partition(":")[0].removeprefix("+")
    return int(user) if user.isdecimal() else user


def find_disk_on(definition: Element, paths: Collection[str]) -> str:
    """Return a disk image or device of the domain that is one of `paths`. Waits for storage."""
    wanted = {os.path.realpath(path) for path in paths}
    named = [path for key in ("file", "dev") for path in values(definition, "disk//source", key)]
    return next((path for path in named if os.path.realpath(path) in wanted), "")


def nbd_sockets(definition: Element) -> list[str]:
    """The sockets of a domain's disks, and of the images below them."""
    return values(definition, "disk//source[@protocol='nbd']/host", "socket")


async def grant_sockets(definition: Element, *others: str) -> None:
    """Give its NBD sockets to QEMU's user, as libvirt itself does with files and devices."""
    if sockets := [*nbd_sockets(definition), *others]:
        user = await qemu_user(definition)
        for socket in sockets:
            await asyncio.to_thread(_grant, socket, user)


def keeping_owners(definition: Element) -> str:
    """XML for the target of a migration, whose libvirt then leaves the owners of the disk files
    alone; "" if it would anyway. Changes the definition.

    libvirt gives the files back to root when a QEMU ends that has fully arrived, although the guest
    may run on at the source. An NFS server checks the owner at each request, also of an open file.
    """
    if any(one.get("relabel") != "yes" for one in definition.iterfind("seclabel[@model='dac']")):
        return ""  # libvirt would also refuse a disk's own label
    disks = (one for one in definition.iterfind("devices/disk") if one.find("readonly") is None)
    sources = [source for disk in disks for source in disk.iterfind("source[@file]")]
    for source in sources:
        source[:] = [one for one in source if (one.tag, one.get("model")) != ("seclabel", "dac")]
        ElementTree.SubElement(source, "seclabel", model="dac", relabel="no")
    return ElementTree.tostring(definition, encoding="unicode") if sources else ""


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
