"""`holdfast lead`: hand the deciders' leadership, and the streams', to a place."""

from holdfast.bus.bus import Bus, BusError
from holdfast.bus.streams import move_stream_leaders
from holdfast.client.arguments import Timeout
from holdfast.client.connection import DEFAULT_CLUSTER, Unreachable, Which, connected
from holdfast.client.leader import TAKE_OVER_TIMEOUT, hand_over
from holdfast.client.terminal import print_json, report
from holdfast.config.model import ClusterFile
from holdfast.console.frame.results import framed, with_reason


@framed
@with_reason("lead")
async def lead(
    place: str,
    /,
    *,
    streams: bool = False,
    json: bool = False,
    timeout: Timeout = TAKE_OVER_TIMEOUT,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Make a place the leader of the deciders, for example before maintenance. No group moves.

    The command exits with 0 if the place leads, even if it already did, and 2 if the handover is
    refused or fails.

    Parameters
    ----------
    place
        The host or witness that is to lead.
    streams
        Also make the place the leader of the bus's streams.
    json
        Print the outcome as JSON: done, changed, leader and streams.
    timeout
        How long to wait for the new leader, such as 90s or 2m.
    """
    where = which.find()
    async with connected(where) as bus:
        changed = await hand_over(bus, place, timeout)
        if streams:
            await _move_streams(bus, where.cluster, place)
    if json:
        print_json(done=True, changed=changed or streams, leader=place, streams=streams)
    else:
        report(f"{place} leads")
    return 0


async def _move_streams(bus: Bus, cluster: ClusterFile, place: str) -> None:
    try:
        await move_stream_leaders(bus, set(cluster.places()) - {place})
    except BusError as error:
        raise Unreachable(error.problem, place=error.place, cure=error.cure) from error
