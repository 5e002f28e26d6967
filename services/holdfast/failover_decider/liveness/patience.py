"""How long a node's silence is waited for, and how often its fence devices are asked."""

from holdfast.failover_decider.state import NodeView, State, Suspicion
from holdfast.structs import replace

ASK_AGAIN = 1.0
"""Seconds between two questions to a fence device for a node's status, within the ttl."""
LOOK_AGAIN_AT_MOST = 10.0
"""What those seconds grow to after it, for nothing new was learnt: a host that somebody switches
off by hand is still noticed before he wonders, and a device is not asked all night long."""
MAX_BACKOFF = 60.0
BOOT_WITHIN = 300.0
"""Seconds for which a host that boots, or may be booting, is waited for."""


def silent_past_ttl(state: State, suspicion: Suspicion, now: float) -> bool:
    """Whether a node has been silent so long that its lease must have run out.

    It is not silent while its new boot is heard and waits for that: it comes back by itself. Nor
    does a silence count while the network was worked on: it may need a moment to return.
    """
    since = max(suspicion.since, suspicion.rebooting, state.standing.work_ended)
    return now - since >= state.timing.ttl


def booting(view: NodeView, now: float) -> str:
    """What the boot of a node that is heard still waits for; empty if it is complete or overdue."""
    began = view.boot_since if view.booted is None else view.booted
    if view.suspicion is not None or now - began >= BOOT_WITHIN:
        return ""
    if view.hands is not None:
        return view.hands.booting
    return "" if view.booted is None else "its recovery has not started yet"


def may_be_booting(state: State, view: NodeView, now: float) -> bool:
    """Whether all nodes that are heard have booted since this one was last heard, and recently.

    One power failure may then have hit them all, and this node may only be slower to boot.
    """
    others = [
        other.booted
        for other in state.nodes.values()
        if other.node != view.node and other.clock > 0 and other.suspicion is None
    ]
    since = [at for at in others if at is not None and (view.clock == 0 or at > view.heard)]
    return 0 < len(since) == len(others) and now - min(since) < BOOT_WITHIN


def pausing(state: State, suspicion: Suspicion, action: str, now: float) -> Suspicion:
    """A fence run proved nothing: the same again later, and later each time."""
    if action == "off":
        failures = suspicion.failures + 1
        pause = _doubled(failures, MAX_BACKOFF)
        return replace(suspicion, failures=failures, next_fence=now + pause)
    looks = suspicion.looks + silent_past_ttl(state, suspicion, now)
    pause = _doubled(looks, LOOK_AGAIN_AT_MOST)
    return replace(suspicion, looks=looks, next_look=now + pause)


def _doubled(times: int, at_most: float) -> float:
    """ASK_AGAIN, doubled so often; after a night of failures the power alone would be no float."""
    return min(ASK_AGAIN * 2.0 ** min(times, 16), at_most)
