"""Which moves are live migrations, and what speaks against one.

An orderly move of a group with a live guest is live, or it is refused. Only an operator's
`--offline` turns it into a shutdown and a boot.
"""

from collections.abc import Callable
from functools import partial

from holdfast.failover_decider.core.rules.verdicts import ORDERLY, Decision, Refusal, owner_of
from holdfast.failover_decider.core.state import GroupView, NodeView, State
from holdfast.ownership import Phase
from holdfast.rules import Rule
from holdfast.timing import backoff

FIRST, LONGEST = 600.0, 86_400.0
"""Seconds for which a failed migration keeps the rules below from the next; twice as long each
time. A precaution is tried once for each finding, and a shutdown cannot wait."""
_WAITING = (Rule.FAILBACK, Rule.MISPLACED)


def is_live(state: State, group: str) -> bool:
    """Whether the cluster file lets the group's guest migrate live."""
    return state.cluster.groups[group].migrates_live()


def migrates(state: State, view: GroupView, decision: Decision) -> bool:
    """Whether the decision begins a live migration."""
    stops = (view.record.phase, decision.phase) == (Phase.ACTIVE, Phase.STOPPING)
    return (
        stops and decision.kind in ORDERLY and not decision.offline and is_live(state, view.group)
    )


def not_live(state: State, view: GroupView, now: float, node: NodeView) -> str:
    """Why the guest could not migrate from or to the node, by a recent preflight; else empty."""
    preflight = view.preflight(node, now)
    if preflight is None or not preflight.not_live:
        return ""
    way = "from" if node.node == view.record.owner else "to"
    return (
        f"the guest cannot migrate live {way} {node.node}: {preflight.not_live[:600]}. "
        f"`holdfast switchover {view.group} --offline` moves it with a reboot"
    )


def against(state: State, view: GroupView, now: float) -> Callable[[NodeView], str]:
    """For `choose`: the reasons against the targets of an orderly move."""
    return partial(not_live, state, view, now)


def refusal(state: State, view: GroupView, decision: Decision, now: float) -> Refusal | None:
    """The refusal of a live migration that one of its ends says would fail."""
    if decision.target is None or not migrates(state, view, decision):
        return None
    ends = owner_of(state, view), state.nodes[decision.target]
    why = next(filter(None, map(against(state, view, now), ends)), "")
    return Refusal(decision.rule, why, decision.after, decision.evidence) if why else None


def postponed(view: GroupView, decision: Decision, now: float) -> bool:
    """Whether the decision's rule waits, because the group's last migration has failed."""
    return decision.rule in _WAITING and bool(recent_failure(view, now))


def recent_failure(view: GroupView, now: float) -> str:
    """How the active group's last migration failed, until the pause after it is over."""
    last = view.record.last_migration
    if not last or not last.failures or view.record.phase != Phase.ACTIVE:
        return ""
    over = now - view.phase_since >= backoff(FIRST, LONGEST, last.failures - 1)
    return "" if over else last.called_off or last.booted
