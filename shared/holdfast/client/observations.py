"""Asks the leading decider for what its status leaves out: all probes, and all standbys."""

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.client.leader import ASK_TIMEOUT
from holdfast.wire import StatusReply, StatusRequest
from holdfast.wire.observations import MONITOR_WITHIN, ObservationsReply
from holdfast.wire.replies import StandbysReply

OLDER_LEADER = "the leading decider runs an older version, which reports only faults"


async def read_observations(bus: Bus, node: str) -> ObservationsReply:
    """What the probes of a node saw last, or why that is not known."""
    try:
        reply: ObservationsReply | StatusReply = await bus.request(
            subjects.admin("decider"),
            StatusRequest(observations_of=node),
            ObservationsReply | StatusReply,
            timeout=MONITOR_WITHIN + 2.0,
        )
    except BusError as error:
        return ObservationsReply(node=node, problem=f"no decider answered: {error.problem}")
    if isinstance(reply, StatusReply):
        return ObservationsReply(node=node, problem=OLDER_LEADER)
    return reply


async def read_standbys(bus: Bus) -> StandbysReply | None:
    """None: no decider answers, or the leader's version does not know the question."""
    try:
        reply: StandbysReply | StatusReply = await bus.request(
            subjects.admin("decider"),
            StatusRequest(standbys=True),
            StandbysReply | StatusReply,
            timeout=ASK_TIMEOUT,
        )
    except BusError:
        return None
    return reply if isinstance(reply, StandbysReply) else None
