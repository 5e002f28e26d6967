"""The steps of a restore: find and verify the image, stop, keep the present state, write, start.

The command stores nothing. A repetition learns from the cluster what is left to do.
"""

import getpass
import os
import shlex
from pathlib import Path
from typing import Literal

from holdfast.bus.bus import Bus
from holdfast.client import snapshots
from holdfast.client.configurations import newest
from holdfast.client.groups import Outcome, order, request_and_wait
from holdfast.client.leader import read_status, status_where
from holdfast.client.terminal import Console
from holdfast.client.volume_view import size
from holdfast.config.model import ClusterFile
from holdfast.console import volume_progress
from holdfast.console.progress import Progress
from holdfast.console.restore import job
from holdfast.console.restore import plan as plans
from holdfast.console.restore.plan import Plan
from holdfast.errors import HoldfastError
from holdfast.ids import uuid7
from holdfast.local.volume_image.folder import open_image
from holdfast.local.volume_image.image import Manifest
from holdfast.wire import GroupStatus, StatusReply
from holdfast.wire.images import SnapshotsReply, identity_of
from holdfast.wire.restores import RestoreVolumes

LONGEST_COMMAND = 300
STOP_ATTEMPTS = 3
"""A group that keeps failing may begin a move just before the request, which is refused then."""
LEASED_WITHIN = 30.0
"""Seconds: a restore that is repeated after a reboot may end before its node has a lease."""
READY_WITHIN = 15.0
"""Seconds for the group's former node to be heard without the mark. Then any node will do."""


