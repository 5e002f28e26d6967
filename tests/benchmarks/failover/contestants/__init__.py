"""Who is measured. A newcomer is one more file, and one more line in the table below."""

from functools import partial
from typing import NamedTuple

from tests.benchmarks.failover.contestant import Maker
from tests.benchmarks.failover.contestants.holdfast import Holdfast
from tests.benchmarks.failover.contestants.holdfast_busy import Busy
from tests.benchmarks.failover.contestants.holdfast_postgres import Postgres
from tests.benchmarks.failover.contestants.keepalived import Keepalived
from tests.benchmarks.failover.contestants.pacemaker import Pacemaker


class Entry(NamedTuple):
    """`seconds`: about how long one run of all its faults takes; the longest begins first."""

    make: Maker
    seconds: int


CONTESTANTS = {
    "holdfast": Entry(Holdfast.fenced, 13),
    "holdfast-busy": Entry(Busy, 45),
    "holdfast-slow-device": Entry(Holdfast.slow_device, 14),
    "holdfast-lease-only": Entry(Holdfast.lease_only, 18),
    "holdfast-fast": Entry(Holdfast.fast, 9),
    "holdfast-postgres": Entry(Postgres, 15),
    "pacemaker": Entry(Pacemaker, 30),
    "pacemaker-slow-device": Entry(partial(Pacemaker, slow=True), 20),
    "keepalived": Entry(Keepalived, 9),
}
"""In the order in which they are shown."""
