"""Lease requests and votes on `ha.lease.<voter>`, and the proofs that a node is fenced."""

from typing import Annotated

import msgspec
from msgspec import UNSET, Meta, UnsetType

from holdfast.codes import SentCode
from holdfast.events.fields import BootId, EventId, Name, NodeName, Reason, Term
from holdfast.wire.message import Message

LONGEST_WORK = 4 * 3600.0
"""Seconds: the longest that an announced work on the network may last."""
LONGEST_SITE_WORK = 7 * 86_400.0
"""Seconds: the same for work at the main site, during which only distant hosts keep a lease."""
LONGEST_PROMISE = 1.1 * LONGEST_SITE_WORK
"""What is asked of voters for it: their clocks may be faster than the holder's."""
MAX_FALSE_OFFS = 256
Electorate = Annotated[
    str, Meta(max_length=2000, description="all voters, sorted; `old>new` while they change")
]
"""Empty: the sender is of a version that did not name them."""
Boot = Annotated[str, Meta(max_length=100, description="empty: not told")]


class FenceProof(msgspec.Struct, frozen=True, kw_only=True, tag_field="proof"):
    """Why this boot of this node cannot act any more. Nothing else lets a group start elsewhere."""

    node: NodeName
    boot: BootId


class FencedOff(FenceProof, frozen=True, kw_only=True, tag="fenced_off"):
    """A fence agent reported status off after, or without, an `off`."""

    agent: Annotated[str, Meta(max_length=200)]
    event: EventId
    devices: Annotated[list[str], Meta(max_length=8)] = []


class WatchdogExpired(FenceProof, frozen=True, kw_only=True, tag="watchdog_expired"):
    """An armed watchdog has reset it: proof once the majority's promises have run out as well."""

    timeout: Annotated[float, Meta(gt=0, le=60)]


class OperatorConfirmation(FenceProof, frozen=True, kw_only=True, tag="operator_word"):
    """An operator vouches, by the signature of a key of the cluster, that it is off."""

    operator: Annotated[str, Meta(max_length=100)]
    key: Annotated[str, Meta(max_length=100)]
    event: EventId


class LeaseExpired(FenceProof, frozen=True, kw_only=True, tag="lease_expired"):
    """The majority's promises have run out: proof only in a cluster configured `lease-only`."""


Proof = FencedOff | LeaseExpired | WatchdogExpired | OperatorConfirmation


class Renew(Message, frozen=True, kw_only=True, tag="renew"):
    """The holder asks for a fresh promise at the term it holds."""

    lease: Annotated[str, Meta(max_length=80)]
    term: Term
    holder: Name
    boot: BootId
    ttl: Annotated[float, Meta(gt=0, le=60)]
    round: Annotated[int, Meta(ge=0)]
    electorate: Electorate = ""
    lasts: Annotated[
        float,
        Meta(ge=0, le=LONGEST_PROMISE, description="seconds to promise, if more than the ttl"),
    ] = 0.0
    """Asked for while work on the network is announced, by who holds the lease already."""
    gives_back: bool = False
    """The holder counts on no more than this request asks for, whatever it was promised before."""


class Claim(Message, frozen=True, kw_only=True, tag="claim"):
    """Somebody asks to take a lease in a new term; an empty holder revokes it for good."""

    lease: Annotated[str, Meta(max_length=80)]
    term: Term
    holder: Annotated[str, Meta(max_length=64)]
    boot: Annotated[str, Meta(max_length=100)]
    ttl: Annotated[float, Meta(gt=0, le=60)]
    round: Annotated[int, Meta(ge=0)]
    proof: FencedOff | None = None
    electorate: Electorate = ""
    vouched: Boot = ""
    """An operator's signed word says that this boot is off: what it was promised for work on the
    network is over; a ttl's promise is not."""


