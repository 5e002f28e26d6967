"""The definition of a domain's clone for a rehearsal. Pure.

The clone shares no name, path or port with the original. Only known parts are kept, since an
unknown one may lead out of the rehearsal.
"""

import copy
import hashlib
import uuid
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from xml.etree.ElementTree import Element, SubElement

from holdfast.kinds.base import Unable
from holdfast.kinds.vm import firmware_files
from holdfast.wire.views import View

AGENT = "org.qemu.guest_agent.0"
CONSOLE = "console"
_SETTINGS = (
    *("name", "uuid", "genid", "memory", "currentMemory", "maxMemory", "vcpu", "vcpus", "cpu"),
    *("iothreads", "iothreadids", "defaultiothread", "sysinfo", "os", "features", "clock"),
    *("on_poweroff", "on_reboot", "on_crash", "pm", "perf", "devices", "seclabel"),
)
_TUNING = ("memoryBacking", "memtune", "cputune", "numatune", "blkiotune", "resource")
_DROPPED = (*_TUNING, "title", "description", "metadata", "on_lockfailure")
_EMULATED = (
    "emulator",
    "controller",
    "sound",
    "hub",
    "redirfilter",
    "memballoon",
    "panic",
    "iommu",
)
_PORTS = ("serial", "console", "parallel")
_OF_A_CARD = (
    "mac",
    "model",
    "driver",
    "link",
    "mtu",
    "boot",
    "rom",
    "alias",
    "address",
    "acpi",
    "tune",
)
_FILES = ("kernel", "initrd", "dtb", "shim", "acpi/table", "loader", "nvram")


@dataclass(frozen=True, slots=True)
class Card:
    """A network card. `link` is the node's interface, or with `network` one of libvirt."""

    mac: str
    tap: str
    link: str
    network: bool = False


@dataclass(slots=True)
class Clone:
    """The new definition, and what must be provided before it starts."""

    name: str
    definition: Element
    files: list[Element] = field(default_factory=list)
    """Elements whose text is still the path of the original's kernel, firmware or the like."""
    images: list[Element] = field(default_factory=list)
    """Disks whose source is still the original's file."""
    cards: list[Card] = field(default_factory=list)
    not_tried: list[str] = field(default_factory=list)


def prefix(run: str) -> str:
    """How the names of a run's clones begin. libvirt names folders by the first 20 characters."""
    return f"rehearsal-{_digest(run)[:8]}-"


def uuid_prefix(run: str) -> str:
    """How the UUIDs of a run's clones begin."""
    return str(uuid.UUID(_digest(run)))[:19]


def name(run: str, domain: str) -> str:
    """Of a domain's clone."""
    return prefix(run) + domain


def make(original: Element, run: str, folder: Path, views: Mapping[str, View]) -> Clone:
    """`folder`: for the output of serial ports. `views`: by the socket of the real volume.

    Raises Unable for what cannot be rehearsed.
    """
    domain = copy.deepcopy(original)
    clone = Clone(name(run, original.findtext("name", "")), domain)
    for part in list(domain):
        if part.tag in _DROPPED:
            domain.remove(part)
        elif part.tag not in _SETTINGS:
            raise _unknown(part)
    if any(original.find(tag) is not None for tag in _TUNING if tag != "resource"):
        clone.not_tried.append("huge pages, pinning and limits")
    if original.find("devices/interface/filterref") is not None:
        clone.not_tried.append("the rules of the network filters")
    _child(domain, "name").text = clone.name
    own = str(uuid.UUID(_digest(clone.name)))
    _child(domain, "uuid").text = uuid_prefix(run) + own[len(uuid_prefix(run)) :]
    for entry in domain.iterfind("sysinfo/system/entry[@name='uuid']"):
        entry.text = domain.findtext("uuid")  # libvirt requires the same
    _child(domain, "on_crash").text = "preserve"  # other actions hide it, or write a dump
    for path, key in ("vcpu", "cpuset"), ("vcpu", "placement"), ("cpu/numa/cell", "memAccess"):
        for one in domain.iterfind(path):
            one.attrib.pop(key, None)
    for one in [*domain.iterfind("sysinfo/entry[@file]"), *domain.iterfind("os/nvram[source]")]:
        raise _unknown(one)
    if file := firmware_files.variables(original):  # without a path, libvirt chooses by the name
        _child(_child(domain, "os"), "nvram").text = str(file)
    clone.files = [one for tag in _FILES for one in domain.iterfind(f"os/{tag}") if one.text]
    for number, device in enumerate(domain.iterfind("devices/*")):
        _device(clone, device, number, folder, views)
    return clone


