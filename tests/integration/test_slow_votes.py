"""A node keeps its lease when every vote is late, as on an overloaded host."""

import asyncio
from types import SimpleNamespace

import msgspec

from holdfast import clock
from holdfast.bus import subjects
from holdfast.bus.paths import Paths
from holdfast.local.stopping import end
from holdfast.recovery.shell.journal import Journal
from holdfast.recovery.shell.lease.holder import ANSWER_WITHIN_ROUNDS, LeaseHolder
from holdfast.timing import PROFILES
from holdfast.wire import LeaseRequest, LeaseTerm, Vote
from holdfast.workloads.deadman import DeadMan
from tests.integration.test_paths import CLUSTER
from tests.support.waiting import until

TIMING = PROFILES["standard"]


async def test_late_votes_renew_the_lease_and_open_a_spare_path(make_nats, make_bus, tmp_path):
    servers = make_nats(["alpha"])
    bus, voters = await make_bus(servers, "holder"), await make_bus(servers, "voters")
    delay, changes = 0.0, []

    def voter(name):
        async def vote(request):
            await asyncio.sleep(delay)
            stored = LeaseTerm(lease=request.lease, term=request.term, holder="alpha", boot="b")
            return Vote(voter=name, round=request.round, granted=True, stored=stored)

        return vote

    for name in CLUSTER.cluster.voters:
        await voters.serve(subjects.lease(name), LeaseRequest, voter(name))
    await voters.flush()
    paths = Paths(bus, msgspec.structs.replace(CLUSTER, networks={}), "alpha", None)
    holder = LeaseHolder(
        node="alpha",
        boot="b",
        electorate=",".join(CLUSTER.cluster.voters),
        timing=TIMING,
        paths=paths,
        reject=print,
        journal=Journal(tmp_path),
        dead_man=DeadMan(),
        polled=lambda valid_until: None,
        changed=changes.append,
        maintenance=SimpleNamespace(work_until=None, off=""),
    )
    renewing = asyncio.create_task(holder.run())
    try:
        await until(lambda: changes, what="the lease is acquired")
        delay = 2 * ANSWER_WITHIN_ROUNDS * TIMING.renew_every
        renewed = clock.monotonic() + TIMING.ttl + delay
        await until(lambda: holder.valid_until > renewed or changes[1:], what="a late renewal")
    finally:
        await end(renewing)
    assert changes == ["acquired"]
    assert paths._spares["beta"].needed.is_set()
