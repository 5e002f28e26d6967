"""The disks that a guest writes, by its XML, and that XML with other sources. Pure."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Literal
from xml.etree import ElementTree
from xml.etree.ElementTree import Element, SubElement

import msgspec

Side = Literal["image", "volume"]
_DISK = re.compile(r"^    <disk type=.*?^    </disk>$", re.MULTILINE | re.DOTALL)
"""In what libvirt prints. The rest stays as it is: a parser would rename its namespaces."""
_REFUSED = {
    "shareable": "it is shared with other guests, which would not follow it: detach it",
    "transient": "it is transient, so libvirt discards its data at each stop: remove <transient/>",
}


@dataclass(frozen=True, kw_only=True)
class Disk:
    """A disk that the guest may write."""

    target: str
    """Its name in the domain, such as vda."""
    type: str
    """As libvirt names it, but `socket` for NBD at a Unix socket."""
    path: str
    """A file, a device, a socket, POOL/VOLUME, or a name on the network."""
    export: str = ""
    format: str = "raw"
    cache: str = ""
    backing: tuple[str, ...] = ()
    encrypted: bool = False
    refusal: str = ""
    """Why no cluster can have it, and the cure."""
    job: str | None = None
    """Where a block job is copying it to."""
    job_state: str = ""
    """`yes` once that copy has caught up, then `pivot` or `abort`."""

    @property
    def on_host(self) -> bool:
        """Whether it is a file or a device."""
        return self.type in ("file", "block", "volume")


class Destination(msgspec.Struct, frozen=True, kw_only=True):
    """Where a disk is to be: at the socket of the volume `export`, or else in a qcow2 file."""

    path: str
    export: str = ""
    part: int = 0
    """Bytes of a disk that is smaller than its volume, whose size is a multiple of 4096."""

    @property
    def side(self) -> Side:
        """As `--newer` names it."""
        return "volume" if self.export else "image"

    def xml(self) -> str:
        """For `virsh blockcopy`."""
        disk = Element("disk")
        _point(disk, self)
        return ElementTree.tostring(disk, encoding="unicode")


def disks_of(definition: Element) -> dict[str, Disk]:
    """By target."""
    return {one.target: one for one in _disks(definition)}


def _disks(definition: Element) -> Iterator[Disk]:
    for disk in definition.iterfind("devices/disk"):
        source, target, mirror = (
            disk.find("source"),
            _value(disk, "target", "dev"),
            disk.find("mirror"),
        )
        if source is None or disk.find("readonly") is not None or not _path(source):
            continue
        socket = source.get("protocol") == "nbd" and _value(source, "host", "socket")
        kind = "socket" if socket else disk.get("type", "file")
        refusal = next((why for tag, why in _REFUSED.items() if disk.find(tag) is not None), "")
        if disk.get("device") == "lun" or kind not in (
            "file",
            "block",
            "volume",
            "network",
            "socket",
        ):
            refusal = "it is a device that is passed through, and cannot be copied: detach it"
        layers = disk.iterfind("backingStore//source")
        yield Disk(
            target=target,
            type=kind,
            path=_path(source),
            export=source.get("name", "") if socket else "",
            format=_value(disk, "driver", "type") or "raw",
            cache=_value(disk, "driver", "cache"),
            backing=tuple(map(_path, layers)),
            encrypted=disk.find(".//encryption") is not None,
            refusal=refusal,
            job=None if mirror is None else _path(mirror.find("source")),
            job_state=_value(disk, "mirror", "ready"),
        )


def _value(parent: Element, tag: str, attribute: str) -> str:
    return "" if (found := parent.find(tag)) is None else found.get(attribute, "")


def _path(source: Element | None) -> str:
    if source is None:
        return ""
    if pool := source.get("pool"):
        return f"{pool}/{source.get('volume')}"
    names = (source.get(key) for key in ("file", "dev", "dir", "path", "name", "protocol", "type"))
    return _value(source, "host", "socket") or next(filter(None, names), "")


def redirected(definition: str, wanted: Mapping[str, Destination]) -> str:
    """The XML of a domain, as libvirt printed it, with these disks at their destinations."""

    def edited(found: re.Match[str]) -> str:
        redirect(disk := ElementTree.fromstring(found[0]), wanted)
        return f"    {ElementTree.tostring(disk, encoding='unicode')}"

    return _DISK.sub(edited, definition)


def redirect(disk: Element, wanted: Mapping[str, Destination]) -> None:
    """Change a <disk> if it is among the wanted ones."""
    if destination := wanted.get(_value(disk, "target", "dev")):
        driver = _point(disk, destination)
        # Holdfast sees a guest that pauses at an error, but not one that is told of the error.
        for key in ("error_policy", "rerror_policy") if destination.export else ():
            driver.attrib.setdefault(key, "stop")


def _point(disk: Element, destination: Destination) -> Element:
    """Replace the source of a disk; its <driver>."""
    for old in [*disk.findall("source"), *disk.findall("backingStore"), *disk.findall("auth")]:
        disk.remove(old)
    if (driver := disk.find("driver")) is None:
        driver = SubElement(disk, "driver", name="qemu")
    if not destination.export:
        disk.set("type", "file")
        driver.set("type", "qcow2")
        SubElement(disk, "source", file=destination.path)
        return driver
    disk.set("type", "network")
    driver.set("type", "raw")
    # libvirt accepts these only for qcow2.
    driver.attrib.pop("discard_no_unref", None)
    for cache in driver.findall("metadata_cache"):
        driver.remove(cache)
    source = SubElement(disk, "source", protocol="nbd", name=destination.export)
    SubElement(source, "host", transport="unix", socket=destination.path)
    if destination.part:
        slices = SubElement(source, "slices")
        SubElement(slices, "slice", type="storage", offset="0", size=str(destination.part))
    return driver
