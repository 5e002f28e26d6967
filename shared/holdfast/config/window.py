"""Calendar windows such as `Mon-Fri 02:00-04:00`: the only use of wall time that decides anything.

Days are those on which a window begins; without any it is every day. One that ends at or before
its beginning goes on past midnight. It is open from its first minute until before its last.
"""

import re
from dataclasses import dataclass
from datetime import UTC, datetime, tzinfo
from zoneinfo import ZoneInfo

from holdfast.parsing.text import DASHES, plain

DAY = 24 * 60
_FORM = re.compile(r"(?:(?P<days>[A-Za-z,-]+) ?)?(\d\d?):(\d\d)-(\d\d?):(\d\d)", re.ASCII)
_DAYS = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")


@dataclass(frozen=True, slots=True)
class Window:
    """Minutes of the day, and the weekdays (Monday is 0) on which it begins."""

    days: frozenset[int]
    start: int
    end: int

    def open_at(self, local: datetime) -> bool:
        """Whether it is open at this local wall time."""
        minute, day = local.hour * 60 + local.minute, local.weekday()
        if self.start < self.end:
            return day in self.days and self.start <= minute < self.end
        began_yesterday = (day - 1) % 7 in self.days and minute < self.end
        return began_yesterday or (day in self.days and minute >= self.start)


def parse(text: str) -> Window | None:
    """The window that a text means, however its days and dashes are written; None if it is none."""
    text = re.sub(f"[{''.join(DASHES)}]", "-", plain(text))
    found = _FORM.fullmatch(re.sub(r"\s*([-,])\s*", r"\1", " ".join(text.split())))
    if found is None:
        return None
    hour, minute, last_hour, last_minute = (int(part) for part in found.groups()[1:])
    start, end = hour * 60 + minute, last_hour * 60 + last_minute
    days = _days(found["days"]) if found["days"] else frozenset(range(7))
    if days is None or max(minute, last_minute) > 59 or start >= DAY or end > DAY:
        return None
    return Window(days=days, start=start, end=end)


def time_zone(name: str) -> tzinfo:
    """The zone of that name. Raises KeyError, or ValueError for what cannot be a name."""
    return UTC if name == "UTC" else ZoneInfo(name)


def _days(text: str) -> frozenset[int] | None:
    found: set[int] = set()
    for part in text.split(","):
        first, dash, last = part.partition("-")
        begin, end = _day(first), _day(last if dash else first)
        if begin is None or end is None:
            return None
        count = (end - begin) % 7
        found |= {(begin + offset) % 7 for offset in range(count + 1)}
    return frozenset(found)


def _day(name: str) -> int | None:
    found = [index for index, day in enumerate(_DAYS) if name.lower() in (day, day[:3])]
    return found[0] if found else None
