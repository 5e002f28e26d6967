"""Asks the leading decider for what its status leaves out: all probes, and all standbys."""

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.client.leader import ASK_TIMEOUT
from holdfast.wire import StatusRequest
from holdfast.wire.observations import MONITOR_WITHIN, ObservationsReply
from holdfast.wire.replies import StandbysReply


async def read_observations(bus: Bus, node: str) -> ObservationsReply:
    """What the probes of a node saw last, or why that is not known."""
    try:
        return await bus.request(
            subjects.admin("decider"),
            StatusRequest(observations_of=node),
            ObservationsReply,
            timeout=MONITOR_WITHIN + 2.0,
        )
    except BusError as error:
        return ObservationsReply(node=node, problem=f"no decider answered: {error.problem}")


async def read_standbys(bus: Bus) -> StandbysReply | None:
    """None: no decider answers."""
    try:
        return await bus.request(
            subjects.admin("decider"),
            StatusRequest(standbys=True),
            StandbysReply,
            timeout=ASK_TIMEOUT,
        )
    except BusError:
        return None
