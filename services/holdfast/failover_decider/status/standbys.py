"""Whether each node of each group could take it over, as the placement would judge now. Pure."""

from holdfast.failover_decider.core.placement.placement import doubts, why_not
from holdfast.failover_decider.core.state import State
from holdfast.wire.replies import StandbysReply


def standbys(state: State, now: float) -> StandbysReply:
    """Of every group."""
    unable: dict[tuple[str, str], str] = {}
    doubtful: dict[tuple[str, str], str] = {}
    for group, view in state.groups.items():
        for node in state.cluster.groups[group].nodes:
            if node == view.record.owner:
                continue
            if why := why_not(state, group, node, now):
                unable[group, node] = why
            elif found := doubts(state, group, state.nodes[node]):
                doubtful[group, node] = found[0]
    nodes = list(state.nodes)
    reasons: dict[str, int] = {}

    def indexed(found: dict[tuple[str, str], str]) -> dict[str, dict[int, int]]:
        table: dict[str, dict[int, int]] = {}
        for (group, node), why in found.items():
            table.setdefault(group, {})[nodes.index(node)] = reasons.setdefault(why, len(reasons))
        return table

    ruled_out, last_choice = indexed(unable), indexed(doubtful)
    return StandbysReply(reasons=list(reasons), unable=ruled_out, doubtful=last_choice, nodes=nodes)
