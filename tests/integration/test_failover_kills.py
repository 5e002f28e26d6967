"""Kill any one process at any step of a failover or a local recovery: it still completes.

Every step and every victim are enumerated. The whole list is marked `chaos`; a few of the cases
that once were hardest run every time, with leases that load cannot expire.
"""

from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from tests.support.cluster import RunningCluster
from tests.support.cluster_fixture import running
from tests.support.kills import (
    FAILOVER_STEPS,
    FAILOVER_VICTIMS,
    RECOVERY_STEPS,
    RECOVERY_VICTIMS,
    assert_one_owner_at_a_time,
    fail_over,
    recover_locally,
)

pytestmark = [pytest.mark.slow, pytest.mark.asyncio(loop_scope="module")]

RECOVERY_EVERY_TIME = {("recovery_started", "recovery"), ("health_signal", "monitor")}
EVERY_TIME = {
    ("fencing", "survivor", "failover_decider"),
    ("volume_activated", "survivor", "storage_replication"),
    ("order_accepted", "survivor", "recovery"),
}


def case(*about: str):
    if about in EVERY_TIME | RECOVERY_EVERY_TIME:
        return pytest.param("tolerant", *about, id="-".join(about))
    return pytest.param("standard", *about, id="-".join(about), marks=pytest.mark.chaos)


CASES = [case(step, *victim) for step in FAILOVER_STEPS for victim in FAILOVER_VICTIMS]
RECOVERY_CASES = [case(step, victim) for step in RECOVERY_STEPS for victim in RECOVERY_VICTIMS]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(request, tmp_path_factory):
    """A cluster of the given profile, whose ledger is killed once for each case."""
    folder = tmp_path_factory.mktemp("cluster")
    made = RunningCluster(folder, profile=request.param, attempts=50, any_moves=True)
    async with running(made) as started:
        yield started


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def proven(cluster: RunningCluster) -> AsyncIterator[RunningCluster]:
    """The cluster; at the end, its record must prove everything that was done to it."""
    yield cluster
    await cluster.audit()
    assert_one_owner_at_a_time(cluster)


@pytest.mark.draw(30)
@pytest.mark.parametrize(
    ("cluster", "step", "where", "victim"), CASES, indirect=["cluster"], scope="module"
)
async def test_a_failover_completes(
    proven: RunningCluster, step: str, where: str, victim: str
) -> None:
    await fail_over(proven, step, where, victim)


@pytest.mark.draw(8)
@pytest.mark.parametrize(
    ("cluster", "step", "victim"), RECOVERY_CASES, indirect=["cluster"], scope="module"
)
async def test_a_local_recovery_completes(proven: RunningCluster, step: str, victim: str) -> None:
    await recover_locally(proven, step, victim)
