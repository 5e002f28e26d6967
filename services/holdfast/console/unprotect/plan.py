"""The plan of `holdfast unprotect`: what a group consists of, refusals, and sentences. Pure."""

import shlex
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from holdfast.config import ClusterFile
from holdfast.config.model import VolumeResource
from holdfast.config.ordering import starting_order
from holdfast.config.volume_check import replicated
from holdfast.config.volumes import ReplicatedVolume, size_in_bytes
from holdfast.console.progress import roughly
from holdfast.console.protect.data_plan import BYTES_A_SECOND, FILES_A_SECOND, SWITCH_TAKES
from holdfast.console.unprotect.files import Files
from holdfast.console.unprotect.guest import Images
from holdfast.errors import HoldfastError
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.adoptable import AdoptableSection, unmanaged
from holdfast.kinds.container.section import ContainerResource
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.folders.section import FoldersResource
from holdfast.kinds.folders.task import Returnable
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.kinds.vm.section import VmResource
from holdfast.local.mounts import within
from holdfast.local.paths import MOUNTS
from holdfast.parsing.sizes import spelled
from holdfast.wire import StatusReply

Service = SystemdResource | ContainerResource | VmResource
BY_HAND = "`holdfast manual uninstall` has the steps by hand"
RESTART_TAKES = 2.0
"""Estimated seconds for one service to stop and start."""


@dataclass(frozen=True, kw_only=True)
class Parts:
    """The resources of a group, or of its entry in `[unprotected]`. Services in starting order."""

    services: dict[str, Service]
    addresses: list[str]
    folders: FoldersResource | None
    volumes: dict[str, ReplicatedVolume]
    foreign: list[str]
    """Why the group is not one that `holdfast protect` writes."""

    @property
    def guest(self) -> VmResource | None:
        """If that is its service."""
        return next((one for one in self.services.values() if isinstance(one, VmResource)), None)

    @property
    def disks(self) -> dict[str, ReplicatedVolume]:
        """The volumes of a guest, but for that of its firmware's state."""
        state = self.guest and self.guest.state_volume
        return {name: one for name, one in self.volumes.items() if name != state}


@dataclass(frozen=True, kw_only=True)
class Local:
    """What this host says of the service."""

    measured: Returnable | None = None
    """None while the folders are not mounted here."""
    prospect: Returnable | None = None
    """In its place, while the group does not run here."""
    policies: Mapping[str, str] = field(default_factory=dict)
    """By container, the restart policy that it gets."""
    not_at_boot: list[str] = field(default_factory=list)
    """Units that nothing would start at boot."""
    images: Images | None = None
    """Of a guest."""


@dataclass(frozen=True, kw_only=True)
class Plan:
    """For the group `group`, which the node `node` is to keep."""

    text: bytes
    cluster: ClusterFile
    status: StatusReply
    group: str
    node: str
    parts: Parts
    local: Local
    outdated: list[str] = field(default_factory=list)
    """Nodes whose version cannot release a service."""

    @property
    def removed(self) -> bool:
        """Whether only the release on other nodes is left."""
        return self.group not in self.cluster.groups

    @property
    def let_go(self) -> bool:
        """Whether Holdfast does not manage the service. Its folders are then on the local disk."""
        return any(map(unmanaged, self.parts.services.values()))

    @property
    def owner(self) -> str | None:
        """Where the group runs."""
        return next((one.owner for one in self.status.groups if one.group == self.group), None)

    @property
    def others(self) -> list[str]:
        """The nodes that may have the service blocked."""
        entry = (self.cluster.unprotected or {}).get(self.group)
        nodes = list(entry.nodes) if entry else []
        if self.removed:
            return [one for one in nodes if one in self.cluster.nodes]
        listed = self.cluster.groups[self.group].nodes
        # A node that was taken out of the group by hand still has the drop-in.
        nodes += listed if len(listed) > 1 or entry else self.cluster.nodes
        return [one for one in self.cluster.nodes if one in nodes and one != self.node]

    @property
    def down(self) -> list[str]:
        """Those of `others` that are not heard."""
        alive = {one.node for one in self.status.nodes if one.state == "alive"}
        return [one for one in self.others if one not in alive]

    @property
    def files(self) -> Files:
        """The cluster files of the steps."""
        group, volumes = self.group, list(self.parts.volumes)
        return Files(
            text=self.text, group=group, node=self.node, others=self.others, volumes=volumes
        )

    def downtime(self, last_pass: float) -> float:
        """Estimated seconds of the restart, with a last pass of so many seconds."""
        return SWITCH_TAKES + RESTART_TAKES * len(self.parts.services) + last_pass


