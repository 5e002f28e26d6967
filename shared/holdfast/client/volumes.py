"""The status of volumes, requests to a node's storage service, and accepting a loss of writes."""

import asyncio
import getpass

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError, BusUnavailable
from holdfast.client.connection import Unreachable
from holdfast.client.leader import read_status, status_where
from holdfast.client.terminal import warn
from holdfast.client.volume_view import restores, size
from holdfast.clock import monotonic
from holdfast.config.model import ClusterFile, VolumeResource
from holdfast.config.volume_check import copied
from holdfast.errors import HoldfastError
from holdfast.wire import StatusReply
from holdfast.wire.volumes import AcceptLoss, MemberPulse, VolumeAnswer, VolumeRequest, VolumeStatus

ASK_TIMEOUT = 60.0
DELIVER_WITHIN = 15.0
"""Seconds: a cluster that has just been started may need them."""
POLL = 0.3
KNOWN_WITHIN = 10.0


class NotThere(HoldfastError):
    """The cluster has no such volume, or nobody serves it."""


async def ask_storage(bus: Bus, node: str, request: VolumeRequest) -> VolumeAnswer:
    """Ask a node's storage service. Raises Unreachable."""
    deadline = monotonic() + DELIVER_WITHIN
    try:
        while True:
            try:
                return await bus.request(
                    subjects.storage_admin(node), request, VolumeAnswer, timeout=ASK_TIMEOUT
                )
            except BusUnavailable:  # nobody has it, so it may be sent again
                if monotonic() > deadline:
                    raise
                await asyncio.sleep(POLL)
    except BusError as error:
        raise Unreachable(
            f"the storage service of {node} did not answer: {error.problem}",
            place=error.place,
            cure=f"does it run on {node}, with a cluster file that names the volume?",
        ) from error


async def statuses(bus: Bus, volume: str | None) -> list[VolumeStatus]:
    """Every copy of every volume, or of one. Raises Unreachable."""
    reply = await read_status(bus)
    return [status for status in reply.volumes if volume in (None, status.pulse.volume)]


async def serving(bus: Bus, volume: str) -> VolumeStatus:
    """What the volume's primary says. Raises NotThere, Unreachable."""
    found = await statuses(bus, volume)
    primaries = _primaries(found)
    if not primaries:
        if not found:
            raise unknown(volume)
        if (restore := restores(found).get(volume)) is not None:
            cure = f"wait for its end; if it was interrupted, run `{restore.command}`"
            raise NotThere("its restore has not ended", place=f"volume {volume}", cure=cure)
        raise NotThere(
            "no node serves it now",
            place=f"volume {volume}",
            cure="start its group: `holdfast start GROUP`",
        )
    return max(primaries, key=lambda one: one.pulse.epoch)


def served(found: list[VolumeStatus]) -> str:
    """Of one volume: who serves it, as a reason why no copy may be set back; empty: nobody."""
    for one in _primaries(found):
        if not one.pulse.problem:  # else its disk failed, and it answers nothing
            return f"{one.node} serves it, and has every acknowledged write"
    return ""


def _primaries(found: list[VolumeStatus]) -> list[VolumeStatus]:
    return [one for one in found if one.heard and one.pulse.role == "primary"]


def unknown(volume: str) -> NotThere:
    """What there is to say of a name that is none."""
    return NotThere(
        f"there is no replicated volume {volume}",
        place="cluster file",
        cure='`[volumes.<name>]` with `driver = "replicated"` describes one',
    )


async def accept_loss_on(bus: Bus, cluster: ClusterFile, group: str, node: str | None) -> str:
    """Put it on record for every volume whose copy on `node` lacks something, and say what.

    Returns "" when the leading decider knows, or else why not. It is refused while the volume is
    served: what its primary acknowledges from now on would be lost unstated.
    Raises HoldfastError.
    """
    if node is None:
        raise NotThere("no node is named", place="--accept-loss", cure="add `--on NODE`")
    for name in volumes_of(cluster, group):
        statuses = [one for one in (await read_status(bus)).volumes if one.pulse.volume == name]
        mine = next((one for one in statuses if one.node == node), None)
        if mine is not None and mine.pulse.standing == "in_sync":
            continue
        if reason := served(statuses):
            return f"refused: volume {name}: {reason}"
        stated = _stated(statuses, node)
        warn(f"volume {name} on {node}: {stated}")
        request = AcceptLoss(volume=name, operator=getpass.getuser(), stated=stated)
        answer = await ask_storage(bus, node, request)
        if not answer.ok:
            return f"refused: {answer.text}"
        if not await _known(bus, name, node):
            return "the leader did not learn of it in time; try again"
    return ""


def volumes_of(cluster: ClusterFile, group: str) -> list[str]:
    """The group's volumes that have a copy on each node."""
    resources = cluster.groups[group].resources if group in cluster.groups else {}
    return [
        resource.volume
        for resource in resources.values()
        if isinstance(resource, VolumeResource) and resource.volume in copied(cluster)
    ]


def _stated(statuses: list[VolumeStatus], node: str) -> str:
    """What the last primary said that the copy lacks."""
    reports = [
        member
        for status in sorted(statuses, key=lambda one: -one.pulse.epoch)
        for member in status.pulse.members
        if status.pulse.role == "primary" and member.node == node
    ]
    # DRBD counts what it could not send, but not what is on its way.
    if not reports or (reports[0].connected and statuses[0].pulse.driver == "drbd"):
        return "it is unknown how much it lacks"
    seconds = max(
        reports[0].lag_seconds if reports[0].lag_bytes else 0.0, reports[0].behind_seconds
    )
    lag = f", the last {seconds:.1f} s" if seconds else ""
    return f"when its primary was last heard, it lacked {size(_lacked(reports[0]))}{lag}"


def _lacked(member: MemberPulse) -> int:
    return max(member.behind, member.lag_bytes)


async def _known(bus: Bus, volume: str, node: str) -> bool:
    def known(reply: StatusReply) -> bool:
        return any(
            (one.node, one.pulse.volume) == (node, volume)
            and one.pulse.standing in ("accepted", "in_sync")  # promoted already
            for one in reply.volumes
        )

    return await status_where(bus, known, KNOWN_WITHIN) is not None
