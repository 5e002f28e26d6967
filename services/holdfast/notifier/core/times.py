"""Keeps the notifier's waits independent of the wall clocks, its own and those of other machines.

Every time in `Knowledge` is by this machine's wall clock as it is set now. `follow` moves them all
when that clock is set, and `place` converts the time that another machine has given an event.
"""

from holdfast.notifier.core.troubles import Knowledge, seconds_of, time_of
from holdfast.structs import replace
from holdfast.timing import Clocks
from holdfast.wire.notifier import Acknowledgement

SKEW = 10.0
"""Seconds by which an event's time may be off, through clocks and delays, and still be believed."""


def follow(known: Knowledge, now: Clocks) -> float:
    """Move the known times by any step of the wall clock since the last call; return the time."""
    before, known.clocks = known.clocks, now
    step = now.step_since(before) if before else 0.0
    # A stored file may have no reading, and may have times in the future.
    if step or before is None:
        _move(known, step, now.wall)
    return now.wall


def is_plausible(known: Knowledge, stamp: float, now: float) -> bool:
    """Return whether an event that is read now can have been made at the time `stamp`."""
    return known.read_at - SKEW <= stamp <= now + SKEW


def place(known: Knowledge, stamp: float, now: float) -> float:
    """Return when an event counts as having happened: between the last complete read and now."""
    return min(now, stamp if is_plausible(known, stamp, now) else max(stamp, known.read_at))


def moved(given: Acknowledgement, seconds: float) -> Acknowledgement:
    """Return the acknowledgement with an end that is so many seconds later."""
    until = time_of(seconds_of(given.until, 0.0) + seconds)
    return replace(given, until=until) if seconds else given


def _move(known: Knowledge, step: float, now: float) -> None:
    def past(time: float) -> float:
        return min(time + step, now)

    known.began, known.read_at = past(known.began), past(known.read_at)
    known.returned = {name: past(at) for name, at in known.returned.items()}
    known.maintenance = {name: end and end + step for name, end in known.maintenance.items()}
    if known.leader is not None:
        known.leader.since = past(known.leader.since)
    for issued in known.issued.values():
        issued.at = past(issued.at)
    for companion in known.companions.values():
        companion.at = past(companion.at)
    for trouble in known.troubles.values():
        trouble.since, trouble.told_at = past(trouble.since), past(trouble.told_at)
        trouble.acknowledged = trouble.acknowledged and moved(trouble.acknowledged, step)
        for fault in trouble.faults.values():
            fault.since, fault.critical_since = past(fault.since), past(fault.critical_since)
            fault.doubted = fault.doubted and past(fault.doubted)
            fault.over = fault.over and past(fault.over)
