"""What a decider prepares after two missed pulses, before it suspects a node.

Fence devices take a second or more, so they are asked for the node's status early. The question
raises nothing and is not in the state: the shell keeps the answer, and offers it when the suspicion
orders the same question. `proofs.py` then judges it like any other answer.

An early `off` is as good as a later one. The devices were asked after the boot's last pulse, and a
boot that has been off does not go on. So the answer is used only for that boot, in that silence.
"""

import msgspec

from holdfast.failover_decider.core.nodes.leadership import RENEWALS_PER_TTL, STAND_APART
from holdfast.failover_decider.core.nodes.liveness import must_act
from holdfast.failover_decider.core.nodes.silence import explains_silence
from holdfast.failover_decider.core.state import NodeView, State

MISSED = 2.5
"""Intervals after which the second heartbeat is missed, and not just late."""
PAUSE = 60.0
"""Seconds between two early questions about one boot: a host that often stalls, or a network that
loses pulses, must not keep a device busy."""


class Question(msgspec.Struct, frozen=True):
    """An early question to the fence devices of a node."""

    node: str
    boot: str
    heard: float
    """When the node was last heard before it."""
    asked: float


def overdue_at(state: State) -> dict[str, float]:
    """When each other place will have missed two heartbeats, if this decider receives any from it.

    A host sends pulses. A witness renews its leadership, or answers the leader's renewals.
    """
    renewal = MISSED * state.timing.leader_ttl / RENEWALS_PER_TTL
    heard = dict(state.voters_heard) if state.leading else {}
    if state.leader and not state.leading:
        heard[state.leader] = state.stand_at - state.timing.leader_ttl
    due = {place: at + renewal for place, at in heard.items()}
    for view in state.nodes.values():
        if view.clock > 0:
            due[view.node] = view.heard + MISSED * state.timing.pulse_every
    due.pop(state.place, None)
    return due


def question(state: State, view: NodeView, last: Question | None, now: float) -> Question | None:
    """The question about a node that is overdue; None if it is not for this decider to ask now.

    Only the decider that would be the first to suspect the node asks.
    """
    if view.boot is None or view.clock <= 0 or not state.cluster.nodes[view.node].fence:
        return None
    if last is not None and last.boot == view.boot and now < last.asked + PAUSE:
        return None
    if view.suspicion is not None or _another_boot(view) or explains_silence(state, view):
        return None
    if not must_act(state, view, view.heard + state.timing.suspect_after + STAND_APART):
        return None
    return Question(view.node, view.boot, view.heard, now)


def still_open(state: State, asked: Question) -> bool:
    """Whether nothing has been heard under the node's name since the question."""
    view = state.nodes[asked.node]
    return (view.boot, view.heard) == (asked.boot, asked.heard) and not _another_boot(view)


def counts(state: State, asked: Question, answered: float, now: float) -> bool:
    """Whether an `off` that was given at `answered` may stand for one that is asked for now.

    Its age is bounded, because a machine that was switched on again may start programs by itself.
    """
    return still_open(state, asked) and now - answered <= state.timing.suspect_after


def _another_boot(view: NodeView) -> bool:
    sighted = view.sighting is not None and view.sighting.heard >= view.heard
    return sighted or view.newcomer is not None