class Release(Message, frozen=True, kw_only=True, tag="release"):
    """The holder gives its lease up; others need not wait for it to run out."""

    lease: Annotated[str, Meta(max_length=80)]
    term: Term
    holder: Name
    boot: BootId
    round: Annotated[int, Meta(ge=0)] = 0
    successor: Annotated[str, Meta(max_length=64, description="who is meant to be next")] = ""
    electorate: Electorate = ""


class Learn(Message, frozen=True, kw_only=True, tag="learn"):
    """A voter without memory asks another for the terms it has stored.

    Under its own name it asks whether a copy of its machine votes, too (`lease.seat`).
    """

    voter: Name
    electorate: Electorate = ""
    boot: Boot = ""
    settled: bool = False
    """It makes way for no newcomer."""
    padding: Annotated[bytes, Meta(max_length=16384)] | UnsetType = UNSET
    """Shows a link that loses only large packets."""


LeaseRequest = Renew | Claim | Release | Learn


class LeaseTerm(msgspec.Struct, frozen=True, kw_only=True):
    """What a voter stores durably of one lease: the highest term it agreed to, and for whom."""

    lease: Annotated[str, Meta(max_length=80)]
    term: Term = 0
    holder: Annotated[str, Meta(max_length=64)] = ""
    boot: Annotated[str, Meta(max_length=100)] = ""


class Vote(Message, frozen=True, kw_only=True, tag="vote"):
    """A voter's answer. When refused, `stored` tells the asker what the voter knows."""

    voter: Name
    round: int
    granted: bool
    stored: LeaseTerm
    reason: Reason = ""
    wait: Annotated[float, Meta(ge=0, description="seconds until asking again may help")] = 0.0
    promised: Annotated[
        float, Meta(ge=0, description="seconds that were promised, if more than the ttl")
    ] = 0.0
    kept_for: Boot = ""
    """Of a refusal: the boot that was promised the lease until work on the network is over."""
    hears: dict[str, str] | UnsetType = UNSET
    """For the leader: the nodes that have just renewed their leases here, with their boots."""
    probes: Annotated[list[Name], Meta(max_length=16)] | UnsetType = UNSET
    """For the leader: the voter's own probes whose problems `reason` describes."""
    code: SentCode = UNSET


class FalseOff(msgspec.Struct, frozen=True, kw_only=True):
    """A fence device said `off` of a node that was alive, and has not said `on` since."""

    node: NodeName
    device: Annotated[str, Meta(max_length=200, description="agent, plug and address")]
    id: Annotated[str, Meta(max_length=64, description="of this occasion")]


class Terms(Message, frozen=True, kw_only=True, tag="terms"):
    """Answer to Learn. A blank voter says so and teaches no terms."""

    voter: Name
    blank: bool
    terms: Annotated[list[LeaseTerm], Meta(max_length=256)]
    electorate: Electorate = ""
    longest_ttl: Annotated[
        float, Meta(ge=0, description="seconds that its longest promise may last; 0: not told")
    ] = 0.0
    promised: Annotated[
        dict[str, dict[str, Annotated[float, Meta(ge=0)]]],
        Meta(max_length=256, description="by lease and boot, seconds left for announced work"),
    ] = {}
    buckets: Annotated[
        dict[Name, Annotated[str, Meta(max_length=100)]],
        Meta(max_length=8, description="when the buckets were made that this place remembers"),
    ] = {}
    boot: Boot = ""
    settled: bool = False
    reaches: Annotated[list[Name], Meta(max_length=64)] | UnsetType = UNSET
    """The voters that answered this one at its last check."""
    wall: float | UnsetType = UNSET
    """The voter's wall time, in seconds since 1970."""
    operators: int | UnsetType = UNSET
    """The serial number of the voter's list of operators, once it has read one."""
    filed: Electorate = ""
    """What its cluster file names. This and the rest is for `lease.changing`."""
    step: Annotated[int, Meta(ge=0)] = 0
    drained: bool = False
    distrusted: Annotated[list[FalseOff], Meta(max_length=MAX_FALSE_OFFS)] = []


LeaseReply = Vote | Terms
