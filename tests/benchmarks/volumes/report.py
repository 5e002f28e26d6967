"""The figures as a page. Pure."""

import statistics
from collections.abc import Iterable, Iterator

import msgspec

from tests.benchmarks.volumes import failover, resync, writes
from tests.benchmarks.volumes.copies import GIB
from tests.benchmarks.volumes.loads import Result
from tests.benchmarks.volumes.memory import Memory
from tests.benchmarks.volumes.servers import MIB, QUORUM, SIZE, SYNC

BUSY = 0.1
"""The share of the cores, used by other programs, above which times say little."""
CASES = {
    resync.FIRST: "blank",
    resync.IDLE: "older data",
    resync.BUSY: f"older data, beside {resync.COMMITS} commits a second",
}


class Measurement(msgspec.Struct, frozen=True, kw_only=True):
    """All of one run. A part that was not measured is empty."""

    time: str
    machine: dict[str, str]
    seconds: float
    """Of each turn of `turns`."""
    load_seconds: float
    """Of each load of `results`."""
    turns: list[writes.Turn] = []
    resyncs: list[resync.Resync] = []
    empty: resync.EmptyCopy | None = None
    failovers: list[failover.Failover] = []
    memory: Memory | None = None
    results: dict[str, dict[str, Result]] = {}
    """By load and server."""
    others: dict[str, float] = {}
    """By part: the cores that other programs used meanwhile, in user mode."""
    resumed: dict[str, str] = {}
    """By part that a later run measured: its time."""
    failures: dict[str, str] = {}
    """By part or server: why it was not measured."""


def page(run: Measurement) -> str:
    """Markdown."""
    sections = (_head, _writes, _resyncs, _empty, _failovers, _memory, _loads)
    parts = ["# Speed of replicated volumes", *(text for part in sections for text in part(run))]
    parts += [f"- {name}: not measured: {why}" for name, why in run.failures.items()]
    return "\n\n".join(parts) + "\n"


def busy(run: Measurement) -> list[str]:
    """The parts during which the machine did much else."""
    most = BUSY * int(run.machine["cores"])
    return [part for part, cores in run.others.items() if cores > most]


def _head(run: Measurement) -> Iterator[str]:
    facts = ", ".join(f"{name} {value}" for name, value in run.machine.items())
    yield f"`make bench WHAT=volumes`, {run.time}: {facts}."
    if run.resumed:
        later = ", ".join(f"{part} at {time}" for part, time in run.resumed.items())
        yield f"Measured later, with `--resume`: {later}."
    if run.others:
        used = ", ".join(f"{part} {cores:.2f}" for part, cores in run.others.items())
        yield f"Cores that other programs used during each part: {used}."
    if parts := busy(run):
        yield f"**The machine was busy during {', '.join(parts)}: times there say little.**"
    yield (
        "The data paths are real, and the benchmark plays their services. All copies are files on "
        "one disk, and all processes share the machine's cores. A volume has two synchronous "
        "copies unless stated. qemu's `quorum` also sends every write and flush to two files, but "
        "keeps no log of where they may differ."
    )


def _writes(run: Measurement) -> Iterator[str]:
    if not run.turns:
        return
    rates: dict[tuple[str, int, str], list[float]] = {}
    for turn in run.turns:
        rates.setdefault((turn.pattern, turn.area, turn.server), []).append(turn.per_second)
    areas = sorted({turn.area for turn in run.turns})

    def cells(pattern: str, area: int, server: str) -> tuple[str, str]:
        found = rates[pattern, area, server]
        rate, base = statistics.median(found), statistics.median(rates[pattern, areas[0], server])
        spread = f" ({min(found):,.0f} to {max(found):,.0f})" if len(found) > 1 else ""
        return f"{rate:,.0f}{spread}", f"{rate / base:.2f}"

    yield "## Writes by size of the volume"
    yield (
        "Random 4 KiB writes at depth 1, without flushes, all over a sparse volume. The volumes "
        f"take turns of {run.seconds:g} s. The cold turn is the first on a new volume. Holdfast "
        f"then gets {writes.WARM_UP:,} uniform writes, which warm its activity log. The rounds "
        "follow at once, so they hardly show the expiry of extents. Skewed writes follow Zipf's "
        "law with "
        f"the exponent {writes.ZIPF}. Rates are the median and the range of "
        f"{len(rates[writes.UNIFORM, areas[0], SYNC])} rounds."
    )
    against = f"against {_size(areas[0])}"
    yield _table(
        ("writes", "volume", "Holdfast, per s", against, f"{QUORUM}, per s", against),
        (
            (pattern, _size(area), *cells(pattern, area, SYNC), *cells(pattern, area, QUORUM))
            for pattern in (writes.UNIFORM, writes.SKEWED, writes.COLD)
            for area in areas
        ),
    )


