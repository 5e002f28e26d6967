"""Whether each node of each group could take it over, as the placement would judge now. Pure."""

import msgspec

from holdfast.failover_decider.core.placement.placement import doubts, why_not
from holdfast.failover_decider.core.state import State
from holdfast.wire import MAX_MESSAGE_BYTES
from holdfast.wire.replies import StandbysReply

_LENGTHS = (300, 120, 40, 10)
"""Reasons are cut to the first of these lengths with which the reply fits into one message."""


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
    for length in _LENGTHS:
        reply = _packed(list(state.nodes), unable, doubtful, length)
        if len(msgspec.json.encode(reply)) <= MAX_MESSAGE_BYTES:
            break
    return reply


def _packed(
    nodes: list[str],
    unable: dict[tuple[str, str], str],
    doubtful: dict[tuple[str, str], str],
    length: int,
) -> StandbysReply:
    reasons: dict[str, int] = {}

    def indexed(found: dict[tuple[str, str], str]) -> dict[str, dict[int, int]]:
        table: dict[str, dict[int, int]] = {}
        for (group, node), why in found.items():
            text = why if len(why) <= length else f"{why[: length - 1]}…"
            table.setdefault(group, {})[nodes.index(node)] = reasons.setdefault(text, len(reasons))
        return table

    ruled_out, last_choice = indexed(unable), indexed(doubtful)
    return StandbysReply(reasons=list(reasons), unable=ruled_out, doubtful=last_choice, nodes=nodes)
