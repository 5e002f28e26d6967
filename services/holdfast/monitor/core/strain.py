"""Judges why a resource is slow, from two readings of its counters. Pure.

A resource is under strain while it waits for the processor, for memory or for I/O. A process that
is stopped or deadlocked waits for none of them, however busy its host is.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal

Scarce = Literal["cpu", "memory", "io"]

STALLED = 0.4
"""The share of the time spent waiting that explains a slow check."""
HEAVY = 0.6
"""The same for a resource without checks."""
THROTTLED = 0.2
OWN_SHARE = 0.6
"""A resource that gets this share of its processors competes mainly with itself."""
STARVED = 0.1
"""A thread that never sleeps, and runs less than this share of the time, waits for the rest."""
NEAR_IN_A_ROW = 3
"""Samples after which checks count that pass, but need over half of their deadline."""
LINGER = 30.0
"""Seconds for which a finding outlasts its last sample, so that it does not flap."""
BACKLOG = 10.0
"""Seconds that a resource gets to work off its requests once it no longer waits."""
STALLS_FOR = 15.0
"""Seconds for which slow storage may complete nothing, as while a stalled copy is taken out."""
UNEXPLAINED = 2
"""Time-outs in a row without any waiting, after which a finding excuses nothing."""


@dataclass(frozen=True, slots=True)
class Task:
    """The seconds for which a thread has run, and has waited for a processor."""

    ran: float
    waited: float
    state: str
    sleeps: int | None = None
    """How often it has given up the processor by itself; None if that is not known."""


@dataclass(frozen=True, slots=True)
class Limits:
    """How often the limits of one control group took effect."""

    own: bool
    """The group holds the resource alone. Otherwise it is a parent, or shared with others."""
    throttled: float = 0.0
    reclaims: int = 0
    above_high: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Reading:
    """The counters of a resource at one time. Times are seconds."""

    at: float
    stalls: Mapping[tuple[str, str, str], float] = field(default_factory=dict)
    """Pressure (PSI) by control group, what is scarce, and `some` or `full`."""
    tasks: Mapping[int, Task] = field(default_factory=dict)
    limits: Mapping[str, Limits] = field(default_factory=dict)
    cpus: frozenset[int] = frozenset()
    """The processors that its threads may use."""
    pids: frozenset[int] = frozenset()


@dataclass(frozen=True, slots=True)
class Strain:
    """What a resource waits for, for which share of the time, and whose fault that is."""

    scarce: Scarce
    share: float
    fault: Literal["limit", "own", "others"]
    """For memory and I/O, `others` holds only if somebody else is seen to use more."""
    limit: str = ""
    """The control group whose limit it is."""

    @property
    def text(self) -> str:
        """The beginning of a reason."""
        what = {"cpu": "a processor", "memory": "memory", "io": "I/O"}[self.scarce]
        return f"it waits for {what} {min(self.share, 1.0):.0%} of the time"


def judge(before: Reading, after: Reading, level: float = STALLED) -> Strain | None:
    """The strain between two readings; None if the resource waited less than `level`."""
    span = after.at - before.at
    if span <= 0:
        return None

    def stall(scarce: Scarce, kind: str) -> float:
        keys = [key for key in after.stalls if key[1:] == (scarce, kind) and key in before.stalls]
        return max((after.stalls[key] - before.stalls[key] for key in keys), default=0.0) / span

    ran, waited = _scheduled(before, after)
    # PSI averages over the processors, so it understates the wait of a thread that migrates.
    cpu, memory = max(stall("cpu", "some"), waited / span), stall("memory", "some")
    # Without PSI, an uninterruptible sleep is the only sign of a wait for memory.
    blocked = not after.stalls and any(task.state == "D" for task in after.tasks.values())
    for name, now in after.limits.items():
        then = before.limits.get(name, now)
        throttled = (now.throttled - then.throttled) / span
        if throttled >= THROTTLED and max(cpu, throttled if now.own else 0.0) >= level:
            return Strain("cpu", max(cpu, throttled), "limit", name)
        if (now.above_high or now.reclaims > then.reclaims) and (memory >= level or blocked):
            return Strain("memory", memory or 1.0, "limit", name)
    if memory >= level:  # before I/O, which swapping causes as well
        return Strain("memory", memory, "others")
    if cpu >= level:
        some, full = stall("cpu", "some"), stall("cpu", "full")
        if some >= level and full > 0:  # a kernel before 5.13 counts no `full`
            own = full < some / 2
        else:
            own = ran >= OWN_SHARE * span * max(1, len(after.cpus))
        return Strain("cpu", cpu, "own" if own else "others")
    io = stall("io", "full")
    return Strain("io", io, "others") if io >= level else None


def slow_disk(before: Reading, after: Reading, found: Strain | None, completed_at: float) -> bool:
    """Whether the resource waits for its storage, which has completed a request lately.

    PSI does not count a wait for a file system's journal, so a blocked thread is evidence too.
    """
    blocked = all(any(task.state == "D" for task in one.tasks.values()) for one in (before, after))
    waits = found.scarce == "io" if found else blocked
    return waits and after.at - completed_at < STALLS_FOR


def _scheduled(before: Reading, after: Reading) -> tuple[float, float]:
    """The seconds that all threads ran, and the longest wait of one of them."""
    span, ran, longest = after.at - before.at, 0.0, 0.0
    for number, now in after.tasks.items():
        then = before.tasks.get(number)
        if then is None:
            if now.ran + now.waited > span:
                continue  # not new, but beyond the number of threads that are read
            then = Task(0.0, 0.0, "")
        ran += now.ran - then.ran
        # The kernel adds a wait to the counter only when the wait ends.
        waited = span - (now.ran - then.ran) if _starved(then, now, span) else 0.0
        longest = max(longest, waited, min(span, now.waited - then.waited))
    return ran, longest


def _starved(then: Task, now: Task, span: float) -> bool:
    """Whether a thread wanted to run all the time between two readings, and hardly did."""
    if (then.state, now.state) != ("R", "R"):
        return False
    awake = now.sleeps is not None and now.sleeps == then.sleeps
    return now.ran == then.ran or (awake and now.ran - then.ran < STARVED * span)


class Findings:
    """Which findings of one resource are open. Times are monotonic seconds."""

    def __init__(self) -> None:
        self._confirmed: dict[str, float] = {}
        self._timeouts: dict[str, tuple[int, float]] = {}
        """By check that times out: the time-outs since one was explained, and an expiry."""

    def __contains__(self, probe: str) -> bool:
        return probe in self._confirmed

    def __bool__(self) -> bool:
        return bool(self._confirmed)

    def confirm(self, probe: str, now: float) -> None:
        """Open a finding, or keep it open."""
        self._confirmed[probe] = now

    def timed_out(self, check: str, *, explained: bool, next_by: float) -> None:
        """A check has exceeded its deadline. Its next result is due before `next_by`."""
        count, _ = self._timeouts.get(check, (0, 0.0))
        self._timeouts[check] = 0 if explained else count + 1, next_by

    def answered(self, check: str) -> None:
        """A check has ended within its deadline."""
        self._timeouts.pop(check, None)

    def close(self, now: float) -> list[str]:
        """Close and return the findings that are over. None ends before the time-outs that it
        explains, unless those go on although the resource no longer waits."""
        self._timeouts = {name: one for name, one in self._timeouts.items() if now < one[1]}
        counts = [count for count, _ in self._timeouts.values()]
        if any(count < UNEXPLAINED for count in counts):
            return []
        lasts = BACKLOG if counts else LINGER
        over = [probe for probe, at in self._confirmed.items() if now - at >= lasts]
        for probe in over:
            del self._confirmed[probe]
        return over
