"""The fence devices of virtual machines: how their "off" is confirmed, and their levels. Pure.

docs/design/virtual-fencing.md explains this. The agents are listed in `agent_table`.
"""

from holdfast.config.agent_table import AGENTS, Worth
from holdfast.config.agent_table import Confirmation as Confirmation
from holdfast.config.model import FenceDevice, Node
from holdfast.structs import replace


def worth(device: FenceDevice) -> Worth | None:
    """Return the table's entry for the device; None unless it switches virtual machines."""
    known = AGENTS.get(device.agent.rpartition("/")[2])
    return known if known is not None and known.virtual else None


def confirmation(device: FenceDevice) -> Confirmation:
    """How the device's "off" is confirmed."""
    known = worth(device)
    return Confirmation.NONE if known is None else known.confirmation


def asks_libvirt(device: FenceDevice) -> bool:
    """Whether the device stands for one libvirt hypervisor."""
    return confirmation(device) is Confirmation.LIBVIRT


def hypervisors(node: Node) -> list[FenceDevice]:
    """The node's libvirt hypervisors, each once, although it may stand in several levels."""
    found = [replace(device, level=None) for device in node.fence if asks_libvirt(device)]
    return [device for index, device in enumerate(found) if device not in found[:index]]


def levels(node: Node) -> list[list[FenceDevice]]:
    """`Node.fence_levels` as they are used: nothing is proven while a hypervisor is left out.

    So levels of nothing but libvirt hypervisors are one level, and `too_small` ones are dropped.
    """
    found: list[list[FenceDevice]] = []
    together, dropped = _together(node), too_small(node)
    for level in node.fence_levels():
        used = together if all(map(asks_libvirt, level)) else level
        if level not in dropped and not any(used is one for one in found):
            found.append(used)
    return found


def too_small(node: Node) -> list[list[FenceDevice]]:
    """The levels that switch machines off, and have fewer devices than there are hypervisors."""
    count = len(_together(node))
    return [one for one in node.fence_levels() if len(one) < count and not all(map(worth, one))]


def _together(node: Node) -> list[FenceDevice]:
    return [one for level in node.fence_levels() if all(map(asks_libvirt, level)) for one in level]
