"""Before a group is stopped for a move, recovery at both ends is asked whether the move can work.

The target may lack a program, or the owner the one that stops the group. After a refusal nothing is
stopped. An earlier version of recovery does not know the request, and the move goes on.
"""

from holdfast.failover_decider.core.messages import AskHands, HandsLooked
from holdfast.failover_decider.core.moves.writing import ORDERLY
from holdfast.failover_decider.core.rules.verdicts import Decision, Refusal, Verdict
from holdfast.failover_decider.core.state import Glance, GroupView, NodeView, State
from holdfast.failover_decider.core.step import Turn
from holdfast.ownership import Phase
from holdfast.structs import replace

ANSWER_WITHIN = 5.0
"""Seconds; then the move goes on without an answer."""


def asked_first(turn: Turn, view: GroupView, verdict: Verdict) -> Verdict:
    """The verdict, once the hands were asked; None while their answers are on their way."""
    if not isinstance(verdict, Decision) or verdict.phase != Phase.STOPPING or not verdict.target:
        return verdict
    orderly = verdict.kind in ORDERLY
    owner = view.record.owner if orderly else None
    waits = False
    for name in dict.fromkeys(filter(None, [owner, verdict.target])):
        waits |= _ask(turn, view.group, turn.node(name))
    if waits:
        return None
    if owner is not None and (why := unstoppable(turn.state, view, turn.now)):
        return Refusal(verdict.rule, why, verdict.after, verdict.evidence)
    return verdict


def unstoppable(state: State, view: GroupView, now: float) -> str:
    """Why its owner could not stop it in order, as its hands said just now; or nothing."""
    owner = state.nodes.get(view.record.owner or "")
    glance = view.glance(owner, now) if owner is not None else None
    if owner is None or glance is None or not glance.unable:
        return ""
    return f"it could not be stopped on {owner.node}, so nothing is touched: {glance.unable}"[:1000]


def on_hands_looked(turn: Turn, looked: HandsLooked) -> None:
    """What hands answered: the newest that they said of the group, and whether it could run."""
    view, node = turn.state.groups.get(looked.group), turn.state.nodes.get(looked.node)
    if view is None or node is None or node.boot != looked.boot:
        return
    said = looked.looked
    glance = Glance(looked.boot, turn.now, answered=True, unable=said.unable if said else "")
    turn.set_group(replace(view, glances={**view.glances, looked.node: glance}))
    if said is not None and said.report is not None and node.hands is not None:
        others = [one for one in node.hands.groups if one.group != looked.group]
        hands = replace(node.hands, groups=[*others, said.report])
        turn.set_node(replace(node, hands=hands))


def _ask(turn: Turn, group: str, node: NodeView) -> bool:
    """Whether its answer is to be waited for."""
    if node.boot is None or node.hands is None or not node.hands.looks:
        return False
    view = turn.group(group)
    known = view.glance(node, turn.now)
    if known is not None:
        return not known.answered and turn.now - known.at < ANSWER_WITHIN
    glance = Glance(node.boot, turn.now)
    turn.set_group(replace(view, glances={**view.glances, node.node: glance}))
    turn.do(AskHands(group, node.node, node.boot))
    return True
