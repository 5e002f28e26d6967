"""Signatures of chains' heads: making them, whose they are, and which heads a place remembers.

A producer signs the hash of an event, and with it every event before it. The signature travels in
that event, outside its hash, so all readers see the same events.
"""

from dataclasses import dataclass
from pathlib import Path

import msgspec

from holdfast.events import Envelope
from holdfast.keys import pins
from holdfast.keys.confirmation import signed_with
from holdfast.keys.operators import read_register
from holdfast.structs import replace
from holdfast.wire.audit import Head, Heads

MOST_BRANCHES = 4
"""Heads of one producer. Each lost or restored disk leaves one behind."""
MOST_HEADS = 1024
"""More than the largest cluster has: 135 producers, each with all its branches."""


@dataclass(frozen=True, slots=True)
class ServiceKeys:
    """The public keys of a cluster's services, as a secrets folder lists them."""

    register: dict[str, str]
    former: frozenset[str] = frozenset()
    """Keys that were replaced or revoked. Anybody may have them now."""

    def current(self, source: str, key: str) -> bool:
        """Whether the producer `/<cluster>/<place>/<service>` has this key now."""
        user = f"{source.rpartition('/')[2]}@{place_of(source)}"
        # During `keys rotate`, a user's second key is listed as USER+other.
        return key in (self.register.get(user), self.register.get(f"{user}+other"))


def read_keys(secrets: Path) -> ServiceKeys | None:
    """None for a folder without the register, such as a person's. Raises HoldfastError."""
    if not (register := read_register(secrets, optional=True)):
        return None
    listed = pins.read(secrets)
    return ServiceKeys(register, frozenset(listed.revoked if listed else ()))


def place_of(source: str) -> str:
    """The place of a producer."""
    return source.rpartition("/")[0].rpartition("/")[2]


def event_text(event_hash: str) -> str:
    """What is signed of an event."""
    return msgspec.json.encode(["holdfast chain 1", event_hash]).decode()


def signed_event(envelope: Envelope, seed: Path) -> Envelope:
    """The event with its producer's signature. Raises HoldfastError."""
    key, signature = signed_with(seed, lambda _: event_text(envelope.hash))
    return replace(envelope, signaturekey=key, signature=signature)


def heads_text(memory: Heads) -> str:
    """What is signed of a place's heads. Fields are named one by one, so that more can be added."""
    heads = [[one.source, one.sequence, one.hash, one.event, one.time] for one in memory.heads]
    fields = ["holdfast heads 1", memory.source, memory.time, memory.nonce, memory.whole, heads]
    return msgspec.json.encode(fields).decode()


def signed_heads(memory: Heads, seed: Path) -> Heads:
    """The heads with the signature of their place. Raises HoldfastError."""
    key, signature = signed_with(seed, lambda _: heads_text(memory))
    return replace(memory, key=key, signature=signature)


def remember(heads: list[Head], new: Head) -> list[Head]:
    """The heads after one more was seen, the last seen last. Pure.

    An old event that is published again changes nothing. A later event with a lower number is of a
    chain that began anew or went back, and the end of the earlier chain is kept beside it.
    """
    own = [one for one in heads if one.source == new.source]
    if any(one.sequence >= new.sequence and one.time >= new.time for one in own):
        return heads
    if own and own[-1].sequence < new.sequence and own[-1].time <= new.time:
        own.pop()
    kept = sorted(own, key=lambda one: one.time)[1 - MOST_BRANCHES :]
    heads = [*(one for one in heads if one.source != new.source or one in kept), new]
    return heads[-MOST_HEADS:]
