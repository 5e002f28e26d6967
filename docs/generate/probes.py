"""Writes docs/probes.md from the table of probes."""

from docs.generate.field_table import row
from holdfast.probes import Effect, ProbeName

_HEAD = """# Probes

Every [`health_signal`](events.md#health_signal) names its `probe`, and so does each problem in
`holdfast status`. The last column says what holds while the probe is `ok`, unless it describes an
event. The signal's `reason` says what is wrong. This page is generated from
`shared/holdfast/probes.py`.
"""
_EFFECTS = """
Checks are counted from 1, so the first is `http-1` or the like. [Failures](failures.md) says what
to do about a signal.

## Effects
The states that make `holdfast status` exit with 1, that keep `upgrade`, `deploy`, `config apply`
and `keys rotate` from restarting a place, and that are [notified](notifications.md) by default.
People hear of a state once it has lasted for the time given, and of `unknown` after at least 2 min.
A [kind of your own](own-kind.md) reports under the name of the kind, with the effect `resource`.
"""


def page() -> str:
    """The page as Markdown."""
    rows = [row("probe", "layer", "reported by", "effect", "meaning"), "|---|---|---|---|---|"]
    for one in ProbeName:
        layers, reporters = ", ".join(one.layers), ", ".join(one.reporters)
        rows.append(row(f"`{one.pattern}`", layers, reporters, one.effect.name, one.meaning))
    rows += [_EFFECTS, row("effect", "fails `status`", "stops a rollout", "notified", "otherwise")]
    rows += ["|---" * 5 + "|", *map(_effect, dict.fromkeys(one.effect for one in ProbeName))]
    return "\n".join([_HEAD, *rows]) + "\n"


def _effect(one: Effect) -> str:
    def states(names: tuple[str, ...]) -> str:
        return ", ".join(names) or "never"

    notified = states(one.notified)
    if one.notified:
        notified += f", after {one.notified_after:g} s" + (", as critical" if one.critical else "")
    if one.failed_after:
        notified += f"; failed after {one.failed_after:g} s"
    fails, stops = states(one.fails_status), states(one.stops_rollout)
    return row(one.name, fails, stops, notified, one.exemption)
