"""The standbys' rehearsals in words, for `status`, `doctor` and the page. Pure."""

from collections.abc import Iterator

from holdfast.events.sentences.words import seconds
from holdfast.wire.replies import RehearsalStatus

_UNITS = (("d", 86_400), ("h", 3600), ("min", 60))


def ago(age: float) -> str:
    """An age in its largest unit of which there are at least two."""
    unit, length = next((one for one in _UNITS if age >= 2 * one[1]), ("s", 1))
    return f"{int(age // length)} {unit} ago"


def brief(one: RehearsalStatus) -> str:
    """Such as `passed 3 d ago, answered after 1.90 s`."""
    parts = []
    if one.outcome:
        verb = "could not run" if one.outcome == "cannot" else one.outcome
        parts.append(f"{verb} {ago(one.age or 0.0)}")
    if one.outcome == "passed" and one.answered_after is not None:
        parts.append(f"answered after {seconds(one.answered_after)}")
    if one.running:
        parts.append("running now")
    elif one.overdue:
        parts.append("overdue")
    return ", ".join(parts) or "scheduled"


def command(one: RehearsalStatus) -> str:
    """The command that repeats the rehearsal."""
    return f"holdfast rehearse {one.group} --on {one.node}"


def warnings(one: RehearsalStatus) -> Iterator[tuple[str, str]]:
    """What needs attention, and the cure."""
    which = f"the rehearsal of {one.group} on {one.node}"
    again = f"`{command(one)}`"
    if one.outcome == "failed":
        yield f"{which} failed {ago(one.age or 0.0)}: {one.reason}", f"{again} shows the cause"
    if one.overdue:
        yield f"{which} is overdue: {one.overdue}", f"try {again}"
