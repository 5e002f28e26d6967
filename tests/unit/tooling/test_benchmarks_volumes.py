"""The pure part of the benchmark of volumes: its page."""

from msgspec.structs import replace

from tests.benchmarks.volumes.copies import GIB
from tests.benchmarks.volumes.failover import Failover
from tests.benchmarks.volumes.loads import LOADS, Result
from tests.benchmarks.volumes.memory import Memory
from tests.benchmarks.volumes.report import Measurement, page
from tests.benchmarks.volumes.resync import BUSY, Commits, EmptyCopy, Resync
from tests.benchmarks.volumes.servers import MIB, NAMES, QUORUM, SYNC
from tests.benchmarks.volumes.writes import COLD, SKEWED, UNIFORM, Turn

NOTHING = Measurement(
    time="2026-01-01 00:00 UTC",
    machine={"cores": "2", "load before": "0.10"},
    seconds=2,
    load_seconds=1,
)


def test_writes_are_the_median_round_against_the_smallest_volume_of_the_same_server() -> None:
    rates = {
        (SYNC, 512 * MIB): (4000, 4000, 4000),
        (SYNC, 20 * GIB): (3000, 10, 3100),
        (QUORUM, 512 * MIB): (5000, 5000, 5000),
        (QUORUM, 20 * GIB): (4500, 4500, 4500),
    }
    turns = [
        Turn(server, area, pattern, rate)
        for (server, area), rounds in rates.items()
        for pattern in (COLD, UNIFORM, SKEWED)
        for rate in rounds
    ]
    row = "| uniform | 20 GiB | 3,000 (10 to 3,100) | 0.75 | 4,500 (4,500 to 4,500) | 0.90 |"
    assert row in page(replace(NOTHING, turns=turns))


def test_a_page_has_the_figures_of_each_part() -> None:
    run = replace(
        NOTHING,
        resyncs=[Resync(BUSY, False, 2 * GIB, 2 * GIB, 5.0, 2.0, Commits(99, 1.5, 20, 70))],
        empty=EmptyCopy(500 * GIB, 64 * MIB, 1.25, 65 * MIB),
        failovers=[Failover(20 * GIB, 3, 0.25, 9.0)],
        memory=Memory(4096 * GIB, 1000, 50 * MIB, 60 * MIB, 40 * MIB, 0.5),
        results={load: dict.fromkeys(NAMES, Result(1000, 100, 200, 50)) for load in LOADS},
    )
    text = page(run)
    assert "| cold | 2 GiB | 5.0 | 2.0 | 2.5 × |" in text
    assert "99 commits a second" in text
    assert "takes 65 MiB" in text
    assert "| 3 | 20 GiB | 0.25 | 9.0 |" in text
    assert "| primary | 50% of the resync | 60 MiB |" in text
    assert text.count("| 1,000 | 100 | 200 | 50 |") == len(LOADS) * len(NAMES)


def test_a_part_that_was_not_measured_is_named_and_has_no_section() -> None:
    text = page(replace(NOTHING, failures={"resync": "RuntimeError: no"}))
    assert "resync: not measured: RuntimeError: no" in text
    assert "##" not in text


def test_a_busy_machine_is_said() -> None:
    loaded = replace(NOTHING, others={"writes": 0.02, "resync": 0.5})
    assert "**The machine was busy during resync:" in page(loaded)
    assert "**The machine was busy" not in page(NOTHING)
