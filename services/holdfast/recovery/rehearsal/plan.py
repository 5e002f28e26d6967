"""What recovery and the programs of a rehearsal say to each other, one JSON value in a line."""

import errno
import os
from pathlib import Path
from typing import Literal

import msgspec

from holdfast.kinds.filesystem.task import Task as Filesystem
from holdfast.kinds.folders.task import Task as Folders
from holdfast.local.rehearsing import FOLDER
from holdfast.recovery.behaviour import Surroundings
from holdfast.wire.behaviour import Behaviour, Opening, Served
from holdfast.wire.surveys import Endpoint
from holdfast.wire.views import View

MOST_LINKS = 40


class Cannot(Exception):
    """The group cannot be rehearsed. Its text is the reason, in Holdfast's own words."""

    def __init__(self, reason: str, cure: str = "", detail: str = "") -> None:
        super().__init__(reason)
        self.cure, self.detail = cure, detail


class Mounted(msgspec.Struct, frozen=True):
    """A resource that is mounted before the sandbox starts. One of the two tasks is set."""

    resource: str
    filesystem: Filesystem | None = None
    folders: Folders | None = None


Verb = Literal["boot", "start", "alive", "check", "compare", "named", "identify", "log", "run"]


class Plan(msgspec.Struct, frozen=True, kw_only=True):
    """One sandbox."""

    id: str
    systemd: bool = False
    """Whether its process 1 is systemd."""
    room: int = 0
    """Bytes that it may write outside the views."""
    mounts: list[Mounted] = []
    views: dict[str, View] = {}
    sockets: dict[str, str] = {}
    """For each volume without a file system, where the group's programs expect its socket."""
    hidden: list[str] = []
    claimed: list[str] = []
    """The mount points of all groups. An overlay on one would keep its device in use."""
    scripted: bool = False
    """Whether programs of other groups may have mounted more than that."""
    interfaces: list[str] = []
    """Those that the group names. The others are copied if they have an address."""

    @property
    def folder(self) -> Path:
        """A tmpfs that holds all mounts and all that is written."""
        return FOLDER / self.id

    @property
    def root(self) -> Path:
        """The sandbox's root, as the host sees it."""
        return self.folder / "root"

    def outside(self, path: str) -> Path:
        """A path of the sandbox, as the host sees it. No link leads out of the root."""
        found, waiting, links = self.root, path.split("/"), 0
        while waiting:
            name = waiting.pop(0)
            if name == "..":
                found = found if found == self.root else found.parent
            elif os.path.islink(found / name) and name not in ("", "."):
                if (links := links + 1) > MOST_LINKS:
                    raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), path)
                target = os.readlink(found / name)
                waiting[:0] = target.split("/")
                found = self.root if target.startswith("/") else found
            else:
                found /= name
        return found


class Request(msgspec.Struct, frozen=True, kw_only=True):
    """To the runner inside the sandbox."""

    number: int
    verb: Verb
    within: float
    group: str
    node: str
    epoch: int
    resource: str = ""
    config: msgspec.Raw = msgspec.Raw(b"null")
    command: str = ""
    since: float = 0.0
    """Of `log`: the wall time at which the resource's start began."""
    surroundings: Surroundings = Surroundings()
    ports: list[Served] = []
    """Of `compare`: those of production."""
    endpoints: list[Endpoint] = []
    """The ports for `identify`."""


class Reply(msgspec.Struct, frozen=True, kw_only=True):
    """From the runner, or with the number 0 from the program that builds the sandbox."""

    number: int = 0
    step: str = ""
    """A step begins, and another reply follows."""
    problem: str = ""
    """It may quote a program."""
    cannot: str = ""
    """Why the problem says nothing about the standby."""
    cure: str = ""
    lines: list[str] = []
    """Of `log`, `run` and `named`. Of `compare`, what was not tried. Of the build, the mount points
    that the sandbox lacks."""
    code: int = 0
    """Of `run`, the exit code; of the build, the host's id of the sandbox's process 1."""
    openings: dict[int, Opening] = {}
    """The result of `identify`, by port."""


class Examination(msgspec.Struct, frozen=True, kw_only=True):
    """Asks what the group has done to files since a wall time."""

    plan: Plan
    since: float
    production: list[Behaviour] = []
    """`named` has only what this node's configuration does not name."""
    keeps_name: bool = False
    """A resource has a `host_name`, so nothing may be named after this node."""


class Traces(msgspec.Struct, frozen=True, kw_only=True):
    """What the group has done to files."""

    used: dict[str, bool | None] = {}
    """By volume with a file system. None: it has too many files to tell."""
    unlike: str = ""
    """A sentence about data of production that the group has passed over."""
    elsewhere: str = ""
    """The folder of the node to which files like those on the volume were written."""
    log: list[str] = []
    """The last lines of the log files that were written."""
