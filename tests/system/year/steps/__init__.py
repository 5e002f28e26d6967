"""Importing this fills the table."""

from tests.system.year.steps import (
    accidents,
    changes,
    copies,
    disasters,
    guests,
    holders,
    keys,
    leaving,
    proxy,
    routine,
    slowness,
    views,
)
from tests.system.year.table import TABLE

__all__ = [
    "TABLE",
    "accidents",
    "changes",
    "copies",
    "disasters",
    "guests",
    "holders",
    "keys",
    "leaving",
    "proxy",
    "routine",
    "slowness",
    "views",
]
