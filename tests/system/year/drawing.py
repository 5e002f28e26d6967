"""The steps of a seed. Pure: the same seed gives the same steps, however many are asked for."""

import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from tests.system.year.model import Model

Arguments = dict[str, Any]


@dataclass(frozen=True)
class Kind:
    """A row of the table of steps."""

    act: Callable[..., None]
    """Takes the site and the arguments."""
    cards: int
    """How often it is in the deck."""
    choices: Callable[[Model], Sequence[Arguments]]
    """The arguments that make sense now; none: the step does not."""
    after: Callable[..., Model]
    """Takes the model and the arguments."""
    released: bool
    """Whether it is also drawn before the upgrade from the released version."""
    planned: bool
    """Whether it is planned work, which raises no critical notification."""


@dataclass(frozen=True)
class Step:
    name: str
    arguments: Arguments
    after: Model

    def __str__(self) -> str:
        return " ".join([self.name, *(f"{key}={one}" for key, one in self.arguments.items())])


def fixed(
    table: Mapping[str, Kind], model: Model, wanted: Sequence[tuple[str, Arguments]]
) -> list[Step]:
    """These steps, in this order."""
    steps = []
    for name, arguments in wanted:
        model = table[name].after(model, **arguments)
        steps.append(Step(name, arguments, model))
    return steps


def drawn(table: Mapping[str, Kind], model: Model, seed: int) -> Iterator[Step]:
    """Without end, from a shuffled deck, so that rare steps are sure to occur.

    A card that makes no sense yet goes back into the deck. A new deck follows when none does.
    """
    chance = random.Random(seed)
    deck: list[str] = []

    def choices(name: str) -> Sequence[Arguments]:
        kind = table[name]
        return kind.choices(model) if kind.released or model.version != "released" else ()

    while True:
        if not any(map(choices, deck)):
            fresh = [name for name, kind in table.items() for _ in range(kind.cards)]
            chance.shuffle(fresh)
            deck = [*dict.fromkeys(deck), *fresh]
        while not choices(name := deck.pop(0)):
            deck.insert(chance.randint(1, len(deck)), name)
        arguments = chance.choice(choices(name))
        model = table[name].after(model, **arguments)
        yield Step(name, arguments, model)
