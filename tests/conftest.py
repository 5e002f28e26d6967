"""Fixtures for all tests."""

import faulthandler
import gc
import os
from collections.abc import Generator
from random import Random

import pytest
from hypothesis import HealthCheck, settings

from tests.support.scheduling import set_session_nice

pytest_plugins = [
    "tests.support.nats",
    "tests.support.buses",
    "tests.support.collector",
    "tests.support.cluster_fixture",
    "tests.support.drawing",
    "tests.support.program_logs",
    "tests.support.volume_pair",
    "tests.suites.skips",
]

# How long an example takes says nothing: the machine may be busy with something else.
# The same examples in every run: a failure is one of the change, not of the day.
settings.register_profile(
    "holdfast", deadline=None, suppress_health_check=[HealthCheck.too_slow], derandomize=True
)
settings.load_profile("holdfast")

# These probes watch the whole machine, where other tests fill file systems and stall devices.
os.environ["HOLDFAST_DISABLED_PROBES"] = (
    "smart ecc raid sensor bmc libvirt steal oom kernel hung-io multipath space interface gateway"
)

CLEAN_UP = 240
"""Seconds for the clean-up of a test, above what its own deadlines add up to."""

LANES = {
    "test_docs.py": "first",
    "test_adoption.py": "first",
    "test_told_to_others.py": "first",
    "test_trace_of_a_failover.py": "first",
    "test_cannot_start.py": "first",
    "test_try.py": "first",
    "test_up.py": "second",
    "test_down.py": "second",
    "test_failover_kills.py": "second",
    "test_bad_input.py": "second",
}
"""Files that boot whole clusters. Each lane has one worker: more than two clusters at a time starve
each other, and then also take longer in sum."""
LONG = (
    *LANES,
    "test_seeds_1.py",
    "test_seeds_2.py",
    "test_seeds_3.py",
    "test_seeds_4.py",
    "test_recovery.py",
    "test_recovery_changed.py",
    "test_kinds.py",
    "test_recovery_retired.py",
    "test_volume_membership.py",
    "test_volume_creation.py",
    "test_volumes.py",
    "test_subscribers.py",
    "test_data_path_replicated.py",
    "test_kind_filesystem_watched.py",
    "test_service.py",
    "test_recovery_hung.py",
    "test_recovery_watchdog.py",
    "test_members.py",
    "test_lease_model.py",
    "test_lease.py",
    "test_messages.py",
    "test_engine.py",
    "test_rotation.py",
    "test_invariants.py",
)
"""Files that take longest, in the order in which they are handed out to workers."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--order", type=int, metavar="SEED", help="shuffle the files, and the tests of each file"
    )
    parser.addoption(
        "--lanes", action="store_true", help="with --dist loadgroup: two whole clusters at most"
    )


def pytest_configure(config: pytest.Config) -> None:
    """Linux shares the processors between sessions (autogroup). In one session, all workers and
    the services that they start would together get as much as a single nats-server.
    A session has a nice value of its own."""
    if hasattr(config, "workerinput"):
        os.setsid()
        set_session_nice(os.getpid(), os.nice(0))


@pytest.hookimpl(tryfirst=True)  # xdist reads the groups in the same hook
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """The long files first, or the order of a seed, which is the same for any subset of tests.

    The tests of a file stay together, so that they share their module's fixtures.
    """
    if config.getoption("lanes"):
        for item in items:
            item.add_marker(pytest.mark.xdist_group(LANES.get(item.path.name, _file(item))))
    seed = config.getoption("order")
    if seed is None:
        order = {name: number for number, name in enumerate(LONG)}
        # The decider's tests are short and never wait: at the end they keep every worker busy.
        items.sort(key=lambda item: item.path.parent.name == "failover_decider")
        items.sort(key=lambda item: order.get(item.path.name, len(LONG)))
        return

    def draw(name: str) -> float:
        return Random(f"{seed}/{name}").random()

    items.sort(key=lambda item: (draw(item.nodeid.partition("::")[0]), draw(item.nodeid)))
    items.sort(key=lambda item: item.path.name not in LANES)


def _file(item: pytest.Item) -> str:
    return f"{item.path.parent.name}.{item.path.stem}"


def pytest_collection_finish() -> None:
    """What was imported stays: scanning it again and again slows tests and stalls their loops."""
    gc.collect()
    gc.freeze()
    gc.set_threshold(20_000)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None]:
    """A clean-up that never ends ends its process, after which xdist starts another one: so it
    fails its own test and none of those that come after it."""
    faulthandler.dump_traceback_later(CLEAN_UP, exit=True)
    try:
        return (yield)
    finally:
        faulthandler.cancel_dump_traceback_later()
        if {"integration", "chaos", "fencing"} & set(item.nodeid.split("/")):
            gc.collect()  # a process or socket that was left open fails this test, not a later one
