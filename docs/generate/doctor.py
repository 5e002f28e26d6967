"""Writes the table in docs/doctor.md from the doctor's checks."""

import re

from docs.generate.field_table import row
from holdfast.console.doctor.checks import CHECKS

_TABLE = re.compile(r"^\| Check \|.*?\n\n", re.MULTILINE | re.DOTALL)


def with_table(page: str) -> str:
    """Return the page with a fresh table of checks."""
    rows = [row("Check", "What it looks for", "Told by", "Otherwise"), "|---|---|---|---|"]
    for name, check in CHECKS.items():
        probes = ", ".join(f"`{probe}`" for probe in check.told_by)
        rows.append(row(f"`{name}`", check.finds, probes, check.otherwise))
    before, after = _TABLE.split(page)
    return "\n".join([before + rows[0], *rows[1:], "", after])