class Steps:
    """Of `snapshot` or of `file`. Every method raises HoldfastError."""

    def __init__(
        self, bus: Bus, console: Console, *, snapshot: str | None, file: Path | None, timeout: float
    ) -> None:
        self._bus, self._console, self._timeout = bus, console, timeout
        self._snapshot, self._file = snapshot, file and file.absolute()

    async def prepare(self, own: ClusterFile, name: str, on: str | None) -> Plan:
        """Verify the image and all conditions. Changes nothing."""
        status = await read_status(self._bus)
        self._cluster = await newest(self._bus, own, status.configuration)
        group, nodes = plans.restorable(self._cluster, name)
        if on is not None and on not in nodes:
            cure = f"choose one of {', '.join(nodes)}"
            raise HoldfastError(f"{on} has no copy of {group}", place="--on", cure=cure)
        self._survey = await snapshots.survey(self._bus, self._cluster, group)
        node, manifest = await self._find(group, [on] if on else nodes)
        plan = plans.make(self._cluster, status, group, node, manifest)
        await job.carry_out(self._bus, node, self._request(plan, check=True))
        if self._file is not None:
            await job.verify(self._file, manifest)
        return plans.make(self._cluster, await read_status(self._bus), group, node, manifest)

    async def _find(self, group: str, nodes: list[str]) -> tuple[str, Manifest]:
        """The node that will write, and what the image holds."""
        survey = self._survey
        silent = "".join(f"; {node} does not answer" for node in survey.silent if node in nodes)
        if self._file is not None:
            here = [n for n in nodes if n in survey.replies and _is_here(survey.replies[n])]
            if not here:
                problem = f"this host has no copy that this user may write{silent}"
                cure = f"bring the image to {' or '.join(nodes)}, and run this there as root"
                raise HoldfastError(problem, place=f"group {group}", cure=cure)
            with open_image(self._file) as image:
                return here[0], image.manifest
        place = f"snapshot {self._snapshot} of {group}"
        found = [
            one for one in survey.snapshots if one.name == self._snapshot and one.node in nodes
        ]
        if not found:
            cure = "see `holdfast volume snapshot list`"
            raise HoldfastError(f"it was not found{silent}", place=place, cure=cure)
        if len(found) > 1:
            problem = f"{' and '.join(one.node for one in found)} each have one of that name"
            raise HoldfastError(problem, place=place, cure="add `--on NODE`")
        return found[0].node, await snapshots.manifest_of(self._bus, found[0])

    def to_keep(self, plan: Plan, name: str | None) -> str | None:
        """The snapshot to make first. A repetition finds that the first run has made it."""
        taken = [one for one in self._survey.snapshots if one.name == name]
        for one in taken:
            if one.problem or one.to_read is not None:
                problem = f"that snapshot on {one.node}: {one.problem or 'it is still being made'}"
                cure = "wait until `holdfast volume snapshot list` shows it complete, or delete it"
                raise HoldfastError(problem, place=f"--keep {name}", cure=cure)
        if taken and (plan.unfinished or plans.stopped_for_a_restore(plan.group)):
            return None
        if taken or (name and plan.unfinished):
            problem = "a snapshot has that name" if taken else "the present state is half restored"
            cure = "choose another name" if taken else "leave --keep out"
            raise HoldfastError(problem, place=f"--keep {name}", cure=cure)
        return name

    async def carry_out(self, plan: Plan, keep: str | None) -> bool:
        """Restore. Returns whether the group is back in its former state."""
        group, node = plan.group.group, plan.node
        status = await self._stop(group)
        try:
            plan = plans.make(self._cluster, status, group, node, plan.manifest)
            if keep is not None:
                await self._keep(group, keep)
        except HoldfastError:
            await self._undo_stop(plan, status)
            raise
        request = self._request(plan)
        image = (self._file, plan.manifest) if self._file else None
        try:
            reply = await job.carry_out(self._bus, node, request, image)
        except job.NotBegun:
            await self._undo_stop(plan, status)
            raise
        except HoldfastError as error:
            again = f"{error.cure}. {group} stays stopped; repeat `{request.command}`"
            raise HoldfastError(error.problem, place=error.place, cure=again) from error
        self._console.print(f"{group} is restored: {size(reply.changed)} differed from the image")
        return await self._resume(plan, _group(status, group))

    async def _stop(self, name: str) -> StatusReply:
        """Returns a status in which the group surely runs nowhere."""

        def at_rest(status: StatusReply) -> bool:
            group = _group(status, name)
            moves = group.storing or group.phase in ("stopping", "fencing")
            return not (status.loading or moves)

        def down(status: StatusReply) -> bool:
            group = _group(status, name)
            return at_rest(status) and group.stopped_by_operator and group.owner is None

        problem = "it does not come to rest"
        for attempt in range(STOP_ATTEMPTS):
            if (status := await status_where(self._bus, at_rest, self._timeout)) is None:
                break
            if down(status):
                return status
            if not attempt:
                self._console.print(f"stopping {name}")
            outcome = await self._ask("stop", name, reason=plans.stop_reason(_group(status, name)))
            if outcome.done and (status := await status_where(self._bus, down, self._timeout)):
                return status
            problem = f"it was not stopped: {outcome.reason}"
            if outcome.incident:
                break
        cure = "no volume is changed; see `holdfast status`"
        raise HoldfastError(problem, place=f"group {name}", cure=cure)

    async def _keep(self, group: str, name: str) -> None:
        with Progress(f"snapshot {name}") as progress:
            made = await snapshots.create_snapshot(
                self._bus, self._cluster, group, name, None, progress.update
            )
        self._console.print(f"{made.node} keeps the present state as snapshot {name}")

    async def _undo_stop(self, plan: Plan, status: StatusReply) -> None:
        if not plan.unfinished:
            self._console.print("no volume is changed")
            await self._resume(plan, _group(status, plan.group.group))

    async def _resume(self, plan: Plan, group: GroupStatus) -> bool:
        if not plans.stopped_for_a_restore(group):
            return True
        node, volumes = plans.ran_on(group), {copy.volume for copy in plan.copies}

        def unmarked(status: StatusReply) -> bool:
            heard = (one for one in status.volumes if one.heard and one.pulse.volume in volumes)
            return not (status.loading or any(one.pulse.restore for one in heard))

        await status_where(self._bus, _leased, LEASED_WITHIN)
        status = await status_where(self._bus, unmarked, READY_WITHIN)
        for one in status.volumes if status else ():
            mine = one.heard and one.node == node and one.pulse.volume in volumes
            if mine and one.pulse.unrestored:
                await self._resynced(one.pulse.volume, one.node)
        outcome = await self._ask("start", group.group, node)
        if node is not None and not outcome.phase:
            outcome = await self._ask("start", group.group)
        runs = outcome.phase == "active"
        failed = f"{group.group} did not start: {outcome.reason}"
        self._console.print(f"{group.group} is active on {outcome.owner}" if runs else failed)
        return runs

    async def _resynced(self, volume: str, node: str) -> None:
        """An async copy, or one that was behind, may need a resync before its group goes back."""

        def complete(status: StatusReply) -> bool:
            copies = {(one.pulse.volume, one.node): one.pulse for one in status.volumes}
            return (copy := copies.get((volume, node))) is None or copy.standing == "in_sync"

        self._console.print(f"waiting for the copy of {volume} on {node}")
        if await volume_progress.until_in_sync(self._bus, volume, node):
            await status_where(self._bus, complete, READY_WITHIN)

    async def _ask(
        self,
        action: Literal["start", "stop"],
        group: str,
        node: str | None = None,
        reason: str = "after a restore",
    ) -> Outcome:
        request = order(action, group, node, reason)
        return await request_and_wait(self._bus, request, self._timeout, quiet=True, itself=False)

    def _request(self, plan: Plan, *, check: bool = False) -> RestoreVolumes:
        words = ["holdfast", "volume", "restore", plan.group.group, "--on", plan.node]
        image = ["--snapshot", self._snapshot] if self._snapshot else ["--from", str(self._file)]
        command = shlex.join([*words, *image])
        if len(command) > LONGEST_COMMAND or not command.isprintable():
            command = shlex.join([*words, "--from", "FILE"])
        return RestoreVolumes(
            id=uuid7(),
            group=plan.group.group,
            volumes=plan.volumes(),
            cut_at=plan.manifest.cut_at.isoformat(),
            snapshot=self._snapshot,
            command=command,
            check=check,
            operator=getpass.getuser(),
        )


def _group(status: StatusReply, name: str) -> GroupStatus:
    for group in status.groups:
        if group.group == name:
            return group
    cure = "see `holdfast status`"
    raise HoldfastError("the leader does not know it", place=f"group {name}", cure=cure)


def _leased(status: StatusReply) -> bool:
    return all(node.lease_valid for node in status.nodes if node.state == "alive")


def _is_here(node: SnapshotsReply) -> bool:
    try:
        same = identity_of(node.state_folder) == node.identity
        return same and os.access(node.state_folder, os.W_OK)
    except OSError:
        return False
