"""Durations, times and reasons on the command line, with errors that show the expected form."""

from datetime import datetime
from typing import Annotated, Any

from cyclopts import Parameter

from holdfast.errors import HoldfastError
from holdfast.parsing.durations import in_seconds
from holdfast.parsing.times import moment

LONGEST_REASON = 200
LONGEST_MAINTENANCE = 31 * 86_400


def duration(text: str, option: str, longest: float) -> float:
    """Seconds meant by 90s, 30m, 2h or "1 h 30 min". Raises HoldfastError. Pure.

    A number alone is refused: whoever writes 30 may mean minutes.
    """
    seconds = in_seconds(text)
    if seconds is None or text.strip()[-1].isdigit():
        raise HoldfastError(
            "not a duration",
            place=f"{option} {text}",
            cure='write 90s, 30m, 2h, 1d or "1 h 30 min"',
        )
    if not 0 < seconds <= longest:
        raise HoldfastError(
            "nothing, or too long",
            place=f"{option} {text}",
            cure=f"give at most {longest / 86_400:g} days",
        )
    return seconds


def parse_since(text: str, now: datetime) -> datetime | None:
    """The time meant by `--since`; None: from the beginning. Raises HoldfastError."""
    if text.strip().lower() == "all":
        return None
    found = moment(text, now)
    if found is None:
        raise HoldfastError(
            "not a time",
            place=f"--since {text}",
            cure='write 10m, "2 hours ago", yesterday, "monday 14:30", "2026-01-31 14:30" or all',
        )
    return found


def local_time(time: str) -> str:
    """A time of the record for people: local, to the minute, as `--since` reads it again."""
    try:
        return datetime.fromisoformat(time).astimezone().isoformat(" ", "minutes")
    except ValueError, OverflowError:
        return ""


def _seconds(_: Any, tokens: Any) -> float:
    found = in_seconds(tokens[0].value)
    if found is None:
        raise ValueError('write seconds, or a duration such as 90s, 2m or "1 h 30 min"')
    return found


Timeout = Annotated[float, Parameter(converter=_seconds)]
"""An option that says how long to wait: a number of seconds, or a duration with its unit."""


def _reason(_: Any, tokens: Any) -> str:
    reason = " ".join(str(tokens[0].value).split())
    if len(reason) > LONGEST_REASON:
        raise HoldfastError(
            f"{len(reason)} letters", place="--reason", cure=f"use at most {LONGEST_REASON}"
        )
    return reason


Reason = Annotated[str, Parameter(converter=_reason)]
For = Annotated[str, Parameter(name="--for")]
Yes = Annotated[bool, Parameter(name=["--yes", "-y"], help="Do not ask for a confirmation.")]
DryRun = Annotated[bool, Parameter(help="Show the plan, and change nothing.")]
