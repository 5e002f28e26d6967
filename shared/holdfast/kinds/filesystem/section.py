"""`kind = "filesystem"` in the cluster file."""

import os
import sys
from collections.abc import Iterator
from pathlib import PurePosixPath
from typing import Annotated, ClassVar, Literal, Self

import msgspec
from msgspec import Meta

from holdfast.events.fields import Name
from holdfast.kinds import claiming
from holdfast.kinds.command.section import CommandResource
from holdfast.kinds.filesystem.task import SOCKET, TASK, Task, on_node
from holdfast.kinds.section import Claim, Fault, ResourceSection
from holdfast.local.child_log import last_line_of
from holdfast.sections import Positive
from holdfast.structs import replace

Relative = Annotated[str, Meta(min_length=1, max_length=400)]
_KERNELS_OWN = ("/proc", "/sys", "/dev", "/run/holdfast")


class FilesystemResource(
    ResourceSection,
    frozen=True,
    kw_only=True,
    forbid_unknown_fields=True,
    tag_field="kind",
    tag="filesystem",
):
    """A volume, a device, an NFS export or a folder, mounted where its group runs."""

    brings_data: ClassVar[bool] = True
    mountpoint: Annotated[str, Meta(min_length=1, max_length=400)]
    volume: Name | None = None
    device: Annotated[str, Meta(min_length=1, max_length=400)] | None = None
    type: Annotated[str, Meta(pattern=r"^[a-z0-9][a-z0-9._-]*$", max_length=32)] | None = None
    options: Annotated[str, Meta(pattern=r"^[^\s]*$", max_length=400)] | None = None
    check: Literal["safe", "repair", "never"] = "safe"
    locks: Annotated[list[Relative], Meta(max_length=16)] = []
    start_timeout: Positive = 60.0
    stop_timeout: Positive = 60.0

    def task(self) -> Task:
        """What the program of this kind is given."""
        return Task(
            mountpoint=os.path.normpath(self.mountpoint),
            volume=self.volume or "",
            device=self.device or "",
            type=self.type or "",
            options=self.options or "",
            check=self.check,
            locks=self.locks,
            stop_timeout=self.stop_timeout,
        )

    def commands(self, socket: str = "") -> CommandResource:
        """A program of ours starts, stops and looks: what hangs in the kernel hangs only that.

        `socket`: where the node serves the volume, for a start.
        """
        run = [sys.executable, "-I", "-m", "holdfast.kinds.filesystem"]
        return CommandResource(
            start=[*run, "start"],
            stop=[*run, "stop"],
            probe=[*run, "probe"],
            environment={TASK: msgspec.json.encode(self.task()).decode(), SOCKET: socket},
            after=self.after,
            start_timeout=self.start_timeout,
            stop_timeout=self.stop_timeout,
            checks=self.checks,
            recovery=self.recovery,
        )

    def published(self, output: bytes) -> str:
        """Return the last line, since the program is Holdfast's own."""
        return last_line_of(output)

    def on_node(self, node: str) -> Self:
        """As it is there."""
        task = on_node(Task(mountpoint=self.mountpoint, device=self.device or ""), node)
        return replace(self, mountpoint=task.mountpoint, device=task.device or None)

    def claims(self) -> list[Claim]:
        """The mount point, and the volume or block device."""
        how = self.type or "", self.options or ""
        point = claiming.mountpoint(self.mountpoint, "mountpoint")
        if self.volume:
            return [*point, claiming.mounted(Claim("volume", self.volume, "volume"), *how)]
        return [*point, *claiming.source(self.device or "", "device", *how)]

    def ending(self) -> object:
        """What is unmounted from where."""
        return self.mountpoint, self.volume, self.device

    def faults(self) -> Iterator[Fault]:
        """Nothing to mount, two things, or nowhere to."""
        if (self.volume is None) == (self.device is None):
            both = "both `volume` and `device` are given"
            problem = both if self.volume else "neither `volume` nor `device` is given"
            cure = "name one of them: a volume of `[volumes]`, or a device of every node"
            yield Fault("volume", problem, cure)
        point = os.path.normpath(self.mountpoint)
        if not point.startswith("/"):
            cure = "write an absolute path, beginning with /"
            yield Fault("mountpoint", f"`{self.mountpoint}` is a relative path", cure)
        elif point == "/" or any(PurePosixPath(point).is_relative_to(own) for own in _KERNELS_OWN):
            cure = "mount it at a folder of its own, for instance below /srv"
            yield Fault("mountpoint", f"`{self.mountpoint}` belongs to the system", cure)
        for index, lock in enumerate(self.locks):
            parts = PurePosixPath(lock).parts
            if lock.startswith("/") or ".." in parts or not parts:
                cure = "write it as seen from the mount point, e.g. `15/main/postmaster.pid`"
                yield Fault(f"locks[{index}]", f"`{lock}` is outside the file system", cure)


MEANINGS = {
    "FilesystemResource": {
        "mountpoint": "where it is mounted; made if it is missing. `{node}` is the node's name",
        "volume": "a volume of `[volumes]` that the same group has as a resource",
        "device": "instead of `volume`: a block device of every node, as `/dev/disk/by-id/…`, an"
        ' NFS export `server:/path`, or with `type = "bind"` a folder',
        "type": "e.g. `ext4`. A new, blank volume gets this file system by itself; without `type`"
        " the one that is there is mounted",
        "options": "as for `mount -o`, e.g. `noatime`",
        "check": "before each mount: `safe` repairs what needs no decision, `repair` also what may"
        " lose files, `never` checks nothing",
        "locks": "files in it that are removed at each mount, because the processes that they name"
        " were another host's: PostgreSQL's `postmaster.pid`",
    },
}
