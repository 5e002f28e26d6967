"""Importing this fills the table."""

from tests.year.steps import accidents, changes, routine
from tests.year.table import TABLE

__all__ = ["TABLE", "accidents", "changes", "routine"]
