"""Importing this fills the table."""

from tests.system.year.steps import (
    accidents,
    administration,
    changes,
    copies,
    disasters,
    following,
    guests,
    holders,
    keys,
    leaving,
    proxy,
    routine,
    slowness,
    views,
    witness,
)
from tests.system.year.table import TABLE

__all__ = [
    "TABLE",
    "accidents",
    "administration",
    "changes",
    "copies",
    "disasters",
    "following",
    "guests",
    "holders",
    "keys",
    "leaving",
    "proxy",
    "routine",
    "slowness",
    "views",
    "witness",
]
