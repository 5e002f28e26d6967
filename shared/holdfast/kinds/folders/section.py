"""`kind = "folders"` in the cluster file."""

import sys
from collections.abc import Iterator
from itertools import permutations
from typing import Annotated, ClassVar

import msgspec
from msgspec import Meta

from holdfast.events.fields import Name
from holdfast.kinds import claiming
from holdfast.kinds.command.section import CommandResource
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.folders.task import LAST_ID, TASK, Task
from holdfast.kinds.section import Claim, Fault, ResourceSection
from holdfast.local.child_log import last_line_of
from holdfast.local.mounts import within
from holdfast.sections import Positive

MOST_PATHS = 32
MOST_NAMES = 1024
PROGRAM = (sys.executable, "-I", "-m", "holdfast.kinds.folders")
Folder = Annotated[str, Meta(pattern="^/", max_length=400)]
Account = Annotated[str, Meta(pattern=r"^[^\x00-\x20\x7f:-][^\x00-\x1f\x7f:]*$", max_length=256)]
Ids = Annotated[dict[Account, Annotated[int, Meta(ge=0, le=LAST_ID)]], Meta(max_length=MOST_NAMES)]


class FoldersResource(
    ResourceSection,
    frozen=True,
    kw_only=True,
    forbid_unknown_fields=True,
    tag_field="kind",
    tag="folders",
):
    """Data folders that lie on one file system of the group, each mounted at its usual path."""

    brings_data: ClassVar[bool] = True
    store: Folder
    paths: Annotated[list[Folder], Meta(min_length=1, max_length=MOST_PATHS)]
    users: Ids = {}
    groups: Ids = {}
    moving_from: Name | None = None
    move_id: Name | None = None
    start_timeout: Positive = 60.0
    stop_timeout: Positive = 60.0

    def task(self) -> Task:
        """The input of this kind's program."""
        return Task(
            store=claiming.path(self.store),
            paths=list(map(claiming.path, self.paths)),
            moving_from=self.moving_from or "",
            move_id=self.move_id or "",
            stop_timeout=self.stop_timeout,
            users=self.users,
            groups=self.groups,
        )

    def commands(self) -> CommandResource:
        """A program of its own does the work, as for a `filesystem`."""
        return CommandResource(
            start=[*PROGRAM, "start"],
            stop=[*PROGRAM, "stop"],
            probe=[*PROGRAM, "probe"],
            environment={TASK: msgspec.json.encode(self.task()).decode()},
            after=self.after,
            start_timeout=self.start_timeout,
            stop_timeout=self.stop_timeout,
            checks=self.checks,
            recovery=self.recovery,
        )

    def published(self, output: bytes) -> str:
        """Return the last line, since the program is Holdfast's own."""
        return last_line_of(output)

    def claims(self) -> list[Claim]:
        """The mount points."""
        return [claim for path in self.paths for claim in claiming.mountpoint(path, "paths")]

    def ending(self) -> object:
        """What is unmounted."""
        return self.store, tuple(self.paths)

    def faults(self) -> Iterator[Fault]:
        """Folders of the system, folders within each other, and half of a move."""
        task = self.task()
        for path in task.paths:
            for fault in FilesystemResource(mountpoint=path, device=task.store).faults():
                yield Fault("paths", fault.problem, fault.cure)
        for inner, outer in permutations([task.store, *task.paths], 2):
            if within(inner, outer):
                yield Fault("paths", f"`{inner}` lies within `{outer}`", "name separate folders")
        if bool(self.moving_from) != bool(self.move_id):
            cure = "leave both as `holdfast protect --move-data` wrote them"
            yield Fault("move_id", "`moving_from` and `move_id` belong together", cure)


MEANINGS = {
    "FoldersResource": {
        "store": "the mount point of an earlier `filesystem` of the group, which holds the data",
        "paths": "where the service expects its folders; each is mounted from `STORE/files/PATH`",
        "users": "the id that each user has on the volume, such as `{ postgres = 104 }`. A node"
        " with other ids for these names translates them",
        "groups": "the same for groups",
        "moving_from": "during `holdfast protect --move-data`: the node that has the originals",
        "move_id": "during that command: tells this move from an earlier one onto the same volume",
    },
}
