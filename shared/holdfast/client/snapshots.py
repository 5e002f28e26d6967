"""Finds the snapshots of all nodes and the copy for a new image, and asks for changes."""

import asyncio
import contextlib
import getpass
import re
from collections.abc import Callable
from typing import NamedTuple

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.client import terminal
from holdfast.client.connection import Unreachable
from holdfast.clock import monotonic
from holdfast.config.model import ClusterFile
from holdfast.errors import HoldfastError
from holdfast.local.volume_image.image import Manifest
from holdfast.wire import Refused, StatusReply, StatusRequest
from holdfast.wire.images import (
    FLUSH_WITHIN,
    CreateSnapshot,
    ImageAnswer,
    Snapshot,
    SnapshotChange,
    SnapshotsReply,
    SnapshotsRequest,
    ranked,
)

ASK_TIMEOUT = 5.0
CHANGE_TIMEOUT = 60.0 + FLUSH_WITHIN
FIRST_POLL, POLL = 0.05, 0.5
STALLED_AFTER = 120.0
SILENT = "its storage service does not answer"


class NoImage(HoldfastError):
    """A snapshot or an export was refused, or has failed."""


class Survey(NamedTuple):
    """What the nodes say of a group, or of all."""

    replies: dict[str, SnapshotsReply]
    silent: list[str]

    @property
    def snapshots(self) -> list[Snapshot]:
        """Of all nodes that answered, oldest first."""
        found = (one for reply in self.replies.values() for one in reply.snapshots)
        return sorted(found, key=lambda one: (one.group, one.cut_at, one.node))

    def group(self, name: str) -> str:
        """The group that a group's or a volume's name means. Raises HoldfastError."""
        if not self.replies:
            cure = "see `holdfast status`; finish an upgrade that is under way"
            raise Unreachable(SILENT, place=", ".join(self.silent), cure=cure)
        named = (reply.group for reply in self.replies.values())
        if group := next(filter(None, [*named, *(one.group for one in self.snapshots)]), ""):
            return group
        cure = "`holdfast status` lists the groups"
        raise HoldfastError("there is no such group, nor a volume of one", place=name, cure=cure)

    def sources(self, group: str, node: str | None = None) -> list[str]:
        """The nodes that can make an image, standbys first, suspect ones last; or `node` alone.

        Raises NoImage if there is none.
        """
        reasons = {name: reply.unfit for name, reply in self.replies.items()}
        reasons |= dict.fromkeys(self.silent, SILENT)
        if node is not None:
            if node not in reasons:
                cure = f"choose one of {', '.join(reasons)}"
                raise HoldfastError(f"there is no node {node}", place="--on", cure=cure)
            reasons = {node: reasons[node]}
        if fit := [name for name in ranked(self.replies) if name in reasons]:
            return fit
        raise NoImage(
            "; ".join(f"{name}: {reason}" for name, reason in sorted(reasons.items())),
            place=f"group {group}",
            cure="an image needs a node whose copies are in sync; see `holdfast volume status`",
        )


async def survey(bus: Bus, cluster: ClusterFile, name: str) -> Survey:
    """Ask every node about a group, a volume's group, or all. It needs no leading decider."""
    nodes = sorted(cluster.nodes)
    with contextlib.suppress(BusError):  # the local file may lack a node that was added
        status = await bus.request(
            subjects.admin("decider"), StatusRequest(), StatusReply, timeout=ASK_TIMEOUT
        )
        nodes = sorted(one.node for one in status.nodes) or nodes
    replies = await asyncio.gather(*(_ask(bus, node, name) for node in nodes))
    answered = {node: reply for node, reply in zip(nodes, replies, strict=True) if reply}
    return Survey(answered, [node for node in nodes if node not in answered])


async def manifest_of(bus: Bus, snapshot: Snapshot) -> Manifest:
    """Raises NoImage."""
    reply = await _ask(bus, snapshot.node, snapshot.group, snapshot.name)
    if reply is None or reply.manifest is None:
        problem = SILENT if reply is None else snapshot.problem or "it is not complete"
        place = f"snapshot {snapshot.name} on {snapshot.node}"
        raise NoImage(problem, place=place, cure="see `holdfast volume snapshot list`")
    return reply.manifest


