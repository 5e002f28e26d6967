"""Normalises the claims of resources, so that two spellings of one thing are equal. Pure.

A text that cannot name such a thing claims nothing; the section's `faults` report it.
"""

import posixpath
import re
from dataclasses import replace
from ipaddress import IPv6Address, ip_address

from holdfast.kinds.section import Claim

_LINKS = {
    "UUID": "by-uuid",
    "-U": "by-uuid",
    "LABEL": "by-label",
    "-L": "by-label",
    "PARTUUID": "by-partuuid",
    "PARTLABEL": "by-partlabel",
    "ID": "by-id",
}
_TAGGED = re.compile(r"(?:([A-Z]+)=|(-[UL]) *)(.+)")
_CLUSTER_FILE_SYSTEMS = ("gfs2", "ocfs2")


def path(text: str) -> str:
    """The path without `.`, `..`, and doubled or trailing slashes."""
    return posixpath.normpath(re.sub("^/+", "/", text))


def plain_address(text: str) -> str | None:
    """The IP address without prefix length or zone, in its shortest form; None for other text."""
    try:
        found = ip_address(text.strip().partition("/")[0].partition("%")[0])
    except ValueError:
        return None
    return str((found.ipv4_mapped if isinstance(found, IPv6Address) else None) or found)


def address(text: str, key: str) -> list[Claim]:
    """The claim on an IP address."""
    name = plain_address(text)
    return [Claim("address", name, key)] if name else []


def mountpoint(text: str, key: str) -> list[Claim]:
    """The claim on a mount point and all below it."""
    return [Claim("mountpoint", path(text), key)] if text.startswith("/") else []


def device(text: str, key: str, *, provides: bool = False) -> list[Claim]:
    """The claim on a block device, given by its path or as `mount` takes it: `UUID=…`."""
    tagged = _TAGGED.fullmatch(text)
    if tagged and (folder := _LINKS.get(tagged[1] or tagged[2])):
        text = f"/dev/disk/{folder}/" + tagged[3].strip("\"'")
    return [Claim("device", path(text), key, provides)] if text.startswith("/") else []


def source(text: str, key: str, file_system: str, options: str) -> list[Claim]:
    """The claim on the device or image file of a mount. Many may mount an export or a folder."""
    words = {file_system, *options.split(",")}
    export = text.startswith("//") and not path(text).startswith("/dev/")
    if export or words & {"bind", "rbind"}:
        return []
    return [mounted(claim, file_system, options) for claim in device(text, key)]


def mounted(claim: Claim, file_system: str, options: str) -> Claim:
    """The claim on a device or volume, with what the way of mounting leaves to others."""
    words = options.split(",")
    part = next((word for word in words if word.startswith(("subvol=", "subvolid="))), "")
    return replace(claim, part=part, shared="ro" in words or file_system in _CLUSTER_FILE_SYSTEMS)


def unit(name: str, key: str) -> list[Claim]:
    """The claim on a unit, given by its whole name. A mount unit's name spells its mount point."""
    claims = [Claim("unit", name, key)]
    if name.endswith(".mount"):
        escaped = name.removesuffix(".mount").replace("-", "/").encode()
        point = re.sub(rb"\\x([0-9a-f]{2})", lambda code: bytes([int(code[1], 16)]), escaped)
        claims += mountpoint("/" + point.decode(errors="replace"), key)
    return claims
