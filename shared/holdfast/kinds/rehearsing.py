"""The interface of a kind that a rehearsal starts from outside its sandbox.

Most kinds run unchanged inside. One whose resource belongs to a daemon of the host, such as a
container engine, has a module `rehearsal` beside `kind`, which `Outside` describes.
"""

import importlib
import importlib.util
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

from holdfast.kinds import registry
from holdfast.kinds.base import Running
from holdfast.kinds.section import ResourceSection
from holdfast.local.cgroup import Cgroup
from holdfast.wire.views import View


@dataclass(frozen=True, slots=True)
class Stage:
    """A running rehearsal, as one resource has it."""

    id: str
    node: str
    group: str
    resource: str
    resources: Mapping[str, ResourceSection]
    """All of the group, in starting order."""
    folder: Path
    """For the resource's own files: in memory, bounded, and every user can reach it."""
    notes: Path
    """The kind's folder for what `kill` and `remove` must know. It survives a reboot."""
    network: Path
    """The sandbox's network namespace, in which the checks run. No link leads out of it."""
    cgroup: Cgroup
    """The run's slice: low weights, a memory limit, and killed whole. Make a group below it."""
    reserve: Callable[[int], Awaitable[None]]
    """Raises the limit by so many bytes. Raises Unable if the node cannot spare them."""
    views: Mapping[str, View]
    """By volume. Only those of a `filesystem` are attached as devices."""
    sockets: Mapping[str, str]
    """Where this node serves each real volume."""
    outside: Callable[[str], Path]
    """Where the host has the sandbox's version of a file or folder. The group's file systems and
    folders lead to the views, and other paths to a throw-away overlay, without the node's /run,
    /dev, /proc and /sys and its network file systems. Links are followed as in the sandbox."""
    on_volume: Callable[[str], bool]
    """Whether a path lies in a file system or folder of the group."""
    check: Callable[[], Awaitable[str]]
    """Runs the resource's checks once, inside. Why one did not pass; "" if all did."""
    not_tried: Callable[[str], None]
    """Adds to what the result names as left out, such as `the published ports of web`."""


class Outside(Protocol):
    """A module `kinds.KIND.rehearsal`. Recovery calls it in its event loop, so nothing may block.

    `config` is the kind's own section.
    """

    async def refusal(self, config: Any) -> str:
        """Why this node cannot rehearse it, and the cure; "" if nothing speaks against it."""
        ...

    async def start(self, config: Any, stage: Stage) -> Running:
        """Start its copy. The caller limits the time, and then runs the checks while it `lives`,
        which it asks once more at the end of the run.

        Raises Unable if it cannot be rehearsed, and ActionFailed if it has failed.
        """
        ...

    async def explain(self, config: Any, stage: Stage) -> tuple[list[str], str]:
        """After a failure and before `kill`: its last log lines, and the cure."""
        ...

    def kill(self, id: str, notes: Path) -> None:
        """End what runs outside `Stage.cgroup`, through the kernel. Never waits or raises."""
        ...

    async def remove(self, id: str, notes: Path) -> None:
        """Leave nothing of the run, also after a reboot. Raises ActionFailed to be called again.

        Like `kill`, it is called only if the run has called `start`. The mounts are still there.
        """
        ...


def outside(kind: str) -> Outside | None:
    """The module of the kind with that name; None if it runs inside. Raises ImportError."""
    name = f"{registry.packages()[kind]}.rehearsal"
    module: Any = importlib.import_module(name) if importlib.util.find_spec(name) else None
    found: Outside | None = module
    return found