async def _ask(bus: Bus, node: str, name: str, snapshot: str = "") -> SnapshotsReply | None:
    request = SnapshotsRequest(name=name[:200], snapshot=snapshot)
    try:
        return await bus.request(
            subjects.storage_admin(node), request, SnapshotsReply, timeout=ASK_TIMEOUT
        )
    except BusError:
        return None


async def change(bus: Bus, node: str, request: SnapshotChange) -> ImageAnswer:
    """Sent once. Raises Unreachable."""
    try:
        answer: ImageAnswer | Refused = await bus.request(
            subjects.storage_admin(node), request, ImageAnswer | Refused, timeout=CHANGE_TIMEOUT
        )
    except BusError as error:
        raise Unreachable(
            f"the storage service of {node} did not answer: {error.problem}",
            place=error.place,
            cure="see `holdfast status`, and whether the request took effect, before you retry",
        ) from error
    if isinstance(answer, Refused):
        raise Unreachable(answer.reason, place=node, cure="use the folder of an active operator")
    return answer


def check_name(name: str, *, place: str) -> None:
    """Raises HoldfastError unless a snapshot may have that name."""
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9_-]{0,63}", name):
        cure = "use at most 64 letters, digits, `-` and `_`, and begin with a letter or digit"
        raise HoldfastError("this is no name for a snapshot", place=place, cure=cure)


def warn(node: str, suspect: str) -> None:
    """Say on standard error why the node's copy is suspect, if it is."""
    if suspect:
        terminal.warn(f"warning: {node}: {suspect}")


def warn_unflushed(image: Snapshot | Manifest) -> None:
    """Say on standard error if the image may lack the latest writes."""
    if not image.flushed:
        # For 1.1.0: it has no flush.
        earlier = f"{image.node} still has version 1.1.0, which does not flush a running group"
        problem = image.flush_problem or earlier
        terminal.warn(f"warning: the image may lack the latest writes: {problem}")


async def create_snapshot(
    bus: Bus,
    cluster: ClusterFile,
    group: str,
    name: str,
    node: str | None,
    progress: Callable[[int, int], None],
    timeout: float = STALLED_AFTER,
) -> Snapshot:
    """Make a snapshot on a suitable node, and wait until it is complete. Raises HoldfastError."""
    found = await survey(bus, cluster, group)
    group = found.group(group)
    for one in found.snapshots:
        if one.name == name:
            cure = f"choose another name, or `holdfast volume snapshot delete {group} {name}`"
            raise NoImage(f"{one.node} has one of that name", place=f"snapshot {name}", cure=cure)
    # A standby that refuses does not hand the load to the owner unasked.
    node = found.sources(group, node)[0]
    warn(node, found.replies[node].suspect)
    answer = await change(
        bus, node, CreateSnapshot(group=group, name=name, operator=getpass.getuser())
    )
    if answer.problem:
        raise NoImage(answer.problem, place=node, cure=answer.cure)
    return await _completed(bus, node, group, name, progress, timeout)


async def _completed(
    bus: Bus, node: str, group: str, name: str, progress: Callable[[int, int], None], timeout: float
) -> Snapshot:
    place, done, moved_at, pause = f"snapshot {name} on {node}", 0, monotonic(), FIRST_POLL
    while monotonic() - moved_at < timeout:
        await asyncio.sleep(pause := min(POLL, 1.5 * pause))
        if (reply := await _ask(bus, node, group)) is None:
            continue
        mine = next((one for one in reply.snapshots if one.name == name), None)
        if mine is None:
            failed = reply.failed
            known = failed is not None and (failed.group, failed.name) == (group, name)
            problem = failed.problem if failed and known else "it was interrupted"
            cure = "nothing of it is kept; remove the cause, or use `--on` or `volume export`"
            raise NoImage(problem, place=place, cure=cure)
        if mine.to_read is None:
            return mine
        if mine.stored != done:
            done, moved_at = mine.stored, monotonic()
            progress(done, mine.to_read)
    cure = "see `holdfast status` and `holdfast volume snapshot list`: it may still be completed"
    raise NoImage(f"no progress for {timeout:g} s", place=place, cure=cure)