def parts_of(cluster: ClusterFile, group: str) -> Parts:
    """Raises HoldfastError if the cluster file has no such group."""
    source = cluster.groups.get(group) or (cluster.unprotected or {}).get(group)
    if source is None:
        cure = f"name one of: {', '.join(cluster.groups)}" if cluster.groups else "none is needed"
        raise HoldfastError("there is no such group", place=group, cure=cure)
    found = {name: source.resources[name] for name in starting_order(source.resources)}
    folders = next((one for one in found.values() if isinstance(one, FoldersResource)), None)
    store = folders.store if folders and within(folders.store, MOUNTS) else None
    files = [one for one in found.values() if isinstance(one, FilesystemResource)]
    volume = next((one.volume or "" for one in files if one.mountpoint == store), "")
    guest = any(isinstance(one, VmResource) for one in found.values())
    served = [one.volume for one in found.values() if isinstance(one, VolumeResource)]
    moved = served if guest else [volume]
    volumes = {name: one for name, one in replicated(cluster).items() if name in moved}
    services, addresses, foreign = dict[str, Service](), [], []
    for name, one in found.items():
        if isinstance(one, Service):
            services[name] = one
        elif isinstance(one, AddressResource):
            addresses.append(one.address)
        elif not isinstance(one, VolumeResource | FilesystemResource | FoldersResource):
            foreign.append(f"`{name}` is a {one.__struct_config__.tag}, which only Holdfast runs")
        elif (guest and not isinstance(one, VolumeResource)) or (
            volume if one is folders else getattr(one, "volume", None)
        ) not in volumes:
            foreign.append(f"`{name}` brings data that `protect --move-data` has not moved")
    if not services:
        foreign.append("it has no systemd unit, container or guest")
    elif guest and len(services) > 1:
        foreign.append("it has more than its guest")
    return Parts(
        services=services, addresses=addresses, folders=folders, volumes=volumes, foreign=foreign
    )


def problems(plan: Plan) -> Iterator[str]:
    """Why the service cannot be returned to this node."""
    if plan.removed:
        return
    group, parts = plan.cluster.groups[plan.group], plan.parts
    yield from (f"{why}: {BY_HAND}" for why in parts.foreign)
    if plan.node not in group.nodes:
        yield f"{plan.node} is not a node of the group: run this on {' or '.join(group.nodes)}"
    if not group.enabled and not plan.let_go:
        yield "the group is disabled: set `enabled = true`, so that it can start here"
    if parts.folders and plan.let_go:
        ours = parts.folders.moving_from or plan.group in (plan.cluster.unprotected or {})
        if plan.local.measured or not ours:
            yield "its data is on the volume, and it has `managed = false`: remove that key"
    for mark in plan.status.marks:
        about = mark.scope == "cluster" or mark.name in (plan.group, plan.node, plan.owner)
        if mark.kind == "maintenance" and about and not mark.drained:
            yield f"{mark.name} is in maintenance: end that with `holdfast maintenance off`"
    blocked = next((one.blocked for one in plan.status.groups if one.group == plan.group), "")
    if blocked and plan.owner != plan.node:
        yield (
            f"it cannot move here: {blocked}. You can also run this command on {plan.owner}, or "
            f"after `holdfast switchover {plan.group} --to {plan.node} --force`"
        )
    for node in plan.outdated:
        yield f"{node} does not answer: see `holdfast status`, and try again"
    if not plan.let_go and (found := plan.local.measured or plan.local.prospect):
        yield from found.problems
    if plan.local.images:
        yield from plan.local.images.problems
    if not parts.foreign and plan.node in group.nodes:
        try:
            plan.files.alone(managed=False)
            plan.files.removed(plan.others)
        except HoldfastError as error:
            for one in error.each():
                yield f"without the group, {one.place}: {one.problem}: {one.cure}"


