"""Decides from the leader's status which places are alive, and whether that is known yet.

A place that has just died passes for alive until the leader misses it. A new leader begins to count
the silence of voters only when it takes over, so that may be long after the death.
"""

from weakref import WeakKeyDictionary

from holdfast.bus.bus import Bus
from holdfast.config import ClusterFile
from holdfast.wire import StatusReply

HOSTS_KNOWN_WITHIN, VOTERS_KNOWN_WITHIN = 6.0, 10.0
"""Seconds; longer than a dead host, or a dead voter, passes for alive in the slowest profile."""
_first_asked: WeakKeyDictionary[Bus, tuple[int, float]] = WeakKeyDictionary()
"""By connection, the term of the present leader and the time of its first answer."""


def heard(status: StatusReply, cluster: ClusterFile, place: str) -> bool:
    """Return whether some machine lives as that place. A witness is heard by its votes alone.

    A yes can be relied on only if the status is `certain`.
    """
    if place in cluster.witnesses:
        return place in cluster.cluster.all_voters() and place not in status.silent_voters
    return any(one.node == place and one.state == "alive" for one in status.nodes)


def certain(bus: Bus, status: StatusReply, asked: float, answered: float) -> bool:
    """Return whether the leader has heard or missed each place since `bus` first reached it.

    `asked` and `answered` are the monotonic times at which this status was requested and received.
    """
    term, since = _first_asked.get(bus, (None, 0.0))
    if term != status.leader_term:
        # The first question may have waited out an election, which must not count as waiting.
        _, since = _first_asked[bus] = status.leader_term, answered
    waited = max(0.0, asked - since)
    hosts = (node for node in status.nodes if node.boot and node.state in ("alive", "unseen"))
    hosts_known = not status.loading and all(node.silent_for <= waited for node in hosts)
    voters_known = all(silent <= waited for silent in status.voters_silent_for.values())
    return (hosts_known or waited >= HOSTS_KNOWN_WITHIN) and (
        voters_known or waited >= VOTERS_KNOWN_WITHIN
    )
