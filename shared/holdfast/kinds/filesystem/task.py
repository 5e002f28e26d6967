"""The input of this kind's program, passed in the environment because options may hold secrets."""

import os
from typing import Literal

import msgspec

TASK, SOCKET = "HOLDFAST_FILESYSTEM", "HOLDFAST_VOLUME_SOCKET"
"""SOCKET: where this node's data path serves the volume."""
FIRST, ALONE = "first", "alone"
"""Arguments of `try`: the group runs nowhere; no earlier resource could bring its device."""
BIND = "bind"
DEVICES = "/dev/holdfast"
"""Has a link to the device of each mounted volume."""
GROWABLE = ("ext3", "ext4", "xfs", "btrfs")
"""The types that follow the size of their volume."""
GROWN = "has grown"
"""How the last line of `grow` ends if the file system is larger than before."""
_TAGS = {tag: f"/dev/disk/by-{tag.lower()}/" for tag in ("UUID", "LABEL", "PARTUUID", "PARTLABEL")}


class Problem(Exception):
    """It cannot be done, or nobody can tell. Its text is the reason and the cure, for people."""


class Holder(msgspec.Struct, frozen=True):
    """Something that would keep a file system from being unmounted."""

    subject: str
    """The same text for the same holder at each search."""
    text: str
    """For people, with the cure."""
    pid: int = 0


class Task(msgspec.Struct, frozen=True, kw_only=True):
    """One file system and where it belongs."""

    mountpoint: str
    volume: str = ""
    device: str = ""
    type: str = ""
    options: str = ""
    check: Literal["safe", "repair", "never"] = "safe"
    locks: list[str] = []
    stop_timeout: float = 60.0

    @property
    def name(self) -> str:
        """What it is, for people."""
        return f"volume {self.volume}" if self.volume else self.device

    @property
    def storage(self) -> list[str]:
        """For `Progress`. The device also shows a check before the mount, and an unmount."""
        device = f"{DEVICES}/{self.volume}" if self.volume else path_of(self.device)
        return [self.mountpoint, device] if device.startswith("/dev/") else [self.mountpoint]

    @property
    def binds(self) -> bool:
        """Whether it is a folder of a file system that stays mounted elsewhere."""
        return self.type == BIND or not {"bind", "rbind"}.isdisjoint(self.options.split(","))

    @property
    def read_only(self) -> bool:
        """Whether it was asked for like this."""
        return "ro" in self.options.split(",")


def path_of(device: str) -> str:
    """As mount takes it; tags as the links that udev makes for them."""
    tag, equals, value = device.partition("=")
    if not equals or tag not in _TAGS:
        return device
    return _TAGS[tag] + value.strip("\"'").replace("/", r"\x2f").replace(" ", r"\x20")


def given() -> Task:
    """From the environment, on this node."""
    task = msgspec.json.decode(os.environ[TASK], type=Task)
    node = os.environ.get("HOLDFAST_NODE", "")
    return on_node(task, node)


def on_node(task: Task, node: str) -> Task:
    """With the node's name where it belongs."""
    return msgspec.structs.replace(
        task,
        mountpoint=task.mountpoint.replace("{node}", node),
        device=task.device.replace("{node}", node),
    )
