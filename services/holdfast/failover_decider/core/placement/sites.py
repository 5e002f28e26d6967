"""What a second site and a rebuild mean for the placement. Pure.

A group gets there only at an operator's request. And a main site that comes back may have been
replaced by a rescue there, so the group waits until that host is heard.
"""

from collections.abc import Iterable

from holdfast.config.capacity import DISTANT
from holdfast.failover_decider.core.state import State
from holdfast.structs import replace
from holdfast.wire import Pulse, RecoveryPulse

_RUNS = ("starting", "active", "recovering")


def forbid(state: State, group: str, node: str, wanted: str | None) -> str | None:
    """Why the sites keep the group from the node. `wanted`: the target that was asked for."""
    record = state.groups[group].record
    first = (state.rebuilt_on or {}).get(group)
    if not (record.epoch or wanted) and first in state.cluster.groups[group].nodes:
        return None if node == first else f"after the rebuild it starts on {first}"
    if state.cluster.nodes[node].distant and node not in (wanted, record.owner or record.home):
        return DISTANT
    if unheard := awaited(state, group):
        return f"the distant host {unheard} is not heard, and may have rescued the group"
    return None


def awaited(state: State, group: str) -> str:
    """A distant node of the group that this decider has never heard; empty if none is awaited."""
    if state.groups[group].record.epoch and group not in (state.not_rescued or ()):
        for name in state.cluster.groups[group].nodes:
            if state.cluster.nodes[name].distant and not state.nodes[name].recovery_heard:
                return name
    return ""


def heard(state: State, pulse: Pulse) -> State:
    """A group that is seen to run fails over without the link to the other site."""
    if not (isinstance(pulse, RecoveryPulse) and state.cluster.distant()):
        return state
    return release(state, (one.group for one in pulse.groups if one.state in _RUNS))


def release(state: State, groups: Iterable[str]) -> State:
    """These groups wait for no distant host from now on."""
    known = state.not_rescued or ()
    new = [name for name in groups if name not in known and name in state.groups]
    return replace(state, not_rescued=(*known, *new)) if new else state
