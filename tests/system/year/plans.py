"""The sequences that are run: a seed's year, and one that is typed. Pure."""

import itertools
import json
import random

from tests.system.year.drawing import Arguments, Step, drawn, fixed
from tests.system.year.model import Model
from tests.system.year.steps import TABLE

FIRST_DAYS = [("deploy", {}), ("protect", {"group": "nginx"}), ("add_database", {})]


def year(seed: int, count: int) -> list[Step]:
    """It begins with the released version, which is upgraded after a few steps."""
    steps = fixed(TABLE, Model(), FIRST_DAYS)
    steps += itertools.islice(drawn(TABLE, steps[-1].after, seed), random.Random(seed).randrange(4))
    steps += fixed(TABLE, steps[-1].after, [("upgrade", {})])
    steps += itertools.islice(drawn(TABLE, steps[-1].after, seed), count)
    return steps[:count]


def typed(text: str) -> list[Step]:
    """Steps as a run prints them, between semicolons. They follow a deployment.

    That is of the released version only if an upgrade is among them.
    """
    wanted: list[tuple[str, Arguments]] = [("deploy", {})]
    for name, *words in filter(None, map(str.split, text.split(";"))):
        wanted.append((name, {key: _value(one) for key, one in (w.split("=") for w in words)}))
    version = "released" if "upgrade" in dict(wanted) else "present"
    return fixed(TABLE, Model(version=version), wanted)


def _value(word: str) -> object:
    try:
        return json.loads(word.lower())
    except ValueError:
        return word
