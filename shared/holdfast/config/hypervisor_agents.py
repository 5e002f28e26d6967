"""What the "off" of each fence agent for virtual machines is worth. Pure.

Read from the sources of fence-agents 4.10 to 4.16. Their action `off` succeeds without doing
anything if the status is off already, so it is worth no more than that status.
docs/design/virtual-fencing.md explains this table.
"""

from dataclasses import dataclass
from enum import Enum, auto

from holdfast.config.model import FenceDevice, Node
from holdfast.structs import replace


class Confirmation(Enum):
    """How Holdfast makes sure of an agent's "off"."""

    LIBVIRT = auto()
    """Holdfast asks libvirt itself, with the device's login, in place of the agent."""
    VCENTER = auto()
    PROXMOX = auto()
    """After the agent, Holdfast asks the same API whether memory is saved."""
    SEEN_ON = auto()
    """Off counts only if the guest was on when this run began."""
    NONE = auto()
    """Off counts: only a hibernation, which must be enabled for the instance, makes it false."""


@dataclass(frozen=True, slots=True)
class Worth:
    """`also_off`: of which guests the agent says off although they run, or can go on."""

    also_off: str
    confirmation: Confirmation


_SUSPENDED = Worth("is suspended", Confirmation.SEEN_ON)
_FENCE_VIRTD = Worth("is saved, or unknown to the hypervisor that answers", Confirmation.SEEN_ON)
_HIBERNATED = Worth("is hibernated", Confirmation.NONE)
AGENTS = {
    "fence_virsh": Worth("sleeps, is saved, or runs on another hypervisor", Confirmation.LIBVIRT),
    "fence_vmware_rest": Worth("is suspended", Confirmation.VCENTER),
    "fence_pve": Worth("is hibernated", Confirmation.PROXMOX),
    "fence_vmware_soap": _SUSPENDED,
    "fence_vmware_vcloud": _SUSPENDED,
    "fence_vmware": _SUSPENDED,
    "fence_vbox": Worth("is saved", Confirmation.SEEN_ON),
    "fence_xvm": _FENCE_VIRTD,
    "fence_virt": _FENCE_VIRTD,
    "fence_aws": _HIBERNATED,
    "fence_azure_arm": _HIBERNATED,
    "fence_aliyun": _HIBERNATED,
    "fence_rhevm": Worth("", Confirmation.NONE),
    "fence_xenapi": Worth("", Confirmation.NONE),
    "fence_kubevirt": Worth("", Confirmation.NONE),
    "fence_openstack": Worth("", Confirmation.NONE),
    "fence_gce": Worth("", Confirmation.NONE),
}


def worth(device: FenceDevice) -> Worth | None:
    """None for a device that is not known to switch virtual machines."""
    return AGENTS.get(device.agent.rpartition("/")[2])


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
