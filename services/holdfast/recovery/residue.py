"""The mounts, devices and addresses of a footprint, as the kernel has them.

Paths and devices may hang, so these functions belong in a thread.
"""

from collections.abc import Iterable, Iterator

from holdfast.kinds.section import Claim
from holdfast.local import block_device, mounts
from holdfast.local.mounts import Mount
from holdfast.workloads.footprint import Device, Footprint, Mounted

CLAIMS = ("address", "mountpoint")
"""The types of claim that name a place in the kernel."""


def claimed(claims: Iterable[Claim]) -> Footprint:
    """What is in the claimed places now: addresses, and the topmost mount at each mount point."""
    found = Footprint()
    for claim in claims:
        if claim.type == "address" and _present(claim.name):
            found |= Footprint(addresses=frozenset([claim.name]))
        elif claim.type == "mountpoint":
            table = mounts.read(mounts.host_table())
            there = mounts.at(table, claim.name) or mounts.at(table, mounts.resolve(claim.name))
            if there is not None and there.type != "autofs":
                found |= _of_mount(there, table)
    return found


def left(footprint: Footprint) -> str:
    """A mount, device or address that is still there, in words; "" if none is."""
    return next(_left(footprint), "")


def _left(footprint: Footprint) -> Iterator[str]:
    table = mounts.read(mounts.host_table()) if footprint.mounts or footprint.devices else []
    for one in table:
        if Mounted(one.id, one.device, one.point) in footprint.mounts:
            yield f"{one.source} is still mounted at {one.point}"
    for device in footprint.devices:
        if block_device.sequence(device.number) == device.sequence:
            yield from _users(device, table)
    for address in sorted(footprint.addresses):
        if _present(address):
            yield f"this node still has the address {address}"


def remove_addresses(footprint: Footprint) -> None:
    """Take the footprint's addresses off every interface. Raises OSError."""
    for address in footprint.addresses:
        from holdfast.kinds.address import network

        network.remove_now(address, unmarked=True)


def _of_mount(mount: Mount, table: list[Mount]) -> Footprint:
    """With its device, unless the mount is a second view of a file system that is not ours."""
    found = Footprint(mounts=frozenset([Mounted(mount.id, mount.device, mount.point)]))
    sequence = block_device.sequence(mount.device)
    alone = all(one.point == mount.point for one in table if one.device == mount.device)
    if sequence is None or not alone or mount.root != "/":
        return found
    return found | Footprint(devices=frozenset([Device(mount.device, sequence, exclusive=True)]))


def _users(device: Device, table: list[Mount]) -> Iterator[str]:
    path = block_device.node(device.number)
    if other := next((one for one in table if one.device == device.number), None):
        yield f"{path} is still mounted at {other.point}"
    elif not device.exclusive:
        if writers := block_device.writers(device.number):
            yield f"pid {', '.join(map(str, writers[:20]))} still has {path} open for writing"
    elif block_device.held(device.number):
        yield f"the file system on {path} is still in use: unmounted lazily, or in a namespace"


def _present(address: str) -> bool:
    try:
        from holdfast.kinds.address import network
    except ImportError:
        return False  # without the extra `host`, only an agent's own word counts
    return bool(network.anywhere(address))
