"""What can be wrong with a cluster file, as values; all of it is told at once."""

import difflib
from collections.abc import Iterable

import msgspec

from holdfast.errors import HoldfastError

_COMPARED = 80
"""Characters of a wrong name: comparing costs their square."""


class Problem(msgspec.Struct, frozen=True, kw_only=True):
    """One thing wrong. `key` is the path in the file, e.g. `groups.ledger.resources.web.kind`.

    `line` is that of the key, or of the table in which it is missing; None if it has none.
    """

    key: str
    problem: str
    cure: str
    line: int | None = None


class ConfigError(HoldfastError):
    """The cluster file cannot be used; `problems` holds every reason, the first is the text's."""

    def __init__(self, file: str, problems: list[Problem]) -> None:
        first, *others = problems
        super().__init__(first.problem, place=_place(file, first), cure=first.cure)
        self.file = file
        self.problems = problems
        self.args = ("\n".join([str(self), *(_line(file, other) for other in others)]),)

    def each(self) -> list[HoldfastError]:
        """One error for each problem."""
        return [ConfigError(self.file, [one]) for one in self.problems]


def _line(file: str, problem: Problem) -> str:
    return f"{_place(file, problem)}: {problem.problem}\n  cure: {problem.cure}"


def _place(file: str, problem: Problem) -> str:
    """`cluster.toml:12: nodes.alpha.address`, which editors open at that line."""
    place = file if problem.line is None else f"{file}:{problem.line}"
    return f"{place}: {problem.key}" if problem.key else place


def did_you_mean(wrong: str, known: Iterable[str]) -> str:
    """A cure for a name nobody knows: the closest known one, or all of them."""
    names = sorted(known)
    close = closest(wrong, names)
    if close:
        return f"did you mean `{close}`?"
    return f"use one of: {', '.join(names)}" if names else "remove it"


def closest(wrong: str, known: Iterable[str]) -> str | None:
    """The known name that is most like it; None if none is."""
    folded = {name.lower().replace("_", "-"): name for name in known}
    meant = wrong[:_COMPARED].lower().replace("_", "-")
    found = difflib.get_close_matches(meant, folded, n=1)
    return folded[found[0]] if found else None
