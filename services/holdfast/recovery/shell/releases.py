"""Releases on this node the services that `holdfast unprotect` has given to another one.

The cluster file names them in `[unprotected]`, so that a node that was down learns of them, too.
"""

import asyncio
import contextlib
import logging
import os
import subprocess
from collections.abc import Callable

from holdfast.config.model import ClusterFile, Resource
from holdfast.kinds.base import ActionFailed
from holdfast.kinds.container.section import ContainerResource
from holdfast.kinds.folders.section import PROGRAM, FoldersResource
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.kinds.vm.guard import Guard
from holdfast.kinds.vm.section import VmResource
from holdfast.local import programs
from holdfast.local.stopping import end
from holdfast.timing import backoff

RETRY_FIRST, RETRY_LONGEST = 1.0, 60.0
REMOVED_WITHIN = 60.0
_log = logging.getLogger("holdfast.recovery")


def due(cluster: ClusterFile, node: str) -> dict[str, list[Resource]]:
    """By former group, what this node is to release: nothing that a group has again. Pure."""
    kept = [one for group in cluster.groups.values() for one in group.resources.values()]
    claimed = {(claim.type, claim.name) for one in kept for claim in one.claims()}
    return {
        name: [
            one
            for one in entry.resources.values()
            if claimed.isdisjoint((claim.type, claim.name) for claim in one.claims())
        ]
        for name, entry in (cluster.unprotected or {}).items()
        if node in entry.nodes and name not in cluster.groups
    }


class Releases:
    """`dropped` says whether recovery has seen a removed group stopped here, and let go of it."""

    def __init__(
        self, cluster: Callable[[], ClusterFile], node: str, dropped: Callable[[str], bool]
    ) -> None:
        self._cluster, self._node, self._dropped = cluster, node, dropped
        self._problems: dict[str, str] = {}
        """By former group, why its last release failed; "" if it is released."""
        self._changed = asyncio.Event()

    def reconfigured(self) -> None:
        """The cluster file is another one now."""
        self._problems = {}
        self._changed.set()

    def pending(self) -> dict[str, str]:
        """By former group, why it is not released yet."""
        names = due(self._cluster(), self._node)
        found = {name: self._problems.get(name, "its release is under way") for name in names}
        return {name: problem for name, problem in found.items() if problem}

    async def run(self, booted: asyncio.Event) -> None:
        """Until it is cancelled. A new cluster file may protect the same service again."""
        await booted.wait()
        while True:
            self._changed.clear()
            work = asyncio.create_task(self._release_all(self._problems), name="releases")
            try:
                await self._changed.wait()
            finally:
                await end(work)

    async def _release_all(self, problems: dict[str, str]) -> None:
        pause = RETRY_FIRST
        while names := self.pending():
            for name, resources in due(self._cluster(), self._node).items():
                if name in names:
                    problems[name] = await self._try(name, resources)
                    if problems[name] not in ("", names[name]):
                        _log.warning("%s is not released yet: %s", name, problems[name])
            await asyncio.sleep(pause)
            pause = backoff(pause, RETRY_LONGEST)

    async def _try(self, group: str, resources: list[Resource]) -> str:
        if not self._dropped(group):
            return "not all of the group was seen to be stopped there"
        try:
            await _release(resources)
        except (ActionFailed, OSError, subprocess.TimeoutExpired) as error:
            return str(error)
        return ""


async def _release(resources: list[Resource]) -> None:
    """A container keeps the restart policy `no`: the engine would start it on old data."""
    # Recovery also runs without the extra `host`, and has then blocked nothing.
    with contextlib.suppress(ImportError):
        from holdfast.kinds.container.kind import ContainerKind

        for one in resources:
            if isinstance(one, ContainerResource):
                ContainerKind(one, "").release()
        if units := [one.name for one in resources if isinstance(one, SystemdResource)]:
            from holdfast.kinds.systemd.release import to_other_node

            await to_other_node(units)
    for one in resources:
        if isinstance(one, FoldersResource):
            await asyncio.to_thread(_remove_mount_points, one)
        elif isinstance(one, VmResource):
            await asyncio.to_thread(Guard(one.domain).retire)


def _remove_mount_points(folders: FoldersResource) -> None:
    """By the kind's program, which enters the host's mount namespace."""
    environment = os.environ | folders.commands().environment
    ended = programs.run_blocking([*PROGRAM, "remove-mount-points"], REMOVED_WITHIN, environment)
    if not ended.ok:
        raise ActionFailed(f"its mount points could not be removed: {ended.diagnosis}")
