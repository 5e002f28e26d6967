"""What each probe of a node saw last, for `holdfast health`. Pulses carry only what is not ok.

The request goes from the leading decider to recovery, and from there to the monitor of the same
node: the keys of a cluster allow no shorter way.
"""

from typing import Annotated

from msgspec import Meta

from holdfast.events.fields import Health, Layer, NodeName, ObjectName, Reason
from holdfast.prose import Bounded, expendable
from holdfast.wire.message import Message

MAX_OBSERVED = 512
MONITOR_WITHIN = 2.0
"""Seconds in which a monitor answers. Each step before it waits a second longer."""


class Observed(Bounded, frozen=True, kw_only=True, omit_defaults=True):
    """The latest result of one probe on one entity."""

    entity: Annotated[str, Meta(max_length=300)]
    layer: Layer
    probe: Annotated[str, Meta(max_length=100)]
    state: Health
    reason: Reason
    object: ObjectName = ""
    supported: bool = True
    """False: the machine lacks what the probe needs, and `state` means nothing."""


class ObservationsRequest(Message, frozen=True, kw_only=True, tag="observations"):
    """Asks for the latest results of all probes of the receiver's node."""


class ObservationsReply(Message, frozen=True, kw_only=True, tag="observations_reply"):
    """The results, or the `problem` for which there are none."""

    node: NodeName
    observed: Annotated[list[Observed], Meta(max_length=MAX_OBSERVED), expendable()] = []
    left_out: dict[Layer, int] = {}
    """How many results of each layer did not fit into the message."""
    problem: Reason = ""