def lead_to_socket(disk: Element, socket: str, export: str = "") -> None:
    """Give a disk of the clone an NBD server as its source."""
    disk.set("type", "network")
    source = _child(disk, "source")
    source.attrib = {"protocol": "nbd", "name": export} if export else {"protocol": "nbd"}
    _drop(source, "host", "seclabel")
    SubElement(source, "host", transport="unix", socket=socket)


def _device(
    clone: Clone, device: Element, number: int, folder: Path, views: Mapping[str, View]
) -> None:
    kind, backend = device.get("type"), device.find("backend")
    match device.tag:
        case "disk":
            _disk(clone, device, views)
        case "interface" if kind in ("bridge", "network", "direct", "ethernet"):
            _card(clone, device, number)
        case port if port in _PORTS:
            _host_end(device, "file")
            SubElement(device, "source", path=str(folder / f"{clone.name}.{CONSOLE}-{number}"))
        case "channel" if device.find("target[@type='virtio']") is not None:
            agent = device.find(f"target[@name='{AGENT}']") is not None
            _host_end(device, "unix" if agent else "null")  # libvirt chooses the socket
        case "graphics" if kind in ("vnc", "spice"):
            device.clear()
            device.set("type", kind)
            SubElement(device, "listen", type="none")
        case "audio":
            identity = device.get("id", "1")
            device.clear()
            device.attrib = {"id": identity, "type": "none"}
        case "watchdog":
            device.set("action", "none" if device.get("action") == "none" else "pause")
        case "tpm" if device.find("backend[@type='emulator']") is not None:
            if device.find("backend/source") is not None:
                raise _unknown(device)
            _child(device, "backend").attrib.pop("persistent_state", None)
        case "rng" if backend is not None and backend.get("model") in ("random", "builtin"):
            pass
        case "video" if device.find("model/acceleration[@accel3d='yes']") is None:
            pass
        case "input" if kind in ("mouse", "tablet", "keyboard"):
            pass
        case "redirdev" if kind == "spicevmc":
            pass
        case "memory" if device.get("model") in ("dimm", "virtio-mem"):
            _drop(device, "source")
        case tag if tag not in _EMULATED:
            raise _unknown(device)


def _disk(clone: Clone, disk: Element, views: Mapping[str, View]) -> None:
    source, target = disk.find("source"), _child(disk, "target").get("dev")
    if source is None or not (len(source) or source.attrib.keys() - {"startupPolicy", "index"}):
        return  # an empty drive
    if disk.get("type") == "file" and source.find("dataStore") is None:
        _drop(disk, "backingStore", "transient")  # the images' headers have the chain
        clone.images.append(disk)
        return
    host = source.find("host") if source.get("protocol") == "nbd" else None
    socket = "" if host is None else host.get("socket", "")
    if (view := views.get(socket)) is None or disk.find("backingStore/source") is not None:
        where = socket or source.get("dev") or f"of the type {disk.get('type')}"
        known = f"; the group's volumes are at {', '.join(views)}" if views else ""
        raise Unable(
            f"its disk {target} ({where}) is neither an image file nor a replicated volume of the "
            f"group, so the guest could not be kept from writing to it{known}"
        )
    export = source.get("name", "")  # a wrong one stays, and fails as in a real start
    lead_to_socket(disk, view.socket, view.export if export == view.volume else export)


def _card(clone: Clone, card: Element, number: int) -> None:
    """On a tap device that libvirt connects to nothing."""
    if card.find("vlan[@trunk='yes']") is not None:
        raise Unable("it has a network card on a trunk of VLANs, which a rehearsal does not build")
    source, network = _child(card, "source"), card.get("type") == "network"
    link = source.get("network" if network else "bridge", "") or source.get("dev", "")
    link = link or _child(card, "target").get("dev", "")
    tap = f"hfr{_digest(clone.name)[:8]}{number}"
    clone.cards.append(Card(_child(card, "mac").get("address", ""), tap, link, network))
    card[:] = [one for one in card if one.tag in _OF_A_CARD]
    card.attrib = {"type": "ethernet"}
    SubElement(card, "target", dev=tap)


def _host_end(device: Element, kind: str) -> None:
    device.attrib = {"type": kind}
    _drop(device, "source", "protocol", "log")


def _unknown(part: Element) -> Unable:
    tag = part.tag.rpartition("}")[2]
    shown = f'<{tag} type="{part.get("type")}">' if part.get("type") else f"<{tag}>"
    return Unable(
        f"its definition has {shown}, which may reach the node's own devices, files or networks; "
        "only a switchover can test this guest"
    )


def _child(parent: Element, tag: str) -> Element:
    found = parent.find(tag)
    return SubElement(parent, tag) if found is None else found


def _drop(parent: Element, *tags: str) -> None:
    parent[:] = [one for one in parent if one.tag not in tags]


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:32]
