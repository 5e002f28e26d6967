"""The table of steps, which the modules in steps/ fill.

To add one, write a function with `@step`. It gets the site and the drawn arguments, and says with
`site.disturbs` what it may restart. The check of everything follows by itself.
"""

import itertools
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from tests.system.year.drawing import Arguments, Kind
from tests.system.year.model import Model

TABLE: dict[str, Kind] = {}


def step(
    cards: int,
    choices: Callable[[Model], Sequence[Arguments]] = lambda model: [{}],
    after: Callable[..., Model] = lambda model, **_: model,
    *,
    released: bool = False,
    planned: bool = True,
) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """`Kind` explains the parameters. More than 92 cards in all do not fit into 100 steps."""

    def add(act: Callable[..., None]) -> Callable[..., None]:
        TABLE[act.__name__] = Kind(act, cards, choices, after, released, planned)
        return act

    return add


def each(**values: Iterable[Any]) -> list[Arguments]:
    """Every combination."""
    return [dict(zip(values, one, strict=True)) for one in itertools.product(*values.values())]


def when(condition: object) -> list[Arguments]:
    return [{}] if condition else []
