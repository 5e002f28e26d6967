"""The figures of one run, as idle.json holds them. Pure."""

from collections.abc import Sequence
from itertools import pairwise
from statistics import median

import msgspec

from tests.benchmarks.idle.counters import Counters

OWNER, STANDBY, WITNESS = ROLES = ("owner", "standby", "witness")


class Cost(msgspec.Struct, frozen=True, kw_only=True):
    """Of one program, or of all on a node. Rates are per second."""

    percent: float
    """Of one core."""
    wakeups: float
    sent: float
    received: float
    mebibytes: float


class Place(msgspec.Struct, frozen=True, kw_only=True):
    """One node over all windows."""

    role: str
    leads: str
    programs: dict[str, Cost]
    packets: float
    windows: list[float]
    """The percent of all its programs in each window."""

    @property
    def total(self) -> Cost:
        """Of all its programs."""
        sums = {
            name: sum(getattr(one, name) for one in self.programs.values())
            for name in Cost.__struct_fields__
        }
        return Cost(**sums)


class Result(msgspec.Struct, frozen=True, kw_only=True):
    """One contestant."""

    title: str
    versions: dict[str, str]
    places: list[Place]

    def of_a_host(self, figure: str) -> float:
        """The mean of the two hosts."""
        hosts = [one for one in self.places if one.role != WITNESS]
        return sum(getattr(one.total, figure) for one in hosts) / len(hosts)


class Measurement(msgspec.Struct, frozen=True, kw_only=True):
    """One run."""

    taken: str
    machine: dict[str, str]
    seconds: float
    bystanders: int
    holdfast: Result
    pacemaker: Result
    status: list[float]
    """Seconds that each `holdfast status` took."""

    @property
    def status_median(self) -> float:
        """Of `status`."""
        return median(self.status)


def place(role: str, leads: str, readings: Sequence[Counters]) -> Place:
    """From the readings at the borders of the windows. Only what lived throughout is a program."""
    first, last = readings[0], readings[-1]
    names = sorted(name for name in first.seconds if all(name in one.seconds for one in readings))
    took = last.at - first.at

    def rate(counter: str, name: str) -> float:
        before, after = (getattr(one, counter).get(name, 0) for one in (first, last))
        return (after - before) / took

    programs = {
        name: Cost(
            percent=100 * rate("seconds", name),
            wakeups=rate("wakeups", name),
            sent=rate("sent", name),
            received=rate("received", name),
            mebibytes=last.memory[name] / 2**20,
        )
        for name in names
    }
    windows = [
        100 * sum(end.seconds[name] - begin.seconds[name] for name in names) / (end.at - begin.at)
        for begin, end in pairwise(readings)
    ]
    packets = (last.packets - first.packets) / took
    return Place(role=role, leads=leads, programs=programs, packets=packets, windows=windows)