def _resyncs(run: Measurement) -> Iterator[str]:
    if not run.resyncs:
        return
    yield "## Resync"
    yield (
        f"All {_size(run.resyncs[0].size)} of a volume are written with random data while the "
        "standby is away. The time runs from the start of the resync until the standby is in "
        "sync. A standby with older data also saves that data in its undo log, so it writes twice "
        "as much as a plain copy. The plain copy goes to a new file on the same disk and ends with "
        "fsync; its time is the mean of one before and one after the resync. A cold page cache "
        "holds none of the data at the start, and a warm one all. Each row is one run."
    )
    yield _table(
        ("standby", "cache", "sent", "resync, s", "plain copy, s", "ratio"),
        (
            (
                *(CASES[one.case], _cache(one), _size(one.sent)),
                *(f"{one.seconds:.1f}", f"{one.plain:.1f}", f"{one.seconds / one.plain:.1f} ×"),
            )
            for one in run.resyncs
        ),
    )
    for one in run.resyncs:
        if (seen := one.commits) is not None:
            yield (
                f"With a {_cache(one)} cache the client made {seen.per_second:.0f} commits a "
                f"second, each a 4 KiB write and a flush. The median took {seen.p50:.1f} ms, the "
                f"99th percentile {seen.p99:.0f} ms and the longest {seen.longest:.0f} ms."
            )


def _empty(run: Measurement) -> Iterator[str]:
    if (copy := run.empty) is not None:
        yield "## First copy of an almost empty volume"
        yield (
            f"A sparse volume of {_size(copy.size)} holds {_size(copy.data)} in scattered pieces. "
            f"A blank standby is in sync after {copy.seconds:.1f} s, and its file then takes "
            f"{_size(copy.allocated)} on the disk."
        )


def _failovers(run: Measurement) -> Iterator[str]:
    if not run.failovers:
        return
    yield "## First write after a failover"
    yield (
        f"A client writes {failover.WRITTEN >> 10} KiB into every 4 MiB of a sparse volume, so the "
        "whole volume is in the activity log. Then the primary is killed and a standby promoted. "
        "Times run from the order to promote, and leave out the detection of the failure. The "
        "first write includes its flush. Each row is one run."
    )
    yield _table(
        ("copies", "volume", "first write, s", "third copy in sync, s"),
        (
            (
                *(str(one.copies), _size(one.area), f"{one.first_write:.2f}"),
                "" if one.in_sync is None else f"{one.in_sync:.1f}",
            )
            for one in run.failovers
        ),
    )


def _memory(run: Measurement) -> Iterator[str]:
    if (peak := run.memory) is None:
        return
    yield "## Memory"
    yield (
        f"A sparse volume of {_size(peak.size)} gets {peak.writes:,} random 4 KiB writes while its "
        "standby is away. Then the standby returns. The figures are the peak resident memory of a "
        "data path, without the kernel's page cache."
    )
    resynced = "the resync" if peak.share == 1 else f"{peak.share:.0%} of the resync"
    yield _table(
        ("data path", "after", "peak"),
        [
            ("primary", "the writes", _size(peak.alone)),
            ("primary", resynced, _size(peak.primary)),
            ("standby", resynced, _size(peak.standby)),
        ],
    )


def _loads(run: Measurement) -> Iterator[str]:
    if not run.results:
        return
    yield "## Other loads, beside nbdkit and qemu"
    yield (
        f"One run of {run.load_seconds:g} s of fio per load, so small differences mean nothing. "
        f"The servers take turns on the same two full files of {_size(SIZE)}. The first three keep "
        "one copy. `mirror` is write-blocking, to a second daemon over NBD, and flushes only its "
        "own file. CPU is the time per request, summed over a server's processes."
    )
    yield _table(
        ("load", "server", "per s", "p50 µs", "p99 µs", "CPU µs"),
        (
            (load, name, *(f"{figure:,.0f}" for figure in msgspec.structs.astuple(result)))
            for load, by_server in run.results.items()
            for name, result in by_server.items()
        ),
    )


def _cache(one: resync.Resync) -> str:
    return "warm" if one.cached else "cold"


def _size(size: int) -> str:
    if size >= 1024 * GIB:
        return f"{size / 1024 / GIB:.3g} TiB"
    return f"{size / GIB:.3g} GiB" if size >= GIB else f"{size / MIB:.0f} MiB"


def _table(head: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> str:
    lines = [f"| {' | '.join(row)} |" for row in (head, *rows)]
    return "\n".join([lines[0], "|" + "---|" * len(head), *lines[1:]])
