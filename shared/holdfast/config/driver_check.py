"""What can be wrong with volumes of the drivers `drbd` and `nas`. Pure."""

import re
from collections.abc import Iterator

from holdfast.config.model import ClusterFile
from holdfast.config.problem import Problem
from holdfast.config.volumes import NFS_RECOVERY, DrbdVolume, NasVolume
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.section import Fault

_SET_BY = {
    **dict.fromkeys(("timeo", "retrans", "retry", "bg"), "timeout"),
    **dict.fromkeys(("vers", "nfsvers"), "version"),
    "port": "port",
}
"""Mount options that follow from a key."""


def problems(cluster: ClusterFile) -> Iterator[Problem]:
    """Of each by itself, and what two of them have in common."""
    taken: dict[tuple[str, str, str], str] = {}
    for name, volume in cluster.volumes.items():
        if isinstance(volume, DrbdVolume):
            faults = list(_drbd(volume))
            own = {"device": volume.device, "resource": volume.resource or name}
            nodes = list(volume.members)
        elif isinstance(volume, NasVolume):
            faults = list(_nas(volume))
            own = {"export": volume.export.rstrip("/"), "path": volume.path.rstrip("/")}
            nodes = list(cluster.nodes)
        else:
            continue
        for key, value in own.items():
            if others := {taken.setdefault((node, key, value), name) for node in nodes} - {name}:
                problem = f"{value} also belongs to volume `{min(others)}`"
                faults.append(Fault(key, problem, "give each its own"))
        for fault in faults:
            yield Problem(key=f"volumes.{name}.{fault.key}", problem=fault.problem, cure=fault.cure)


def new_problems(cluster: ClusterFile) -> Iterator[Problem]:
    """What is refused in a file that is put to use, but not in one that a cluster runs with."""
    for name, volume in cluster.volumes.items():
        if isinstance(volume, DrbdVolume) and (volume.resource or name) == "all":
            yield Problem(
                key=f"volumes.{name}{'.resource' if volume.resource else ''}",
                problem="drbdadm takes the name `all` for every resource of the host",
                cure="choose another name",
            )


def _drbd(volume: DrbdVolume) -> Iterator[Fault]:
    if not re.fullmatch(r"/dev/drbd(0|[1-9][0-9]{0,5})", volume.device):
        cure = "name it by its number, as in `/dev/drbd0`"
        yield Fault("device", f"{volume.device} is not a DRBD device", cure)
    if volume.accept_loss and volume.protocol != "A":
        yield Fault("accept_loss", "it is for protocol A", "remove it")
    for node, member in volume.members.items():
        key = f"members.{node}"
        if volume.resource is not None:
            if member.path or member.port or member.address:
                problem = f"DRBD's own file sets the location of {volume.resource}"
                yield Fault(key, problem, f"write `{key} = {{}}`, or remove `resource`")
        elif member.path is None or member.port is None:
            cure = "give both, or name a `resource` that /etc/drbd.d has already"
            yield Fault(key, "`path` or `port` is missing", cure)
        elif not (member.path.startswith("/dev/") and member.path.isprintable()):
            cure = "name a disk, a partition or an LVM volume"
            yield Fault(f"{key}.path", f"{member.path} is not a block device", cure)


def _nas(volume: NasVolume) -> Iterator[Fault]:
    if not re.fullmatch(r"(\w[\w.-]*|\[[0-9A-Fa-f:.]+\]):/(?!/).*", volume.export):
        cure = "write `server:/path`, with an IPv6 address in brackets"
        yield Fault("export", f"`{volume.export}` is no export", cure)
    if volume.version not in (3, 4, 4.1, 4.2):
        yield Fault("version", f"there is no NFS {volume.version:g}", "write 3, 4, 4.1 or 4.2")
    if volume.path.startswith("/"):
        for fault in FilesystemResource(mountpoint=volume.path, device=volume.export).faults():
            yield Fault("path", fault.problem, fault.cure)
    options = (volume.options or "").split(",")
    if "hard" in options and (soft := NFS_RECOVERY.intersection(options) - {"hard"}):
        yield Fault("options", f"`hard` contradicts `{min(soft)}`", "remove one of them")
    for option in options:
        if key := _SET_BY.get(option.partition("=")[0]):
            yield Fault("options", f"`{option}` contradicts `{key}`", f"remove it, and set `{key}`")
