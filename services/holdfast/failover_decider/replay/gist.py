"""What a replay compares: the rule, the target and the epoch of each decision. Pure.

Sentences, durations, ids and retries are left out, so that improving them makes no difference.
"""

from collections.abc import Mapping
from typing import Any

from holdfast.failover_decider.core.state import State

DECISIONS = ("decision_made", "decision_refused")
_FIELDS = ("group", "rule", "target", "epoch")


def of_effects(effects: list[list[Any]], refusing: Mapping[str, str]) -> list[tuple[Any, ...]]:
    """Return the decisions and the fence orders among the decoded effects of one step.

    `refusing` has the rule that refused each group before the step. The core repeats such a
    refusal whenever its words change, so a repetition is left out.
    """
    found: list[tuple[Any, ...]] = []
    for name, *rest in effects:
        if name == "RunFence":
            found.append((name, rest[0]["node"], rest[0]["action"]))
        elif name == "Emit" and rest[0] in DECISIONS:
            event, data = rest[0], rest[1]["data"]
            if event != "decision_refused" or refusing.get(data["group"]) != data["rule"]:
                found.append((event, *map(data.get, _FIELDS)))
    return found


def of_state(state: State) -> list[str]:
    """Return one line for each group, with its phase, its owner and its epoch."""
    records = [state.groups[name].record for name in sorted(state.groups)]
    return [
        f"{record.group} is {record.phase} on {record.owner}, at epoch {record.epoch}"
        for record in records
    ]
