"""Who is measured. A newcomer is one more file, and one more line in the table below."""

from functools import partial
from typing import NamedTuple

from tests.benchmarks.failover.contestant import Maker
from tests.benchmarks.failover.contestants.haproxy import HoldfastHaproxy, KeepalivedHaproxy
from tests.benchmarks.failover.contestants.holdfast import Holdfast
from tests.benchmarks.failover.contestants.holdfast_busy import Busy
from tests.benchmarks.failover.contestants.holdfast_postgres import Postgres
from tests.benchmarks.failover.contestants.keepalived import Keepalived
from tests.benchmarks.failover.contestants.pacemaker import Pacemaker


class Entry(NamedTuple):
    """`seconds`: about how long one run of all its faults takes; the longest begins first.

    `alone`: measured without another cluster beside it.
    """

    make: Maker
    seconds: int
    alone: bool = False


CONTESTANTS = {
    "holdfast": Entry(Holdfast.fenced, 12),
    "holdfast-busy": Entry(Busy, 37, alone=True),
    "holdfast-slow-device": Entry(Holdfast.slow_device, 13),
    "holdfast-lease-only": Entry(Holdfast.lease_only, 18),
    "holdfast-fast": Entry(Holdfast.fast, 7),
    "holdfast-postgres": Entry(Postgres, 25, alone=True),
    "pacemaker": Entry(Pacemaker, 27, alone=True),
    "pacemaker-tuned": Entry(partial(Pacemaker, tuned=True), 12),
    "pacemaker-slow-device": Entry(partial(Pacemaker, slow=True), 17),
    "keepalived": Entry(Keepalived, 7),
    "holdfast-haproxy": Entry(HoldfastHaproxy, 15, alone=True),
    "keepalived-haproxy": Entry(KeepalivedHaproxy, 14, alone=True),
}
"""In the order in which they are shown."""
