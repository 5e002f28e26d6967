"""Durations as people write them: `30`, `30s`, `2 min`, `1h30m`, `250ms`. Pure."""

import re
from fractions import Fraction

EXAMPLES = '`30` (seconds), `"250ms"`, `"2 min"` or `"1h30m"`'
"""For messages about the cluster file."""

_UNITS = {
    "w": (Fraction(604_800), ("w", "week", "weeks")),
    "d": (Fraction(86_400), ("d", "day", "days")),
    "h": (Fraction(3600), ("h", "hr", "hrs", "hour", "hours")),
    "min": (Fraction(60), ("m", "min", "mins", "minute", "minutes")),
    "s": (Fraction(1), ("s", "sec", "secs", "second", "seconds")),
    "ms": (Fraction(1, 1000), ("ms", "msec", "msecs", "millisecond", "milliseconds")),
    "us": (Fraction(1, 1_000_000), ("us", "µs", "μs", "usec", "microsecond", "microseconds")),
}
_LENGTHS = {word: length for length, words in _UNITS.values() for word in words}
_NUMBER = r"([0-9]{1,15}(?:\.[0-9]{1,9})?)"
_PART = re.compile(rf"{_NUMBER} ?([^\W\d_]+),? ?")
_BARE = re.compile(_NUMBER)


def in_seconds(text: str) -> float | None:
    """What a text means; None if that is not certain.

    A number alone is seconds. Units fall from left to right. A capital M is none: for some tools
    it is months.
    """
    text = " ".join(text.split())
    if _BARE.fullmatch(text):
        return float(text)
    total, shorter_than, at = Fraction(0), None, 0
    while at < len(text):
        part = _PART.match(text, at)
        length = None if part is None or part[2] == "M" else _LENGTHS.get(part[2].lower())
        if part is None or length is None or (shorter_than is not None and length >= shorter_than):
            return None
        total += Fraction(part[1]) * length
        shorter_than, at = length, part.end()
    return float(total) if text else None


def spelled(seconds: float) -> str:
    """A duration in words that `in_seconds` reads again: `1 h 30 min`, `0.25 s`."""
    if seconds < 60 or seconds != int(seconds):
        return f"{seconds:g} s"
    left, parts = int(seconds), []
    for unit in ("d", "h", "min", "s"):
        count, left = divmod(left, int(_UNITS[unit][0]))
        if count:
            parts.append(f"{count} {unit}")
    return " ".join(parts)
