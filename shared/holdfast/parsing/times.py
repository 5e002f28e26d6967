"""Times as people write them, and as they are shown to them: local, with their offset from UTC.

Local is what the environment of the process says (TZ, /etc/localtime).
"""

import re
from datetime import UTC, date, datetime, time, timedelta

from holdfast.parsing.durations import in_seconds

_DAYS = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_UTC = re.compile(r" ?(Z|UTC|GMT)$", re.IGNORECASE)


def moment(text: str, now: datetime) -> datetime | None:
    """The time meant; None if that is not certain.

    `10m`, `2 hours ago`, `yesterday`, `today 14:30`, `monday`, `14:30`, `2026-01-31 14:30`. A time
    without a day is the last that was; one without a zone is local.
    """
    text = " ".join(text.split())
    ago = None if text[-1:].isdigit() else in_seconds(re.sub(r"^-| ago$", "", text.lower()))
    if ago is not None:
        try:
            return now - timedelta(seconds=ago)
        except OverflowError:
            return None
    day, _, rest = text.lower().partition(" ")
    back = _days_back(day, now)
    if back is not None:
        at = _clock(rest) if rest else time()
        return None if at is None else _on(now, back, at)
    if text.lower() == "now":
        return now
    if (at := _clock(text)) is not None:
        today = _on(now, 0, at)
        return today if today <= now else _on(now, 1, at)
    return _date(text)


def future_time(text: str, now: datetime) -> datetime | None:
    """The same of the future: `02:00`, `tomorrow 02:00`, `sunday 02:00`, `in 2h`, or with a date.

    A time without a date is the next that comes. A day without a time is not certain. A local time
    that the clocks skip is taken as if they had not changed yet; of one that they repeat, the next.
    """
    text = " ".join(text.split())
    day, _, rest = text.lower().partition(" ")
    if day == "in":
        seconds = None if rest[-1:].isdigit() else in_seconds(rest)
        try:
            return None if seconds is None else now + timedelta(seconds=seconds)
        except OverflowError:
            return None
    daily = _clock(text)
    at = daily or _clock(rest)
    if at is not None:
        today = now.astimezone(at.tzinfo).date()
        week = [_next(datetime.combine(today + timedelta(days=n), at), now) for n in range(8)]
        if day in ("today", "tomorrow"):
            return week[day == "tomorrow"]
        for one in week:
            name = _DAYS[one.weekday()]
            if one > now and (daily or day in (name, name[:3])):
                return one
    return _date(text, after=now) if ":" in text else None


def shown(when: datetime, now: datetime) -> str:
    """A time that `moment` reads again: `14:30:05.123+01:00`, on another day with its date."""
    local = when.astimezone()
    day = "" if local.date() == now.astimezone().date() else f"{local.date()} "
    return day + local.timetz().isoformat(timespec="milliseconds")


def _days_back(word: str, now: datetime) -> int | None:
    if word in ("today", "yesterday"):
        return int(word == "yesterday")
    named = [index for index, day in enumerate(_DAYS) if word in (day, day[:3])]
    return (now.astimezone().weekday() - named[0]) % 7 if named else None


def _on(now: datetime, days_back: int, at: time) -> datetime:
    """A time of day, so many days ago where that time is."""
    today: date = now.astimezone(at.tzinfo).date()
    found = datetime.combine(today - timedelta(days=days_back), at)
    return found if found.tzinfo else found.astimezone()


def _next(found: datetime, now: datetime) -> datetime:
    """With its offset from UTC, and never before the local clock shows that time."""
    if found.tzinfo:
        return found
    stamps = sorted(found.replace(fold=fold).timestamp() for fold in (0, 1))
    first, second = (datetime.fromtimestamp(one, UTC).astimezone() for one in stamps)
    return first if first > now and first.replace(tzinfo=None) == found else second


def _clock(text: str) -> time | None:
    if not re.match(r"[0-9]{1,2}:[0-9]{2}", text):
        return None
    try:
        return time.fromisoformat(_UTC.sub("+00:00", "0" + text if text[1] == ":" else text))
    except ValueError:
        return None


def _date(text: str, after: datetime | None = None) -> datetime | None:
    if not re.match(r"[0-9]{4}-?[0-9]{2}-?[0-9]{2}", text):
        return None
    try:
        found = datetime.fromisoformat(_UTC.sub("+00:00", text))
        if after is not None:
            return _next(found, after)
        return found if found.tzinfo else found.astimezone()
    except ValueError, OverflowError:
        return None
