"""What the keys of a `vm` demand of its group and of the group's volumes. Pure."""

from collections.abc import Iterator

import msgspec

from holdfast.config.model import ClusterFile, Group, VolumeResource
from holdfast.config.ordering import starting_order
from holdfast.config.problem import Problem, did_you_mean
from holdfast.config.volume_check import copied, mounting
from holdfast.config.volumes import (
    DirectoryVolume,
    DrbdVolume,
    NasVolume,
    ReplicatedVolume,
    Volume,
    size_in_bytes,
)
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.section import Fault
from holdfast.kinds.vm.section import STATE_VOLUME_SIZE, VmResource
from holdfast.parsing import sizes

_SYNCHRONOUS = 'set `mode = "sync"` for it'
_SHARE = "mount the share on every node yourself, and remove this resource from the group"


def problems(cluster: ClusterFile) -> Iterator[Problem]:
    """Everything wrong with `memory_dir`, `live_migration` and `state_volume`."""
    carriers: dict[str, str] = {}
    for group_name, group in cluster.groups.items():
        for name, guest in group.resources.items():
            if not isinstance(guest, VmResource):
                continue
            faults = list(_memory(cluster, group, name, guest))
            if guest.migrates_live():
                faults += _live(cluster, group, name)
            if volume := guest.state_volume:
                faults += _state(cluster, group, name, volume, carriers.setdefault(volume, name))
            for fault in faults:
                key = f"groups.{group_name}.resources.{fault.key}"
                yield Problem(key=key, problem=fault.problem, cure=fault.cure)
    yield from _port(cluster)


def _port(cluster: ClusterFile) -> Iterator[Problem]:
    """The port of migrations must be free on the nodes that await them."""
    nodes = {node for one in cluster.groups.values() if one.migrates_live() for node in one.nodes}
    taken = {"cluster.group_port": cluster.cluster.group_port}
    taken["web.port"] = cluster.web.port if cluster.web else None
    for name in sorted(nodes & cluster.nodes.keys()):
        ports = msgspec.structs.asdict(cluster.nodes[name].bus)
        taken |= {f"nodes.{name}.bus.{field}": port for field, port in ports.items()}
    for name, volume in copied(cluster).items():
        for node in sorted(nodes & volume.members.keys()):
            for field in ("port", "nbd_port"):
                port = getattr(volume.members[node], field, None)
                taken[f"volumes.{name}.members.{node}.{field}"] = port
    wanted = cluster.cluster.port_of_migrations()
    for key, port in taken.items() if nodes else ():
        if port == wanted:
            problem = f"port {port} is also that of live migrations"
            cure = "give `migration_port` under `[cluster]` a free port"
            yield Problem(key=key, problem=problem, cure=cure)


def _memory(cluster: ClusterFile, group: Group, name: str, guest: VmResource) -> Iterator[Fault]:
    if not guest.memory_dir:
        return
    key = f"{name}.memory_dir"
    served = {one.volume for one in group.resources.values() if isinstance(one, VolumeResource)}
    if guest.migrates_live():
        problem = "a guest with `live_migration` sends its memory over the network"
        yield Fault(key, problem, "remove one of the two keys")
    elif late := [one for one in served if _lags(cluster.volumes.get(one))]:
        problem = f"volume `{min(late)}` is asynchronous, and may lag behind the memory"
        yield Fault(key, problem, "remove this key, or make the volume synchronous")


def _lags(volume: Volume | None) -> bool:
    if isinstance(volume, DrbdVolume):
        return volume.protocol == "A"
    return isinstance(volume, ReplicatedVolume) and volume.mode != "sync"


def _live(cluster: ClusterFile, group: Group, guest: str) -> Iterator[Fault]:
    """While a guest migrates, both nodes have its disks open, and nothing below it is stopped."""
    before = _before(group, guest)
    without = f"or remove `live_migration` from `{guest}`"
    for name, resource in group.resources.items():
        if isinstance(resource, VolumeResource):
            if unfit := _unfit(resource.volume, cluster.volumes.get(resource.volume)):
                yield Fault(f"{name}.volume", unfit[0], f"{unfit[1]}; {without}")
        elif resource.is_guest and name != guest:
            problem = f"`{guest}` migrates live, so it must be the only guest of its group"
            yield Fault(name, problem, f"give each guest a group of its own, {without}")
        elif isinstance(resource, FilesystemResource):
            problem = f"a mounted file system cannot follow `{guest}` in a live migration"
            cure = f"put the guest's disks on replicated volumes, or {_SHARE}; {without}"
            yield Fault(name, problem, cure)
        elif name in before:
            problem = f"it starts before `{guest}`, so it cannot stop while that guest migrates"
            yield Fault(name, problem, f'give it `after = ["{guest}"]`, {without}')


def _unfit(name: str, volume: Volume | None) -> tuple[str, str] | None:
    """Why a guest cannot migrate live on a volume, and the cure. None if it can."""
    if volume is None or (isinstance(volume, ReplicatedVolume) and volume.mode == "sync"):
        return None
    if isinstance(volume, ReplicatedVolume):
        return f"`{name}` is asynchronous, and a live migration needs every write", _SYNCHRONOUS
    if isinstance(volume, DirectoryVolume | NasVolume):
        return f"only one node at a time has `{name}`, and a live migration needs two", _SHARE
    return (
        f"only one node at a time can open `{name}`, and a live migration needs two",
        "use a replicated volume, or `memory_dir` for a move without a reboot",
    )


def _state(
    cluster: ClusterFile, group: Group, guest: str, name: str, first_user: str
) -> Iterator[Fault]:
    key, volume = f"{guest}.state_volume", cluster.volumes.get(name)
    own = f"give the guest a replicated volume of {sizes.spelled(STATE_VOLUME_SIZE)} for this alone"
    serving = [group.resources[one] for one in _before(group, guest)]
    if volume is None:
        yield Fault(key, f"there is no volume `{name}`", did_you_mean(name, cluster.volumes))
    elif not isinstance(volume, ReplicatedVolume):
        yield Fault(key, f"`{name}` is not a replicated volume", own)
    elif volume.mode != "sync":
        problem = f"`{name}` is asynchronous, so a failover could lose a change of the TPM"
        yield Fault(key, problem, _SYNCHRONOUS)
    elif size_in_bytes(volume.size) < STATE_VOLUME_SIZE:
        cure = f"give it a `size` of at least {sizes.spelled(STATE_VOLUME_SIZE)}"
        yield Fault(key, f"`{name}` is too small", cure)
    elif first_user != guest:
        yield Fault(key, f"`{name}` also carries the state of `{first_user}`", own)
    elif mounting(cluster, name) or volume.nbd_clients:
        yield Fault(key, f"`{name}` has other users, whose data would be overwritten", own)
    elif not any(isinstance(one, VolumeResource) and one.volume == name for one in serving):
        cure = f'add a resource with `kind = "volume"` and `volume = "{name}"` before the guest'
        yield Fault(key, f"no resource serves `{name}` before the guest starts", cure)


def _before(group: Group, name: str) -> tuple[str, ...]:
    order = starting_order(group.resources)
    return order[: order.index(name)]
