"""Whether the "off" of each fence agent of ClusterLabs proves that a host has stopped. Pure.

The verdicts are model-labelled, from the sources of fence-agents 4.10, 4.12, 4.16 and those of
June 2026. An agent is no proof if it says "off" without asking about power, or of a documented
state in which the host may run. Its action `off` succeeds without doing anything if the status is
off already, so it is worth no more than that status. docs/fence-agents.md is generated from here.
"""

from collections.abc import Collection
from dataclasses import dataclass
from enum import Enum, auto

from holdfast.config.model import FenceDevice

_ACCEPT = "give the device `accept_unproven_off = true`, at the risk that a group runs twice"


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
    """Holdfast asks nobody else."""


class Verdict(Enum):
    """Whether an agent's "off" counts."""

    PROOF = auto()
    NO_PROOF = auto()
    """The agent is used only if its device has `accept_unproven_off`."""
    REFUSED = auto()
    """The agent's metadata rules it out (`holdfast.fence_agents.options`)."""


@dataclass(frozen=True, slots=True)
class Worth:
    """What an agent's "off" is worth. `reason` continues a sentence that begins with its name."""

    verdict: Verdict
    reason: str
    virtual: bool = False
    """The agent switches virtual machines."""
    also_off: str = ""
    """The guests that the agent calls off although they can resume, in words."""
    confirmation: Confirmation = Confirmation.NONE


def _guests(also_off: str = "", confirmation: Confirmation = Confirmation.NONE) -> Worth:
    reason = "says off of a stopped guest" + (f", and of one that {also_off}" if also_off else "")
    return Worth(Verdict.PROOF, reason, True, also_off, confirmation)


def _no_proof(reason: str, *, virtual: bool = False) -> Worth:
    return Worth(Verdict.NO_PROOF, reason, virtual)


ROWS = {
    "alom amt_ws drac drac5 idrac ilo ilo2 ilo3 ilo3_ssh ilo4 ilo4_ssh ilo5 ilo5_ssh ilo_mp "
    "ilo_ssh imm ipmilan ipmilanplus redfish rsa rsb": Worth(
        Verdict.PROOF, "reads the power state from the host's management board"
    ),
    "bladecenter hds_cb hpblade ibmblade ilo_moonshot intelmodular": Worth(
        Verdict.PROOF, "reads a blade's power state from its chassis"
    ),
    "apc apc_snmp cdu cyberpower_ssh eaton_snmp eaton_ssh emerson eps epsr2 ipdu lindypdu netio "
    "raritan raritan_px3 shelly_gen2 tripplite_snmp wti": Worth(
        Verdict.PROOF, "reads the state of a switched outlet"
    ),
    "ironic powerman": Worth(Verdict.PROOF, "asks a service that controls the host's power"),
    "docker": Worth(Verdict.PROOF, "says off of a stopped container, and on of a paused one"),
    "ecloud elfvirt gce hetzner_cloud ibm_powervs ibm_vpc kubevirt ldom openstack rhevm xenapi "
    "zvm zvmip": _guests(),
    "aliyun aws azure_arm": _guests("is hibernated"),
    "virsh": _guests("sleeps, is saved, or runs on another hypervisor", Confirmation.LIBVIRT),
    "vmware_rest": _guests("is suspended", Confirmation.VCENTER),
    "pve": _guests("is hibernated", Confirmation.PROXMOX),
    "ovm vmware vmware_soap vmware_vcloud": _guests("is suspended", Confirmation.SEEN_ON),
    "nutanix_ahv": _guests("is paused", Confirmation.SEEN_ON),
    "vbox": _guests("is saved", Confirmation.SEEN_ON),
    "virt xvm": _guests(
        "is saved, or unknown to the hypervisor that answers", Confirmation.SEEN_ON
    ),
    "amt": _no_proof("also says off of a host that sleeps or hibernates"),
    "aws_vpc_net": _no_proof("says off once the instance's network is blocked", virtual=True),
    "cisco_ucs": _no_proof(
        "also says off of a blade that is missing or mismatched, or whose power state is unknown"
    ),
    "crosslink": _no_proof("says off when the host does not answer a ping"),
    "dummy": _no_proof("reads a file, and switches nothing"),
    "evacuate": _no_proof("says off when the host's service nova-compute is down and disabled"),
    "ibmz": _no_proof("also says off of a partition that is degraded, paused or has exceptions"),
    "lpar": _no_proof("also says off of a partition that migrates, or whose state is unavailable"),
    "sbd": _no_proof("says off once a message is on the shared disk, even if nothing reads it"),
    "skalar": _no_proof(
        "also says off of a guest that starts or is suspended, or whose hypervisor is offline",
        virtual=True,
    ),
    "brocade cisco_mds ifmib mpath sanbox2 scsi": Worth(
        Verdict.REFUSED, "only cuts the host off from its storage or network"
    ),
    "compute": Worth(Verdict.REFUSED, "only marks the host as down in OpenStack"),
    "ack_manual heuristics_ping kdump ovh rcd_serial": Worth(
        Verdict.REFUSED, "cannot report whether the host is off"
    ),
}
"""By the names of the agents that share a verdict, each without `fence_`."""
AGENTS = {f"fence_{name}": worth for names, worth in ROWS.items() for name in names.split()}

NO_PROOF_WITH = {
    ("fence_azure_arm", "network_fencing"): "says off once the instance's network is blocked",
    ("fence_gce", "baremetalsolution"): "cannot read the power state",
}
"""Options that end an agent's proof. The agents take them as set whatever their value, also 0."""


def deciding_options(agent: str, options: Collection[str]) -> list[str]:
    """Return those of `options` that end the proof of the agent with this name or path."""
    name = agent.rpartition("/")[2]
    return [option for option in options if (name, option.replace("-", "_")) in NO_PROOF_WITH]


def why_no_proof(device: FenceDevice, secrets: Collection[str] = (), own_name: str = "") -> str:
    """Say why the device's "off" does not count, with the cure; empty if it counts.

    `secrets` are the options of its secret file. `own_name` is the name in the agent's metadata,
    which a wrapper passes on. An agent that the table does not know is taken at its word.
    """
    for name in (device.agent.rpartition("/")[2], own_name):
        known = AGENTS.get(name)
        if known is not None and known.verdict is Verdict.REFUSED:
            return f"{name} {known.reason}: use another agent"
        if device.accept_unproven_off:
            continue
        if known is not None and known.verdict is Verdict.NO_PROOF:
            return f"{name} {known.reason}: use another agent, or {_ACCEPT}"
        for option in deciding_options(name, [*device.options, *secrets]):
            reason = NO_PROOF_WITH[name, option.replace("-", "_")]
            return f"{name} with `{option}` {reason}: remove that option even if 0, or {_ACCEPT}"
    return ""
