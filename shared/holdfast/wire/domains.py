"""The definition of a libvirt domain on its way from the guest's node to another one.

Only an operator defines a domain, on `ha.admin.recovery-<node>`. A signed request is recorded
whole, and a definition is long and may hold passwords. So it is sent ahead as an `Offer`, and the
signed request names its digest.
"""

import hashlib
from typing import Annotated

import msgspec
from msgspec import Meta

from holdfast.events.fields import BootId, GroupName, Reason
from holdfast.prose import Bounded
from holdfast.wire.message import Change, Message

LONGEST_DEFINITION = 45_000
"""Characters. With a processor and the rest of a request, they fit into one message."""
LONGEST_PROCESSOR = 8000
Definition = Annotated[str, Meta(max_length=LONGEST_DEFINITION)]


class GuestNeeds(Message, frozen=True, kw_only=True, tag="guest_needs"):
    """What a guest needs of a node. It is not signed, so a node executes nothing that it names."""

    definition: Definition
    """Without passwords."""
    processor: Annotated[str, Meta(max_length=LONGEST_PROCESSOR)] = ""
    """The `<cpu>` with which the guest runs; empty if that is not known."""


class NeedsRequest(Message, frozen=True, kw_only=True, tag="needs_request"):
    """From the leader to a guest's owner, for another node's preflight. Answer: `GuestNeeds`."""

    group: GroupName
    boot: BootId


class GuestFit(Bounded, frozen=True, kw_only=True):
    """How a node meets a guest's needs. Each sentence has its cure."""

    lacks: list[Reason] = []
    """Why the guest would not boot there."""
    doubts: list[Reason] = []
    """Why it might not."""
    not_live: list[Reason] = []
    """What else keeps it from migrating live from or to there."""
    defined: bool = False
    """The node has a domain of this name and UUID."""
    state_saved: bool = False
    """The guest runs there, and its `state_volume` has its firmware's state."""


class Offer(Message, frozen=True, kw_only=True, tag="offer_domain"):
    """The node keeps it in memory for the `DefineRequest` that follows. Answer: `Acknowledged`."""

    definition: Definition
    salt: Annotated[str, Meta(max_length=64)]
    """Random, so that no password can be guessed from the recorded digest."""

    @property
    def digest(self) -> str:
        """What an operator signs."""
        return hashlib.sha256(msgspec.json.encode([self.salt, self.definition])).hexdigest()


class DefineRequest(Change, frozen=True, kw_only=True, tag="define_domain"):
    """Defines the domain of an `Offer`. The answer is `Acknowledged` or `Refused`."""

    domain: Annotated[str, Meta(max_length=200)]
    digest: Annotated[str, Meta(max_length=64)]
