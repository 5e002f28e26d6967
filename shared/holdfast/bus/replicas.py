"""Tells from a stream's own report which servers keep its replicas."""

from collections.abc import Collection, Mapping
from typing import Any

from holdfast.bus import jetstream
from holdfast.bus.bus import Bus
from holdfast.bus.streams import CALL_TIMEOUT, OWNERSHIP_STREAM, VOLUMES_STREAM, replicas
from holdfast.bus.subjects import EVENT_STREAM

MOST_LAG = 1000
_HEARD_WITHIN = 5_000_000_000
"""Nanoseconds, as JetStream reports them."""
Report = Mapping[str, Any]
"""The field `cluster` of a stream's information."""


async def reports(bus: Bus) -> list[Report]:
    """The reports of the three streams that a failover writes to. Raises BusError."""
    found = []
    for stream in (OWNERSHIP_STREAM, VOLUMES_STREAM, EVENT_STREAM):
        info = await jetstream.api(bus, f"STREAM.INFO.{stream}", {}, timeout=CALL_TIMEOUT)
        found.append(info.get("cluster", {}))
    return found


async def are_complete(bus: Bus, voters: int) -> bool:
    """Whether each stream has as many replicas as that many voters need. Raises BusError."""
    return all(len(one.get("replicas") or []) + 1 >= replicas(voters) for one in await reports(bus))


def lacks(cluster: Report, place: str, voters: Collection[str]) -> bool:
    """Whether a stream's leader misses the replica of the voter `place`.

    The result is False if the servers are not those of the voters, or if the voters are too many
    for each to keep a replica.
    """
    others, leader = cluster.get("replicas") or [], cluster.get("leader")
    if leader == place or leader not in voters or replicas(len(voters)) < len(voters):
        return False
    return not any(replica["name"] == place and _follows(replica) for replica in others)


def kept_by_others(cluster: Report, place: str, voters: Collection[str]) -> bool:
    """Whether a majority follows the stream while the server of `place` is not heard at all."""
    others = cluster.get("replicas") or []
    heard = any(replica["name"] == place and _is_heard(replica) for replica in others)
    return lacks(cluster, place, voters) and not heard and can_spare(cluster, place)


def can_spare(cluster: Report, place: str) -> bool:
    """Whether the up-to-date replicas are a majority even without that of `place`.

    An emptied server's vote counts only if all servers vote, so its store may be emptied only then.
    """
    others, leader = cluster.get("replicas") or [], cluster.get("leader")
    following = {leader, *(replica["name"] for replica in others if _follows(replica))}
    return bool(leader) and 2 * len(following - {place}) > len(others) + 1


def _is_heard(replica: Mapping[str, Any]) -> bool:
    return not replica.get("offline") and 0 < replica.get("active", 0) < _HEARD_WITHIN


def _follows(replica: Mapping[str, Any]) -> bool:
    # The replica of a busy stream is seldom `current`.
    close_behind = _is_heard(replica) and replica.get("lag", 0) < MOST_LAG
    return not replica.get("offline") and bool(replica.get("current") or close_behind)