def sentences(plan: Plan) -> Iterator[str]:
    """What the command does."""
    if not plan.removed:
        yield from _of_service(plan)
        yield from _of_data(plan)
        for target, image in plan.local.images.wanted.items() if plan.local.images else ():
            yield f"{target} is copied from its volume to {image.path} while the guest runs"
        own = plan.cluster.nodes[plan.node].address
        for address in plan.parts.addresses:
            yield (
                f"the address {address} is removed at the end: clients must then use {own}, and "
                "the service must not listen on the old address alone"
            )
        for name, policy in plan.local.policies.items():
            if policy != "no":
                yield f"{name} gets its restart policy back: {policy}"
    yield from _of_others(plan)
    yield from kept(plan)


def _of_service(plan: Plan) -> Iterator[str]:
    if plan.let_go:
        yield "Holdfast does not manage it now; it is started if it does not run"
    elif plan.owner is None:
        yield f"it does not run: it is started on {plan.node} first"
    elif plan.owner != plan.node:
        stop = "" if plan.cluster.groups[plan.group].migrates_live() else ", with one stop"
        yield f"it runs on {plan.owner}: a switchover to {plan.node} comes first{stop}"
    elif plan.parts.folders is None:
        yield "it keeps running: no downtime"


def _of_data(plan: Plan) -> Iterator[str]:
    folders, measured = plan.parts.folders, plan.local.measured
    if folders is None or plan.let_go:
        return
    if measured is None and plan.owner == plan.node:
        yield "its data is on the local disk already, unless the group is just starting"
        return
    if measured is None:
        yield f"{', '.join(folders.paths)}: copied from the volume while it runs, if there is room"
        yield "downtime: one more stop, for the last pass; its length is estimated before that"
    else:
        for path, used in measured.used.items():
            yield f"{path} gets its present data from the volume: {spelled(used)}"
        last_pass = measured.changing / BYTES_A_SECOND + 2 * measured.files / FILES_A_SECOND
        downtime = roughly(plan.downtime(last_pass))
        yield f"estimated downtime: {downtime}, once, after the data is copied"
    yield (
        "older files of this node in these folders, and their originals, are kept where only root "
        "can read them"
    )


def _of_others(plan: Plan) -> Iterator[str]:
    others, services = ", ".join(plan.others), plan.parts.services.values()
    if not others:
        return
    if units := ", ".join(one.name for one in services if isinstance(one, SystemdResource)):
        yield (
            f"on {others}, {units} is unblocked and disabled, so that no boot starts it on old "
            "data; it can be started there by hand"
        )
    if any(isinstance(one, ContainerResource) for one in services):
        yield (
            f"on {others}, its containers can be started by hand again; they keep the restart "
            "policy `no`, so that no boot starts them on old data"
        )
    if guest := plan.parts.guest:
        yield (
            f"on {others}, {guest.domain} stays defined, and a libvirt hook keeps it from "
            "starting a second time"
        )
    for node in plan.down:
        yield f"{node} is down: it is released when it returns"


def kept(plan: Plan) -> Iterator[str]:
    """The files of the volumes."""
    for volume in plan.parts.volumes.values():
        for node, member in volume.members.items():
            yield f"the volume's copy stays on {node}; to delete it afterwards: rm {member.path}"


def warnings(plan: Plan) -> Iterator[str]:
    """What the operator may have to do."""
    for unit in plan.local.not_at_boot:
        yield f"{unit} does not start at boot on {plan.node}: `systemctl enable {unit}`"
    for name, policy in plan.local.policies.items():
        if policy == "no":
            yield (
                f"no earlier restart policy of {name} is known, so it does not start at boot: "
                f"`docker update --restart=unless-stopped {name}`"
            )
    if plan.local.images and (guest := plan.parts.guest):
        cure = f"virsh autostart {shlex.quote(guest.domain)}"
        yield f"{guest.domain} does not start at boot on {plan.node}: `{cure}` afterwards"
    prospect = plan.local.prospect
    size = sum(size_in_bytes(one.size) for one in plan.parts.volumes.values())
    if prospect and prospect.free < size and not plan.let_go:
        yield (
            f"the data may not fit: {plan.node} has {spelled(prospect.free)} of room, and the "
            f"volume holds up to {spelled(size)}. That is checked once it runs here"
        )
    moves = not plan.removed and plan.owner not in (None, plan.node)
    services = plan.parts.services.values()
    if moves and any(isinstance(one, AdoptableSection) and one.local_data for one in services):
        yield f"its `local_data` on {plan.owner} does not come along: to keep that, run this there"
