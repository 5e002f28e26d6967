"""A host of a real cluster is emptied for work on it, and takes groups again afterwards."""

from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from holdfast.client.connection import Which
from holdfast.clock import wall_time
from holdfast.console.commands.drain import drain, ready
from holdfast.console.commands.group import stop, switchover
from holdfast.wire import StatusReply
from tests.support.cluster import RunningCluster
from tests.support.cluster_fixture import running
from tests.support.follower import event

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.chaos]

GROUPS = """
[groups.api]
nodes = ["alpha", "beta"]
together_with = ["ledger"]
[groups.api.resources.program]
kind = "process"
command = ["/bin/sleep", "1001"]

[groups.local]
nodes = ["alpha"]
[groups.local.resources.program]
kind = "process"
command = ["/bin/sleep", "1002"]
"""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[RunningCluster]:
    async with running(RunningCluster(tmp_path_factory.mktemp("drain"), extra=GROUPS)) as started:
        yield started


def owners(status: StatusReply) -> dict[str, str | None]:
    return {g.group: g.owner for g in status.groups if g.phase == "active" and not g.storing}


async def test_a_host_is_emptied_in_order_and_takes_groups_again(
    cluster: RunningCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    which = Which(state=cluster.local.state)
    # The first start goes elsewhere if alpha is heard late, or reports the machine's load first.
    status = await cluster.status_where(lambda now: "ledger" in owners(now), "the ledger runs")
    if owners(status)["ledger"] != "alpha":
        assert await switchover("ledger", to="alpha", which=which) == 0
    await cluster.status_where(lambda now: [*owners(now).values()] == ["alpha"] * 3, "all on alpha")
    began = wall_time()
    async with cluster.observed():
        assert await drain("alpha", reason="new memory", parallel=2, which=which) == 1
        said = capsys.readouterr().out
        assert "ledger runs on beta" in said
        assert "api runs on beta" in said
        assert "local: refused: no node may run it" in said
        where = {"ledger": "beta", "api": "beta", "local": "alpha"}
        await cluster.status_where(lambda now: owners(now) == where, "what can leave has left")
        seen, left = cluster.follower.since(began), event("resource_stopped")
        stopped = [one.data["group"] for one in seen if left(one)]
        assert "local" not in stopped, "it was not touched"

        assert await stop("local", which=which) == 0
        assert await drain("alpha", lasts="10m", which=which) == 0
        assert "alpha is empty" in capsys.readouterr().out
        assert await switchover("ledger", to="alpha", which=which) == 1
        assert "it is in maintenance" in capsys.readouterr().out

        assert await ready("alpha", which=which) == 0
        assert await ready("alpha", which=which) == 0, "it is"
        assert await switchover("ledger", to="alpha", which=which) == 0
        back = {"ledger": "alpha", "api": "alpha"}
        await cluster.status_where(lambda now: owners(now) == back, "what follows has followed")
    await cluster.audit()
