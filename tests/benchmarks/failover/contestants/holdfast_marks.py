"""When Holdfast was over with which phase, from its events. Pure."""

from collections.abc import Iterator, Sequence

from tests.benchmarks.failover.results import HOST, Mark
from tests.benchmarks.failover.times import from_rfc3339
from tests.support.follower import Seen, Wanted, event


def marks(fault: str, host: str, seen: Sequence[Seen], offset: float) -> list[Mark] | None:
    """None: not every event that is needed has been published yet.

    `seen`: the events since the fault. `offset`: wall minus monotonic time.
    """
    found = []
    for phase, fits in _host(host) if fault == HOST else _application(host):
        times = [one.envelope.time for one in seen if fits(one)]
        if not times:
            return None
        found.append(Mark(phase=phase, at=from_rfc3339(min(times)) - offset))
    return found


def notified(host: str, seen: Sequence[Seen]) -> float | None:
    """Seconds from the host's suspicion until a channel had it; None: none has had it yet."""
    suspicions = {
        one.envelope.id: from_rfc3339(one.envelope.time)
        for one in filter(event("node_suspected", node=host), seen)
    }
    sent = [
        from_rfc3339(one.envelope.time)
        for one in filter(event("notification_sent"), seen)
        if one.data["about"] in suspicions
    ]
    return min(sent) - min(suspicions.values()) if sent else None


def _host(host: str) -> Iterator[tuple[str, Wanted]]:
    """Without a device that says off, the end of the promised time is the proof."""
    revoked = event("lease_revoked", node=host)
    off = event("fence_finished", node=host, outcome="off")
    yield "detect", event("node_suspected", node=host)
    yield "fence", lambda seen: off(seen) or revoked(seen)
    yield "decide", event("order_sent", action="start")


def _application(host: str) -> Iterator[tuple[str, Wanted]]:
    yield "detect", event("health_signal", node=host, state="failed", layer="application")
    restarted, moved = event("recovery_started", node=host), event("order_sent", action="start")
    yield "decide", lambda seen: restarted(seen) or moved(seen)
