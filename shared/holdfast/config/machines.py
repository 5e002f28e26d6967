"""Places that are virtual machines: which share a physical machine, and what proves them off. Pure.

A place without `machine` is a machine of its own, under its own name.
"""

import re
from collections.abc import Collection, Iterator

from holdfast.config import hypervisor_agents
from holdfast.config.addresses import same
from holdfast.config.agent_table import Confirmation, why_no_proof
from holdfast.config.model import ClusterFile, FenceDevice, Node
from holdfast.config.problem import Problem
from holdfast.structs import replace

PAUSED = "a watchdog stands still while its virtual machine is paused"
ACCEPT = "set `never_paused = true` if nothing ever pauses, suspends or saves it"
SHARED_POWER = (
    "its fence devices lose power with it, and its groups then wait for a person",
    "add switched outlets as a further level, or a watchdog",
)
_BOARDS = re.compile(
    r"fence_(ipmilan(plus)?|redfish|idrac|drac5?|ilo(\d|_mp)?(_ssh)?|imm|amt(_ws)?|rsa|rsb|alom)"
)
"""Agents for a management board inside the host."""


def machine_of(cluster: ClusterFile, place: str) -> str:
    """The name of the physical machine that a place runs on."""
    return cluster.places()[place].machine or place


def named(cluster: ClusterFile) -> dict[str, list[str]]:
    """The machines that some place names, each with all places on it."""
    places = cluster.places()
    return {
        machine: [name for name in places if machine_of(cluster, name) == machine]
        for machine in dict.fromkeys(place.machine for place in places.values() if place.machine)
    }


def is_guest(cluster: ClusterFile, place: str) -> bool:
    """Whether the cluster file declares the place a virtual machine."""
    return machine_of(cluster, place) != place


def watchdog_proves(cluster: ClusterFile, node: str) -> bool:
    """Whether the expiry of a watchdog on the node is taken as a proof."""
    return not is_guest(cluster, node) or bool(cluster.nodes[node].never_paused)


def unchosen(cluster: ClusterFile, node: str) -> Problem | None:
    """What is wrong if the node is virtual: its watchdog is a proof, and nobody has chosen that."""
    config = cluster.nodes[node]
    if config.watchdog is None or config.never_paused or is_guest(cluster, node):
        return None
    return Problem(
        key=f"nodes.{node}.watchdog",
        problem=f"{node} is a virtual machine and its watchdog counts as a proof, but {PAUSED}, so "
        "a group may then run twice",
        cure=f"give it a fence device and name its `machine`, or {ACCEPT}",
    )


def refused_when_new(cluster: ClusterFile, node: str) -> Problem | None:
    """`unchosen`, as the commands that install a cluster say it."""
    found = unchosen(cluster, node)
    return found and replace(found, cure=f"{found.cure} (`--never-paused` of `init` or `node add`)")


def known_virtual(cluster: ClusterFile, node: str) -> bool:
    """Whether a fence agent of the node is one for virtual machines."""
    return any(map(hypervisor_agents.worth, cluster.nodes[node].fence))


def devices_outlive(node: Node) -> bool:
    """Whether a level can answer when the node's machine is dead: hypervisors alone cannot."""
    return any(
        hypervisor_agents.confirmation(device) is Confirmation.NONE
        for level in hypervisor_agents.levels(node)
        for device in level
    )


def unprovable(cluster: ClusterFile, node: str) -> str:
    """Why nothing proves the node off once its machine is lost; empty if something does."""
    config = cluster.nodes[node]
    watched = config.watchdog is not None and watchdog_proves(cluster, node)
    if not config.fence or watched or devices_outlive(config):
        return ""
    return (
        f"nothing could prove {node} off, since its fence devices need that machine: add a level "
        "that switches the machine off"
    )


def without_proof(cluster: ClusterFile, node: str) -> str:
    """Say why no fence device of the node counts, if it has some and no watchdog stands in."""
    config = cluster.nodes[node]
    if config.watchdog is not None and watchdog_proves(cluster, node):
        return ""
    levels = hypervisor_agents.levels(config)
    reasons = [next(filter(None, map(why_no_proof, level)), "") for level in levels]
    if not reasons or not all(reasons):
        return ""
    return f"nothing could prove {node} off, since {reasons[0]}"


