"""The plan for a guest: its group and volumes, what speaks against them, and sentences. Pure."""

import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Literal
from xml.etree.ElementTree import Element

from msgspec import UNSET

from holdfast import structs
from holdfast.config import ClusterFile
from holdfast.config.model import VolumeResource
from holdfast.config.volume_check import replicated
from holdfast.config.volumes import MAX_SIZE, SECTOR, ReplicatedVolume, VolumeMember, size_in_bytes
from holdfast.console.protect import data_plan, preflight
from holdfast.console.protect.draft import Draft
from holdfast.console.protect.guest.disks import Destination, Disk, disks_of
from holdfast.kinds.vm import firmware_state
from holdfast.kinds.vm.apparmor import SOCKETS
from holdfast.kinds.vm.section import STATE_VOLUME_SIZE, VmResource
from holdfast.kinds.vm.states import State
from holdfast.local.mounts import is_shared_storage
from holdfast.parsing.sizes import spelled
from holdfast.wire.comparisons import OF_DOMAIN

STATE = "state"
"""The resource of the volume for UEFI variables and TPM state. A disk's is named by its target."""
STOP_TIMEOUT_A_GIB, LONGEST_STOP_TIMEOUT = 20, 600
"""Seconds. `stop_timeout` also limits a migration, which takes longer with more memory."""


@dataclass(frozen=True, kw_only=True)
class Guest:
    """A domain of this host. Its disks are by target, and as it runs."""

    name: str
    state: State
    definition: Element
    """As it is stored."""
    disks: Mapping[str, Disk]
    sizes: Mapping[str, int]
    layers: Mapping[str, Sequence[str]]
    """Of a disk on the host: its file or device, and then its backing files."""
    storage: Mapping[str, str]
    """This names the storage on which each of the disk's files lies."""
    persistent: bool = True
    autostart: bool = False
    saved: Sequence[str] = ()
    """Which it has of `snapshot` and `checkpoint`."""
    copying: Mapping[str, str] = field(default_factory=dict)
    """Where an earlier command has begun to copy a disk to."""
    selinux: bool = False
    questions: Sequence[str] = ()

    @property
    def local(self) -> list[str]:
        """The disks that are not wholly on a share."""
        return [
            target
            for target, paths in self.layers.items()
            if not all(is_shared_storage(self.storage.get(one, "")) for one in paths)
        ]

    @property
    def shared(self) -> list[str]:
        """The files of the other disks on the host."""
        return [one for key, paths in self.layers.items() if key not in self.local for one in paths]


@dataclass(frozen=True, kw_only=True)
class Plan:
    """`volumes`: those of the draft, by resource."""

    guest: Guest
    draft: Draft
    stage: Literal["new", "begun", "protected"]
    volumes: Mapping[str, ReplicatedVolume] = field(default_factory=dict)

    @property
    def section(self) -> VmResource:
        """The resource of the guest."""
        assert isinstance(self.draft.found.service, VmResource)
        return self.draft.found.service

    @property
    def destinations(self) -> dict[str, Destination]:
        """By disk that is still to be copied."""
        found = {}
        for target, size in self.guest.sizes.items():
            volume = self.volumes.get(target)
            if volume and (socket := volume.members[self.draft.nodes[0]].socket):
                part = size if size < size_in_bytes(volume.size) else 0
                found[target] = Destination(
                    path=socket, export=self.draft.volumes[target], part=part
                )
        return found

    def with_keys(self, **keys: Any) -> Plan:
        """With other keys in the resource of the guest."""
        found = replace(self.draft.found, service=structs.replace(self.section, **keys))
        return replace(self, draft=replace(self.draft, found=found))


def new(
    cluster: ClusterFile, guest: Guest, draft: Draft, *, stem: str, folder: str, move: bool
) -> Plan:
    """With a volume for each local disk if `move`. The names of the volumes begin with `stem`."""
    sizes = {target: guest.sizes[target] for target in guest.local} if move else {}
    if firmware_state.has_state(guest.definition) and len(draft.nodes) > 1:
        sizes[STATE] = STATE_VOLUME_SIZE
    names, volumes = {key: f"{stem}-{key}" for key in sizes}, {}
    for (key, name), port in zip(names.items(), data_plan.free_ports(cluster), strict=False):
        socket = None if key == STATE else f"{SOCKETS}{name}.sock"
        member = VolumeMember(path=f"{folder.rstrip('/')}/{name}.raw", port=port, socket=socket)
        members = dict.fromkeys(draft.nodes, member)
        volumes[key] = ReplicatedVolume(size=_size(sizes[key]), members=members)
    plan = Plan(guest=guest, draft=replace(draft, volumes=names), stage="new", volumes=volumes)
    gib = int(guest.definition.findtext("memory", "0")) >> 20
    needed = min(gib * STOP_TIMEOUT_A_GIB, LONGEST_STOP_TIMEOUT)
    return plan.with_keys(
        live_migration=True,
        state_volume=names.get(STATE, UNSET),
        stop_timeout=max(plan.section.stop_timeout, float(needed)),
    )


