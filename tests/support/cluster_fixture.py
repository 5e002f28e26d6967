"""Fixture `cluster`; a failed test that used one shows its events and logs. A pytest plugin."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Generator

import pytest
import pytest_asyncio

from tests.support.cluster import RunningCluster

STOPPED_WITHIN = 120.0
STANDARD = pytest.mark.parametrize("cluster", ["standard"], indirect=True)
"""For tests about the times of the standard profile."""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> AsyncIterator[RunningCluster]:
    """One cluster for all tests of a module; each leaves it healthy. Parameter: its profile."""
    profile = getattr(request, "param", "tolerant")
    made = RunningCluster(tmp_path_factory.mktemp("cluster"), profile=profile)
    async with running(made) as started:
        yield started


@contextlib.asynccontextmanager
async def running[Cluster: RunningCluster](made: Cluster) -> AsyncIterator[Cluster]:
    """Started, and stopped whatever happens."""
    try:
        await made.start()
        yield made
    except BaseException as error:
        for title, text in made.story():
            error.add_note(f"--- {title}\n{text}")
        raise
    finally:
        async with asyncio.timeout(STOPPED_WITHIN):
            await made.stop()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    """No test sees the work that an earlier test left to a shared cluster."""
    for cluster in _clusters_of(item):
        cluster.loop.run_until_complete(cluster.quiescent())


def _clusters_of(item: pytest.Item) -> set[RunningCluster]:
    used = getattr(item, "funcargs", {}).values()
    return {each for each in used if isinstance(each, RunningCluster)}


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Show what the cluster said beside the failure of a test that used one."""
    report = yield
    if report.failed and report.when == "call":
        for cluster in _clusters_of(item):
            report.sections += cluster.story()
    return report
