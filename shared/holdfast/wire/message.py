"""What every message on the bus that is no event has, and every request for a change."""

from typing import Annotated, Literal

from msgspec import UNSET, Meta, UnsetType

from holdfast.events.signatures import RequestProof
from holdfast.prose import Bounded


class Message(Bounded, frozen=True, kw_only=True):
    """`wire` is the version of the messages, refused when it is not ours."""

    wire: Literal[1] = 1


class Change(Message, frozen=True, kw_only=True):
    """A request that changes something. The receiver's gate (`holdfast.bus.requests`) replaces
    both fields with what it has verified, whatever the sender wrote."""

    operator: Annotated[str, Meta(max_length=100)]
    proof: RequestProof | UnsetType = UNSET


class Challenge(Message, frozen=True, kw_only=True, tag="challenge"):
    """Nothing was done yet: send the request again, with a signature that covers this."""

    challenge: Annotated[str, Meta(min_length=1, max_length=64)]
