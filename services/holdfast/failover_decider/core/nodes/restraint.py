"""When a node that is to be fenced is not switched off. `holdfast fence allow` overrides each rule.

`nothing_to_gain`: no other node can run any of its groups, so they would be down all the same.
`owner_booting`: the other hosts have just booted, and this one may only be slower.
`mass_fencing`: when most of the cluster seems lost, the one who is lost may be ourselves.

Nodes that fall silent together are more often a broken network than broken nodes. So no more than
`fence_limit` of them are switched off, or wait to be, within `fence_window`; the rest is held,
with a refusal, until some are heard again, the window has passed, or an operator allows it.

A decider knows whom it ordered off itself. Of other leaders' orders it knows from their records, on
its own clock: whoever was to be fenced counts, unless that was called off. One that starts anew
counts them from when it reads of them.
"""

from holdfast.config.model import ClusterFile
from holdfast.failover_decider.core.nodes.silence import BOOT_WITHIN, may_be_booting
from holdfast.failover_decider.core.placement.placement import choose
from holdfast.failover_decider.core.placement.redundancy import homeless
from holdfast.failover_decider.core.state import NodeView, State
from holdfast.failover_decider.core.step import Step
from holdfast.ownership import OwnershipRecord, Phase
from holdfast.rules import Rule
from holdfast.structs import replace


def restraint(state: State, view: NodeView, now: float) -> tuple[Rule, str] | None:
    """The rule by which this node may not be switched off now, and why; None if it may."""
    if view.suspicion is not None and view.suspicion.allowed:
        return None
    if many := _too_many(state, view, now):
        return Rule.MASS_FENCING, many
    if nowhere := _no_other_node(state, view, now):
        return Rule.NOTHING_TO_GAIN, (
            f"{view.node} is not switched off, because no other node can run its groups: "
            f"{nowhere[:700]}. Bring {view.node} back, or repair another node"
        )
    if may_be_booting(state, view, now):
        return Rule.OWNER_BOOTING, (
            f"{view.node} may be booting, as the other hosts just have: it is waited for until "
            f"{BOOT_WITHIN:g} s after their boot; `holdfast fence allow {view.node}` ends that"
        )
    return None


def _no_other_node(state: State, view: NodeView, now: float) -> str:
    """Why none of the groups for which the node is to be fenced could run elsewhere."""
    waiting = [
        one.group
        for one in state.groups.values()
        if (one.record.phase, one.record.owner) == (Phase.FENCING, view.node)
    ]
    if any(choose(state, group, now, [view.boot or ""]).target for group in waiting):
        return ""
    # A group that is tied to another one on this node has a place only when both have left.
    lost = homeless(state, view.node, now)
    return "; ".join(lost[group] for group in waiting) if lost.keys() >= {*waiting} else ""


def _too_many(state: State, view: NodeView, now: float) -> str:
    if view.node in _within(state, state.switched_off, now):
        return ""  # what was begun against it may be repeated
    recent = _recently_off(state, now)
    at_once = sorted({view.node, *recent, *filter(lambda n: _at_stake(state, n), state.nodes)})
    allowed = limit(state.cluster)
    if len(at_once) <= allowed:
        return ""
    window = state.cluster.cluster.fence_window
    return (
        f"{', '.join(at_once)}: {len(at_once)} of {len(state.nodes)} nodes would be switched off "
        f"within {window:g} s, and fence_limit is {allowed}; `holdfast fence allow {view.node}` "
        "allows it"
    )


def limit(cluster: ClusterFile) -> int:
    """How many nodes may be off at once: never a majority of them, unless the file says so."""
    return cluster.cluster.fence_limit or max(1, len(cluster.nodes) // 2)


def note(step: Step, before: OwnershipRecord, after: OwnershipRecord) -> None:
    """Another leader's record is read: remember whose fence it tells of, or that it was proven."""
    for record in before, after:
        if record.phase == Phase.FENCING and record.owner is not None and before != after:
            fenced = {**step.state.fenced, record.owner: step.now}
            step.state = replace(step.state, fenced=fenced)
    forget(step, before, after)


def forget(step: Step, before: OwnershipRecord, after: OwnershipRecord) -> None:
    """A fence that was called off counts no more: the node was heard again, and keeps the group."""
    same = (after.owner, after.boot) == (before.owner, before.boot)
    over = before.phase == Phase.FENCING and after.phase != Phase.FENCING and same
    if over and not _others_say_so(step.state, before):
        fenced = {node: at for node, at in step.state.fenced.items() if node != before.owner}
        step.state = replace(step.state, fenced=fenced)


def _others_say_so(state: State, called_off: OwnershipRecord) -> bool:
    """Whether another group's record still tells to fence that node."""
    others = [v.record for v in state.groups.values() if v.group != called_off.group]
    return any(r.phase == Phase.FENCING and r.owner == called_off.owner for r in others)


def _recently_off(state: State, now: float) -> set[str]:
    return _within(state, state.fenced, now) | _within(state, state.switched_off, now)


def _within(state: State, times: dict[str, float], now: float) -> set[str]:
    window = state.cluster.cluster.fence_window
    return {node for node, at in times.items() if now - at < window}


def _at_stake(state: State, node: str) -> bool:
    """Whether it is silent, owns something, and nothing proves yet that it is off."""
    view = state.nodes[node]
    unproven = view.suspicion is not None and view.suspicion.proof is None
    return unproven and any(
        group.record.owner == node and group.record.boot == view.boot
        for group in state.groups.values()
    )
