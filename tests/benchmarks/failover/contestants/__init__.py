"""Who is measured. A newcomer is one more file, and one more line in the table below."""

from functools import partial

from tests.benchmarks.failover.contestant import Maker
from tests.benchmarks.failover.contestants.holdfast import Holdfast
from tests.benchmarks.failover.contestants.holdfast_busy import Busy
from tests.benchmarks.failover.contestants.holdfast_postgres import Postgres
from tests.benchmarks.failover.contestants.keepalived import Keepalived
from tests.benchmarks.failover.contestants.pacemaker import Pacemaker

CONTESTANTS: dict[str, Maker] = {
    "holdfast": Holdfast.fenced,
    "holdfast-busy": Busy,
    "holdfast-slow-device": Holdfast.slow_device,
    "holdfast-lease-only": Holdfast.lease_only,
    "holdfast-fast": Holdfast.fast,
    "holdfast-postgres": Postgres,
    "pacemaker": Pacemaker,
    "pacemaker-slow-device": partial(Pacemaker, slow=True),
    "keepalived": Keepalived,
}
"""In the order in which they are measured and shown."""