def _size(count: int) -> str:
    """Exactly, in whole sectors."""
    number = -(-count // SECTOR) * SECTOR
    unit = "B"
    for larger in ("KiB", "MiB", "GiB", "TiB"):
        if number % 1024:
            break
        number, unit = number // 1024, larger
    return f"{number}{unit}"


def begun(cluster: ClusterFile, guest: Guest, draft: Draft) -> Plan:
    """As the group in the cluster file says."""
    resources, known = cluster.groups[draft.group].resources, replicated(cluster)
    names = {
        key: one.volume
        for key, one in resources.items()
        if isinstance(one, VolumeResource) and one.volume in known
    }
    volumes = {key: known[name] for key, name in names.items()}
    section = next(
        one
        for one in resources.values()
        if isinstance(one, VmResource) and one.domain == guest.name
    )
    plan = Plan(guest=guest, draft=replace(draft, volumes=names), stage="begun", volumes=volumes)
    keys = ("live_migration", "state_volume", "stop_timeout")
    return plan.with_keys(**{key: getattr(section, key) for key in keys})


def of_guest(plan: Plan, cluster: ClusterFile) -> Iterator[str]:
    """Why the guest cannot be protected as it is."""
    guest, name = plan.guest, shlex.quote(plan.guest.name)
    yield from guest.questions
    if not guest.persistent:
        cure = f"virsh dumpxml --inactive --security-info {name} >d.xml; virsh define d.xml"
        yield f"it is transient, so libvirt could not start it again: run `{cure}`"
    if plan.stage == "protected":
        yield from _added_disks(plan, cluster)
        return
    if guest.state.off and plan.stage == "new":
        yield f"it is shut off, and only a running guest is taken over: run `virsh start {name}`"
    elif not (guest.state.off or guest.state.running):
        yield f"it is {guest.state}: `virsh resume {name}` lets a paused guest go on"
    for kind in guest.saved:
        yield f"it has {kind}s, which cannot follow it: remove them with `virsh {kind}-delete`"
    stored = disks_of(guest.definition)
    for target in sorted({*guest.disks, *stored}):
        disk = guest.disks.get(target)
        same = disk and target in stored and stored[target].path == disk.path
        if disk is None or not (same or target in guest.copying):
            cure = "restart the guest, or correct that with `virsh edit`"
            yield f"{target} is not the same in the running guest and in its definition: {cure}"
        elif why := disk.refusal or _of_disk(plan, cluster, disk):
            yield f"{target}: {why}"


def _of_disk(plan: Plan, cluster: ClusterFile, disk: Disk) -> str:
    guest, target = plan.guest, disk.target
    if disk.job is not None and disk.job != guest.copying.get(target):
        abort = f"virsh blockjob {shlex.quote(guest.name)} {target} --abort"
        return f"a block job runs on it: wait, or run `{abort}`"
    if disk.type == "socket" and disk.export not in plan.draft.volumes.values():
        return f"{disk.path} serves it, which would not follow: write the group by hand"
    if not disk.on_host:
        return ""
    path = guest.layers[target][0]
    if group := preflight.mounting(cluster, path):
        return f"{path} moves with the group {group}: add the guest to it by `holdfast config edit`"
    if target not in plan.destinations:
        if target not in guest.local or len(plan.draft.nodes) == 1:
            return ""
        if plan.stage == "begun":
            return (
                f"it is new: detach it, or begin anew after `holdfast unprotect {plan.draft.group}`"
            )
        return f"{path} would not move with it: give --move-data to copy it to a replicated volume"
    if disk.encrypted:
        return "libvirt encrypts it, and its copies would not be encrypted: put it on a share"
    if guest.sizes[target] > MAX_SIZE:
        return f"a replicated volume has at most {spelled(MAX_SIZE)}: put it on a share"
    return ""


def _added_disks(plan: Plan, cluster: ClusterFile) -> Iterator[str]:
    group = plan.draft.group
    for target in plan.guest.local:
        path = plan.guest.layers[target][0]
        if not path.startswith("/dev/") and preflight.mounting(cluster, path) != group:
            yield (
                f"{target}: {path} is only on this node: detach it, or run `holdfast unprotect "
                f"{group}` and then this command with --move-data"
            )


def of_nodes(plan: Plan, answers: preflight.Answers) -> Iterator[str]:
    """What the nodes lack."""
    guest, (home, *_) = plan.guest, plan.draft.nodes
    for node in plan.draft.nodes:
        answer = answers[node]
        if answer.unable or answer.guest is None or answer.details is None:
            yield f"{node}: {answer.unable or 'it has not examined the guest'}"
            continue
        yield from (f"{node}: {why}" for why in answer.guest.lacks)
        if node != home and answer.running:
            yield f"{node}: a guest {guest.name} runs there too: shut it down there first"
        for path in guest.shared if plan.stage != "protected" else ():
            if answer.storage.get(path) != guest.storage[path]:
                yield f"{node}: {path} is not on {guest.storage[path]}: mount the share there"
        if plan.stage == "new" and plan.volumes:
            files = [one.members[node].path for one in plan.volumes.values()]
            size = sum(size_in_bytes(one.size) for one in plan.volumes.values())
            for path in files:
                if path in answer.storage:
                    yield f"{node}: {path} exists: remove it, or give another name with --group"
            yield from data_plan.no_room(node, answer.details, files, size, "--volume-folder")


def not_live(plan: Plan, answers: preflight.Answers) -> list[str]:
    """Why the guest could not migrate live between the nodes."""
    nodes: dict[str, list[str]] = {}
    for node in plan.draft.nodes:
        for why in fit.not_live if (fit := answers[node].guest) else ():
            nodes.setdefault(why, []).append(node)
    everywhere = plan.draft.nodes
    return [why if at == everywhere else f"{', '.join(at)}: {why}" for why, at in nodes.items()]


def warnings(plan: Plan, answers: preflight.Answers) -> Iterator[str]:
    """What is worth a look, and no reason to refuse."""
    guest, (home, *others) = plan.guest, plan.draft.nodes
    for node in others:
        answer, ours = answers[node], answers[home].package
        yield from (f"{node}: {why}" for why in (answer.guest.doubts if answer.guest else ()))
        if answer.package and ours and answer.package != ours:
            yield f"{node} has {answer.package}, {home} has {ours}"
        if answer.guest and answer.guest.defined and plan.stage == "new":
            yield f"{node} has a definition of {guest.name}, which is replaced"
    for target, disk in guest.disks.items():
        if disk.cache == "unsafe":
            yield f'{target} has cache="unsafe": writes that it has flushed are lost with its host'
        if disk.type == "network":
            yield f"{target} is on the network: whether every node reaches it is not checked"
    if plan.stage == "protected":
        if guest.state.off and others:
            yield f"it is off: the definition of {home} replaces any edit on {', '.join(others)}"
        for target, (path, *_) in guest.layers.items():
            if path.startswith("/dev/"):
                yield f"{target}: {path} is not replicated, so it must be one device on all nodes"
    if guest.selinux and plan.destinations:
        yield (
            "SELinux may keep QEMU from the volumes on any node: "
            "see `holdfast manual protect-guest`"
        )
    elif guest.selinux and plan.stage == "new":
        yield (
            "SELinux may forbid its live migration and its rehearsal: "
            "see `holdfast manual protect-guest`"
        )
    if plan.stage == "new" and not plan.section.migrates_live():
        yield from not_live(plan, answers)
        yield (
            "so every move shuts the guest down and boots it; once that is corrected, add "
            "`live_migration = true` with `holdfast config edit`"
        )


def replaced(plan: Plan, differing: Mapping[str, str]) -> Iterator[str]:
    """The definitions that would be lost: after a move, an edited one is on a standby."""
    for node, differs in differing.items() if plan.stage == "protected" else ():
        if OF_DOMAIN + plan.guest.name in differs:
            yield (
                f"{differs}, and its definition is replaced: if {node} has the edit that you want, "
                f"run `holdfast switchover {plan.draft.group} --to {node}`, and then this there"
            )


def sentences(plan: Plan) -> Iterator[str]:
    """What happens to each part of the guest."""
    guest, others = plan.guest, ", ".join(plan.draft.nodes[1:])
    for target, disk in guest.disks.items() if plan.stage != "protected" else ():
        where = guest.layers[target][0] if disk.on_host else disk.path
        if destination := plan.destinations.get(target):
            whole = f"{where} with its backing files" if disk.backing else where
            size = spelled(guest.sizes[target])
            yield f"{target}: {whole}, {size}, is copied to the volume {destination.export}"
        elif disk.type == "socket":
            yield f"{target}: is on the volume {disk.export}"
        else:
            yield f"{target}: {where} stays on {guest.storage.get(where, 'the network')}"
    if STATE in plan.volumes:
        yield f"UEFI variables and TPM state follow it on the volume {plan.draft.volumes[STATE]}"
    if others:
        yield f"its definition is copied to {others}"
    if others and plan.stage == "new" and plan.section.migrates_live():
        yield "it will migrate live, which lets root on one of its nodes become root on the others"
    if guest.autostart:
        yield "its autostart is switched off: Holdfast starts it"
    if guest.state.off and plan.stage == "begun":
        yield "it is shut off, and is started"
