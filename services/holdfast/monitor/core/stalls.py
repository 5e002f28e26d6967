"""Which block devices complete none of the requests that wait for them. Pure."""

import contextlib
from collections.abc import Iterator, Mapping
from typing import NamedTuple


class Activity(NamedTuple):
    """One device in /proc/diskstats."""

    completed: int
    waiting: int


class Device(NamedTuple):
    """A whole block device, and the names of the whole devices that it passes requests on to."""

    below: tuple[str, ...] = ()
    holds: bool = False
    """Requests wait there on purpose, or the device has a probe of its own that says why."""
    label: str = ""


Stack = Mapping[str, Device]


def activities(diskstats: str) -> dict[str, Activity]:
    """The devices that have had a request, by name."""
    found = {}
    for line in diskstats.split("\n"):
        fields = line.split()
        with contextlib.suppress(ValueError, IndexError):
            # Reads and writes, and in later kernels discards and flushes.
            completed = sum(map(int, (fields[3], fields[7], *fields[14:15], *fields[18:19])))
            if completed or fields[11] != "0":
                found[fields[2].replace("/", "!")] = Activity(completed, int(fields[11]))
    return found


class Stalls:
    """For how long each device has completed nothing."""

    def __init__(self) -> None:
        self._last: Mapping[str, Activity] = {}
        self._quiet: dict[str, float] = {}
        self.stalled: dict[str, float] = {}
        """Seconds for which requests have waited, and none has ended."""

    def take(self, now: Mapping[str, Activity], elapsed: float) -> None:
        """The next sample, `elapsed` seconds after the last."""
        same = [
            name
            for name, one in now.items()
            if name in self._last and self._last[name].completed == one.completed
        ]
        self._quiet = dict.fromkeys(now, 0.0) | {name: self._quiet[name] + elapsed for name in same}
        self.stalled = {
            name: self.stalled.get(name, 0.0) + elapsed
            for name in same
            if now[name].waiting and self._last[name].waiting
        }
        self._last = now

    def waiting(self, name: str) -> int:
        """The requests that wait for a stalled device."""
        return self._last[name].waiting

    def hung(self, stack: Stack, after: float) -> dict[str, float]:
        """The lowest devices that have stalled for `after` seconds, and for how long they have.

        A device is not at fault while one below it works, stalls or holds requests.
        """
        found = {}
        for name, seconds in self.stalled.items():
            below = set(beneath(stack, name)) - {name}
            if name not in stack or _held(stack, name) or not below.isdisjoint(self.stalled):
                continue
            # Some kernels count requests of an idle md array for ever; its members are judged.
            if not name.startswith("md"):
                found[name] = min([seconds, *(self._quiet.get(one, seconds) for one in below)])
        return {name: seconds for name, seconds in found.items() if seconds >= after}

    def blocking(self, stack: Stack, used: str, after: float) -> str:
        """The hung device that has kept the device `used` from working for so long, or "".

        A mirror or multipath device that goes on without the hung one is not blocked.
        """
        if self.stalled.get(used, 0.0) < after:
            return ""
        return min(self.hung(stack, after).keys() & set(beneath(stack, used)), default="")


def beneath(stack: Stack, name: str) -> Iterator[str]:
    """A device and all that it rests on."""
    seen, left = set(), [name]
    while left:
        if (one := left.pop()) not in seen:
            seen.add(one)
            left += stack.get(one, Device()).below
            yield one


def _held(stack: Stack, name: str) -> bool:
    return any(stack.get(one, Device()).holds for one in beneath(stack, name))