def devices_share_power(cluster: ClusterFile, node: str) -> bool:
    """Return whether all that could prove the node off would lose its power with the node."""
    config = cluster.nodes[node]
    if config.watchdog is not None and watchdog_proves(cluster, node):
        return False
    levels = [level for level in config.fence_levels() if not any(map(why_no_proof, level))]
    inside = [any(_is_inside(config, device) for device in level) for level in levels]
    return bool(inside) and all(inside)


def _is_inside(node: Node, device: FenceDevice) -> bool:
    at = device.options.get("ip") or device.options.get("ipaddr") or ""
    on_host = same(at) in map(same, node.all_addresses())
    return on_host or bool(_BOARDS.fullmatch(device.agent.rpartition("/")[2]))


def power_risks(cluster: ClusterFile, node: str) -> Iterator[str]:
    """Say why there would be no failover if the node's machine lost its power."""
    # If some place names that machine, `status` already finds that its loss cannot be survived.
    if machine_of(cluster, node) not in named(cluster) and (why := unprovable(cluster, node)):
        yield why
    elif devices_share_power(cluster, node):
        yield f"node {node}: {': '.join(SHARED_POWER)}"


def without_majority(cluster: ClusterFile, lost: list[str]) -> str:
    """That the voters have no majority without these places; empty if they have one."""
    for voters in cluster.cluster.voter_lists():
        left = len(set(voters) - set(lost))
        if left <= len(voters) // 2:
            return (
                f"{left} of {len(voters)} votes would be left, which is no majority: move a voter "
                "to another machine"
            )
    return ""


def risks(cluster: ClusterFile, node: str, *, detected: bool = False) -> Iterator[str]:
    """What an operator must know of the proofs for a node that is a virtual machine.

    `detected`: the node has found a hypervisor below itself.
    """
    config = cluster.nodes[node]
    if config.never_paused:
        return
    known = {d.agent: worth for d in config.fence if (worth := hypervisor_agents.worth(d))}
    if config.watchdog is not None and is_guest(cluster, node):
        yield f"the watchdog of {node} is no proof, since {PAUSED}: {ACCEPT}"
    elif (detected or known) and (found := unchosen(cluster, node)):
        yield f"{found.problem}: {found.cure}"
    for agent, worth in known.items():
        also = f"{agent} also says off of a guest that {worth.also_off}"
        if worth.confirmation is Confirmation.SEEN_ON:
            yield (
                f"{also}, so there is no automatic failover if {node} is off before it is fenced: "
                f"use fence_virsh or fence_vmware_rest, or {ACCEPT}"
            )
        elif worth.confirmation is Confirmation.NONE and worth.also_off:
            yield f"{also}: keep hibernation disabled for {node}, and {ACCEPT}"


def unused_devices(cluster: ClusterFile, node: str) -> Iterator[str]:
    """Name the fence devices of the node whose "off" does not count, one sentence each."""
    for reason in dict.fromkeys(filter(None, map(why_no_proof, cluster.nodes[node].fence))):
        yield f"a level of the fence devices of {node} gives no proof and is not used: {reason}"


def weaknesses(cluster: ClusterFile, detected: Collection[str] = ()) -> Iterator[str]:
    """For `config check`, one sentence each. `detected`: nodes known to be virtual machines."""
    for name, node in cluster.nodes.items():
        yield from risks(cluster, name, detected=name in detected)
        yield from unused_devices(cluster, name)
        for level in hypervisor_agents.too_small(node):
            yield (
                f"the level of {name} with {level[0].agent} is not used, since it leaves a "
                "hypervisor out: give it a device for each, fence_virsh or one for its power"
            )
        if len(hypervisor_agents.hypervisors(node)) == 1 and not node.machine:
            yield (
                f"fence_virsh asks one hypervisor about {name}, and proves nothing after a "
                "migration or a restart of libvirt: add a device for each other hypervisor that "
                "may run it, or name its only one with `machine`"
            )
