"""Timing profiles, readings of a machine's clocks, and back-off, all in seconds."""

from datetime import UTC, datetime

import msgspec


class Timing(msgspec.Struct, frozen=True, kw_only=True):
    """One profile. The order of these times is what keeps two owners apart; see `check`."""

    ttl: float
    """How long a voter's promise to a node lasts."""
    renew_every: float
    leader_ttl: float
    """The same for the deciders' leadership, shorter: a change of leader moves no workload."""
    margin: float
    """What a holder subtracts from its lease, for drift of clock rates."""
    stop_before: float
    """A holder that could not renew begins to stop its groups this long before its lease ends."""
    kill_before: float
    """... and kills what has not stopped this long before its lease ends."""
    suspect_after: float
    pulse_every: float
    order_expiry: float
    """How long an order to a node's recovery stays valid, on the receiving node's clock."""
    frozen_after: float
    """A service that stands still this long, on a host that does not, is ended and started again.
    Where leases last (`tolerant`), recovery is then back before it would have to stop anything."""

    @property
    def stall(self) -> float:
        """A node that stands still for less moves nothing."""
        return self.ttl - self.margin - self.stop_before - self.renew_every

    def check(self) -> None:
        """Assert the order of the times on which safety rests."""
        assert 0 < self.kill_before < self.stop_before < self.ttl - self.margin
        assert self.renew_every * 3 <= self.ttl - self.margin - self.stop_before
        assert 0 < self.pulse_every * 3 <= self.suspect_after < self.ttl
        assert self.margin >= self.ttl * 0.02
        assert self.frozen_after > 5.0


PROFILES = {
    "fast": Timing(
        ttl=2.5,
        renew_every=0.25,
        leader_ttl=2.0,
        margin=0.1,
        stop_before=0.8,
        kill_before=0.4,
        suspect_after=1.0,
        pulse_every=0.2,
        order_expiry=2.0,
        frozen_after=10.0,
    ),
    # Bears a stall of 5 s: one that wakes needs up to 0.6 s for the bus and its next renewal.
    "standard": Timing(
        ttl=6.5,
        renew_every=0.25,
        leader_ttl=3.0,
        margin=0.13,
        stop_before=0.35,
        kill_before=0.2,
        suspect_after=1.5,
        pulse_every=0.25,
        order_expiry=3.0,
        frozen_after=10.0,
    ),
    "tolerant": Timing(
        ttl=15.0,
        renew_every=1.0,
        leader_ttl=6.0,
        margin=0.5,
        stop_before=4.0,
        kill_before=1.0,
        suspect_after=4.0,
        pulse_every=0.5,
        order_expiry=6.0,
        frozen_after=6.0,
    ),
}

LONGEST_TTL = max(timing.ttl for timing in PROFILES.values())
"""No version ever promised for longer: what holds where a promise's length is not known."""

for _timing in PROFILES.values():
    _timing.check()


SMALLEST_STEP = 0.1
"""Seconds. A smaller difference between two clocks comes from reading them one after the other."""


class Clocks(msgspec.Struct, frozen=True, kw_only=True):
    """One reading of a machine's clocks. It is stored with any wall time from which a wait counts.

    A later reading in the same boot tells how much time has really passed, however the wall clock
    was set meanwhile, and also if another process takes it.
    """

    boot: str = ""
    """The kernel's boot id; empty if only the wall time is known."""
    monotonic: float = 0.0
    wall: float

    @property
    def time(self) -> str:
        """Return the wall time in RFC 3339, in UTC and with microseconds."""
        then = datetime.fromtimestamp(self.wall, UTC)
        return then.isoformat(timespec="microseconds").replace("+00:00", "Z")

    def seconds_since(self, then: Clocks) -> float:
        """Return the time that has passed. Between boots it is wall time, and may be negative."""
        if self.boot and self.boot == then.boot:
            return self.monotonic - then.monotonic
        return self.wall - then.wall

    def step_since(self, then: Clocks) -> float:
        """Return by how much the wall clock was set forward: add that to the times noted `then`."""
        step = self.wall - then.wall - max(0.0, self.seconds_since(then))
        return step if abs(step) >= SMALLEST_STEP else 0.0


def wall_seconds(since: str, until: str) -> float:
    """From one wall time to another, at least 0; also 0 if one is none. For display only."""
    try:
        between = datetime.fromisoformat(until) - datetime.fromisoformat(since)
    except ValueError, TypeError:
        return 0.0
    return max(0.0, between.total_seconds())


def backoff(first: float, longest: float, times: int = 1, *, factor: float = 2.0) -> float:
    """A pause of `first` seconds after it has grown `times` times, and at most `longest`. Pure.

    Recorded decisions are replayed with this function, so its results must never change.
    """
    try:
        return float(min(first * factor**times, longest))
    except OverflowError:
        return float(longest) if first else 0.0
