"""What a row's events amount to, whether that is right, and the page of all results. Pure."""

import json
from dataclasses import dataclass
from pathlib import Path

from tests.system.causes.table import (
    FAILOVER,
    FAULTS,
    HARMLESS,
    NONE,
    RELOCATE,
    RESET,
    RESTART,
    ROWS,
    SWITCHOVER,
)

RESULTS = Path(__file__).parents[3] / "docs/evidence/causes.json"
GOAL = 0.95
_MOVES = {"failover": FAILOVER, "switchover": SWITCHOVER, "relocate": RELOCATE}
_HARM = (NONE, RESTART, RESET, SWITCHOVER, RELOCATE, FAILOVER)
"""Actions, by how much they disturb a service."""


@dataclass(frozen=True)
class Result:
    cause: str
    object: str
    action: str
    seconds: float
    """From the injection until the cause was seen to be named."""
    names_object: bool = True
    cleared: bool = True
    """The finding ended by itself when the fault did."""


def of_type(events, name):
    return [one["data"] for one in events if one["type"] == f"holdfast.{name}.v1"]


def action(events):
    """The most disturbing thing that Holdfast began."""
    done = [_MOVES.get(one["kind"], RESTART) for one in of_type(events, "decision_made")]
    if of_type(events, "recovery_started"):
        responses = [one["response"] for one in of_type(events, "cause_diagnosed")]
        done.append(RESET if "reset" in responses else RESTART)
    else:  # the move for an unserved volume is a relocation too, but follows no restart
        done = [SWITCHOVER if one == RELOCATE else one for one in done]
    return max(done, key=_HARM.index, default=NONE)


def right(row, result):
    if not row.cause:
        return result.action == NONE
    expected = (result.cause, result.action) == (row.cause, row.action)
    return expected and result.names_object and result.cleared


def harmful(row, result):
    """Whether the service was disturbed more than the fault calls for."""
    return _HARM.index(result.action) > _HARM.index(row.action)


def meets_goal(results):
    faults = [right(ROWS[name], one) for name, one in results.items() if ROWS[name].cause]
    harm = any(harmful(ROWS[name], one) for name, one in results.items())
    return sum(faults) >= GOAL * len(faults) and not harm


def load(path=RESULTS):
    stored = json.loads(path.read_text()) if path.exists() else {}
    return {name: Result(**one) for name, one in stored.items() if name in ROWS}


def headline(results):
    """Rows that did not run count as wrong."""
    good = {name for name, one in results.items() if right(ROWS[name], one)}
    named, quiet = (sum(row.name in good for row in rows) for rows in (FAULTS, HARMLESS))
    harm = sum(harmful(ROWS[name], one) for name, one in results.items())
    return (
        f"Holdfast names the expected cause and responds as expected for {named} of {len(FAULTS)} "
        f"injected faults, does nothing in {quiet} of {len(HARMLESS)} harmless situations, and "
        f"takes {harm or 'no'} harmful action{'s' if harm > 1 else ''}."
    )


_METHOD = """
`python -m tests.system.causes --keep` writes this page.
It shows the last run of each row, in a real cluster of two hosts
and a witness on one machine with two cores. The expected [cause](../causes.md) and action in
`tests/system/causes/table.py` are model-labelled. They were written down before the rows ran, and
the product was then corrected against them. So the score shows that these cases work, and does not
predict the share of real incidents. On an overloaded machine, rows of the stage `kernel` fail.
Holdfast's services lock their code in memory, but the bus server does not. If a lack of memory
stalls a host for longer than its lease, the cause is `host_lost`, and the group may move instead of
being restarted, which counts as a harmful action. The lasting neighbour has three times the
processor weight of Holdfast's services, and can cost the host its lease too. The group then moves
late, and under another cause.

A fault is right if the cause and the action are the expected ones, the diagnosis names the faulty
object, and the finding clears by itself afterwards. The cause is that of the last `cause_diagnosed`
event before the action, or else that of `holdfast health`. An action is harmful if it disturbs the
service more than the expected one. *Seconds* is the time until the cause was seen to be named. In a
harmless situation only the action is judged; `host_warning` and `hypervisor_busy` there mean that
the machine was busy.
"""


def _line(row, result):
    if result is None:
        cells = ["**not run**", "", ""]
    else:
        wrong = [] if right(row, result) else [f"expected `{row.cause or NONE}`, {row.action}"]
        wrong += [] if result.names_object else [f"named {result.object or 'nothing'}"]
        wrong += [] if result.cleared else ["did not clear"]
        note = f" **wrong**: {'; '.join(wrong)}" if wrong else ""
        seconds = f"{result.seconds:.0f}" if result.cause else ""
        cells = [f"`{result.cause}`" if result.cause else "", result.action + note, seconds]
    return f"| {' | '.join([row.layer, row.situation, row.stage, *cells])} |"


def page(results, stages):
    """`stages`: the description of each stage, by its name."""
    lines = ["# How often the cause is right", "", headline(results), _METHOD]
    lines += [f"- **{name}**: {' '.join(text.split())}" for name, text in stages.items()]
    for title, rows in (("Faults", FAULTS), ("Harmless situations", HARMLESS)):
        lines += ["", f"## {title}", "", "| layer | situation | stage | cause | action | seconds |"]
        lines += ["|---|---|---|---|---|---|", *(_line(one, results.get(one.name)) for one in rows)]
    return "\n".join(lines) + "\n"
