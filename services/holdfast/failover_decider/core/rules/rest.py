"""Recognises the groups for which no rule can have a verdict, so that a full host costs little.

The test is cautious, and does not depend on the time. A new rule for active groups must fail it
whenever that rule may apply: the scenarios also run the rules that would be skipped.
"""

from holdfast.failover_decider.core.placement import constraints, layers
from holdfast.failover_decider.core.state import GroupView, State
from holdfast.ownership import Phase


def at_rest(state: State, view: GroupView) -> bool:
    """Whether the group serves where it belongs, on a sound host, and no node says otherwise."""
    record, group = view.record, view.group
    if record.phase != Phase.ACTIVE or view.writing or view.spoiled or state.buckets_lost:
        return False
    owner = state.nodes.get(record.owner or "")
    if owner is None or owner.boot != record.boot or view.down_since or view.refused[0]:
        return False
    if owner.suspicion or not owner.recovery or owner.recovery.leaving or layers.any_failed(owner):
        return False
    own = owner.reports.get(group)
    if own is None or own.state != "active" or own.epoch != record.epoch:
        return False
    if own.resumable or own.unrestored or own.withheld or own.unserved:
        return False
    for node in state.nodes.values():
        if (report := node.reports.get(group)) and (
            report.epoch > record.epoch or report.arrival or report.outdated_by(record.epoch)
        ):
            return False
    policy = state.cluster.groups[group]
    stays = policy.failback != "automatic" or policy.nodes[0] == owner.node
    return policy.enabled and stays and not constraints.misplaced_because(state, view)
