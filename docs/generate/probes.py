"""Writes docs/probes.md from the table of probes."""

from docs.generate.field_table import row
from holdfast.probes import ProbeName

_HEAD = """# Probes

Every [`health_signal`](events.md#health_signal) names its `probe`, and so does each problem in
`holdfast status`. The last column says what holds while the probe is `ok`, unless it describes an
event. The signal's `reason` says what is wrong. This page is generated from
`shared/holdfast/probes.py`.
"""
_TAIL = """
Checks are counted from 1, so the first is `http-1` or the like. A [kind of your own](own-kind.md)
reports under the name of the kind. [Failures](failures.md) says what to do about a signal.
"""


def page() -> str:
    """The page as Markdown."""
    rows = [row("probe", "layer", "reported by", "meaning"), "|---|---|---|---|"]
    for one in ProbeName:
        layers, reporters = ", ".join(one.layers), ", ".join(one.reporters)
        rows.append(row(f"`{one.pattern}`", layers, reporters, one.meaning))
    return "\n".join([_HEAD, *rows]) + "\n" + _TAIL
