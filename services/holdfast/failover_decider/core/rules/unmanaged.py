"""Rules for a group that its owner does not manage, because a cluster file no longer has it there.

If recovery on the owner does not report the group, it neither restarts it nor stops it with the
lease, so that node's silence is no proof. If the owner is not in the cluster file at all, nobody
can observe, stop or fence it. In both cases the group is left as it is, and an operator is called.
"""

from holdfast.failover_decider.core.nodes import proofs, watchdog
from holdfast.failover_decider.core.placement.placement import alive
from holdfast.failover_decider.core.rules.verdicts import Refusal, Verdict, owner_of
from holdfast.failover_decider.core.state import GroupView, NodeView, State
from holdfast.rules import Rule

SETTLE = 10.0
"""Seconds for which a pulse without the group may be of a recovery that is just coming up."""


def managed(owner: NodeView, group: str) -> bool:
    """Whether recovery in this boot reported the group, or was not heard at all."""
    return owner.recovery is None or owner.report(group) is not None


def unmanaged_at_owner(state: State, view: GroupView, now: float) -> Verdict:
    """The living owner's recovery says nothing of the group."""
    owner = owner_of(state, view)
    if owner.seen is None or owner.boot != view.record.boot or managed(owner, view.group):
        return None
    if not alive(state, owner, now) or owner.recovery_heard < view.phase_since + SETTLE:
        return None
    return Refusal(Rule.UNMANAGED_AT_OWNER, because(owner), owner.seen, [owner.seen.cause])


def silent(state: State, view: GroupView) -> str:
    """Why the silence of such an owner does not let the group start elsewhere; empty if it does."""
    owner = owner_of(state, view)
    if managed(owner, view.group) or watchdog.endable(state, owner):
        return ""
    return "" if proofs.suffices(owner.proof, view.record, managed=False) else because(owner)


def because(owner: NodeView) -> str:
    """What is wrong, and the way out."""
    return (
        f"recovery on {owner.node} does not report it, so it would not stop it: put {owner.node} "
        "back into its `nodes` and restart recovery there, or make sure that it is off and run "
        f"`holdfast fence confirm {owner.node}`"
    )


def unknown_owner(state: State, view: GroupView, _now: float) -> Verdict:
    """The record's owner is not in the cluster file: nothing is done with the group."""
    after = view.changed or state.election
    if not owner_unknown(state, view) or after is None:
        return None
    return Refusal(Rule.UNKNOWN_OWNER, unknown_because(view), after, [after.cause])


def owner_unknown(state: State, view: GroupView) -> bool:
    """Whether the record names an owner that is no node of the cluster file."""
    return view.record.owner is not None and view.record.owner not in state.nodes


def unknown_because(view: GroupView) -> str:
    """What is wrong, and the way out."""
    owner = view.record.owner
    return (
        f"its record names {owner}, which is not in the cluster file: put {owner} back, free it as "
        "`Remove a node` in `holdfast manual operate` says, and only then take it out"
    )
