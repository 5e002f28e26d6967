"""`holdfast lead`: hand the deciders' leadership, and the streams', to a place."""

import msgspec

from holdfast.bus.bus import Bus, BusError
from holdfast.bus.streams import move_stream_leaders
from holdfast.client.connection import DEFAULT_CLUSTER, Unreachable, Which
from holdfast.client.leader import hand_over
from holdfast.client.terminal import Console
from holdfast.config.model import ClusterFile


async def lead(
    place: str,
    /,
    *,
    streams: bool = False,
    json: bool = False,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Hand the deciders' leadership to a place, e.g. before maintenance. Moves no workload.

    Parameters
    ----------
    place
        The host or witness that is to lead.
    streams
        Make it the leader of the bus's streams, too.
    json
        Print the outcome as JSON: {leader, streams}; `streams`: whether it leads those, too.
    """
    where = which.find()
    bus = await where.connect()
    try:
        await hand_over(bus, place)
        if streams:
            await _move_streams(bus, where.cluster, place)
    finally:
        await bus.close()
    console = Console(highlight=False)
    if json:
        console.out(msgspec.json.encode({"leader": place, "streams": streams}).decode())
    else:
        console.print(f"{place} leads")
    return 0


async def _move_streams(bus: Bus, cluster: ClusterFile, place: str) -> None:
    try:
        await move_stream_leaders(bus, set(cluster.places()) - {place})
    except BusError as error:
        raise Unreachable(error.problem, place=error.place, cure=error.cure) from error
