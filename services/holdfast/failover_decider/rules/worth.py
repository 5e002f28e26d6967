"""Whether a host is switched off because a group did not stop there. The one place of that rule.

What a stop did not end may run on, so the group starts nowhere else before that host is surely off.
But switching it off ends all that runs there. So it is done only if it gains more than it costs:

1. The group is wanted up, and another living node may run it. Else it would be down all the same.
2. Every other group that runs on that host has another place, too: each pauses and none is lost.
   One in maintenance has none, for it would not be started there.

If not, the group is held where it is, with the reason. Its hands try to stop it again for ever; the
decider looks again whenever something changes, and goes on by itself.
"""

from holdfast.failover_decider.operators import maintenance
from holdfast.failover_decider.placement.placement import choose
from holdfast.failover_decider.placement.redundancy import homeless
from holdfast.failover_decider.state import GroupView, State


def spared_because(state: State, view: GroupView, now: float) -> str:
    """Why the owner is not switched off although the group did not stop there; empty: it is."""
    owner, intent = view.record.owner, view.record.intent
    assert owner is not None
    if view.record.ordered_down:
        return "it is to stay down, so nothing would be gained"
    there = [*(intent.tried if intent else []), *filter(None, [view.record.boot])]
    choice = choose(state, view.group, now, there)
    if choice.target is None:
        return f"no other node could run it then ({choice.reasons()})"
    lost = [why for group, why in homeless(state, owner, now).items() if group != view.group]
    lost += [
        f"{other.group} would stay down, because {mark.scope} {mark.name} is in maintenance"
        for other in state.groups.values()
        if other.record.owner == owner and other.group != view.group
        if (mark := maintenance.over(state, other)) is not None
    ]
    return f"others run there, and {'; '.join(lost)}" if lost else ""


def held_because(state: State, view: GroupView, reason: str, spared: str) -> str:
    """What is wrong, why nothing is switched off, and the way out, for who is woken by it."""
    owner = view.record.owner
    way_out = (
        f"{owner} keeps trying to stop it; kill it there, or fix its `stop` and `probe`; or "
        f"switch {owner} off yourself and run `holdfast fence confirm {owner}`"
    )
    return f"stop failed: {reason[:400]}. {owner} is not switched off: {spared[:300]}. {way_out}"
