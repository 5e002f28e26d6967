"""DRBD's resource file: the one that Holdfast writes, and what any other must contain."""

import ipaddress
import re
from collections.abc import Iterator
from typing import NamedTuple
from xml.etree import ElementTree

from holdfast.config.volumes import DrbdVolume
from holdfast.storage_replication.drbd.fence_peer import SCRIPT

HELPER = "/sys/module/drbd/parameters/usermode_helper"
_HANDLER = f'handlers {{ fence-peer "sh {SCRIPT}"; }}'
_AFTER_SPLIT_BRAIN = ("after-sb-0pri", "after-sb-1pri", "after-sb-2pri")


class Host(NamedTuple):
    """One `on` section."""

    name: str
    disk: str
    address: str
    port: int


def fencing_policy(config: DrbdVolume) -> str:
    """DRBD refuses to freeze with protocol A. Its peer never counts as in sync while it writes."""
    return "resource-only" if config.protocol == "A" else "resource-and-stonith"


def render(resource: str, config: DrbdVolume, hosts: list[Host], *, nine: bool) -> str:
    """The resource's file, for DRBD 8.4 or 9. `hosts` have the same order on both nodes."""
    fencing = f"fencing {fencing_policy(config)};"
    lines = [
        f"device {config.device};",
        "meta-disk internal;",
        _HANDLER,
        "options { auto-promote no; quorum off; }" if nine else f"disk {{ {fencing} }}",
        "net {",
        f"    protocol {config.protocol};",
        # A lost peer is noticed within five seconds: about as long as a lease lasts.
        "    timeout 30; connect-int 3; ping-int 3; ping-timeout 20;",
        # Each attempt to connect would pause for `ping-timeout`, and crossed attempts need several.
        "    socket-check-timeout 5;",
        *([f"    {fencing}"] if nine else []),
        "}",
    ]
    for number, host in enumerate(hosts):
        six = ipaddress.ip_address(host.address).version == 6
        address = f"ipv6 [{host.address}]" if six else host.address
        lines += [
            f"on {_quoted(host.name)} {{",
            *([f"    node-id {number};"] if nine else []),
            f"    disk {_quoted(host.disk)};",
            f"    address {address}:{host.port};",
            "}",
        ]
    body = "".join(f"    {line}\n" for line in lines)
    head = "# Holdfast writes this file from its cluster file. Change that one."
    return f"{head}\nresource {_quoted(resource)} {{\n{body}}}\n"


def dump_arguments(resource: str) -> list[str]:
    """The arguments with which drbdadm prints one resource and the options that it inherits.

    Only a dry run resolves `common` and templates, and works while the resource's address is gone.
    """
    return ["--dry-run", "dump-xml", resource]


def demands(dump: str, resource: str, config: DrbdVolume, *, nine: bool) -> list[str]:
    """What the configuration, as `dump_arguments` prints it, must say and does not."""
    try:
        # drbdadm never closes this tag.
        root = ElementTree.fromstring(re.sub(r"</?template\b[^>]*>", "", dump))
    except ElementTree.ParseError as error:
        return [f"a form that `drbdadm dump-xml` can print ({error})"]
    found = next((one for one in root.iter("resource") if one.get("name") == resource), None)
    if found is None:
        return ["a section in /etc/drbd.d"]
    return list(_demands(found, config, nine))


def _demands(resource: ElementTree.Element, config: DrbdVolume, nine: bool) -> Iterator[str]:
    options = {one.get("name"): one.get("value", "yes") for one in resource.iter("option")}
    if [one.get("minor") for one in resource.iter("device")] != [config.minor] * 2:
        yield f"two hosts, each with the one device {config.device}"
    if options.get("protocol", "C") != config.protocol:
        yield f"`protocol {config.protocol};`, as in the cluster file"
    if options.get("fencing") != fencing_policy(config):
        yield f"`{'net' if nine else 'disk'} {{ fencing {fencing_policy(config)}; }}`"
    if not options.get("fence-peer", "").endswith(f"sh {SCRIPT}"):
        yield f"`{_HANDLER}`"
    if nine and options.get("auto-promote") != "no":
        yield "`options { auto-promote no; }`"
    defaults = {"allow-two-primaries": "no", "on-congestion": "block", "on-io-error": "detach"}
    for key, safe in (defaults | dict.fromkeys(_AFTER_SPLIT_BRAIN, "disconnect")).items():
        if options.get(key, safe) != safe:
            yield f"`{key} {safe};`"


def failover_obstacle(shown: str, helper: str) -> tuple[str, str] | None:
    """Problem and cure, if the kernel would promote this copy only while its peer is connected.

    `shown` is the output of `drbdsetup show`, and `helper` the module's `usermode_helper`.
    """
    if helper.rpartition("/")[2] in ("disabled", "true", "false", ""):
        return (
            f"the module drbd has `usermode_helper={helper}` and runs no `fence-peer` handler",
            f"remove that option from /etc/modprobe.d, and write /sbin/drbdadm to {HELPER}",
        )
    quorum = re.search(r"^\s*quorum\s+(\w+);", shown, re.MULTILINE)
    if quorum and quorum[1] not in ("off", "1"):
        return (
            f"DRBD runs with `quorum {quorum[1]}`, which one of two nodes never has",
            "set `options { quorum off; }` on both nodes, and run `drbdadm adjust`",
        )
    return None


def _quoted(text: str) -> str:
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'
