"""The envelope: CloudEvents 1.0 in structured JSON, hash-chained per producer.

Decoding is in two steps: the envelope first, with `data` left raw, then `data` by its type. So an
unknown type can still be stored, verified and shown.
"""

import hashlib
from typing import Annotated, TypedDict

import msgspec
from msgspec import UNSET, Meta, UnsetType

from holdfast.errors import HoldfastError

CONTENT_TYPE = "application/cloudevents+json"
MAX_EVENT_BYTES = 256 * 1024
SEQUENCE_DIGITS = 16
FIRST_PREVIOUS_HASH = "0" * 64
TOLD = ("text", "severitytext", "severitynumber", "group")
"""The summary, which follows from the rest. The hash covers it through SUMMARY_HASH."""
SUMMARY_HASH = "summary_hash"
"""A key of `data`. Every version hashes all of `data`, so 1.1.0 computes the same `hash`, and the
key cannot be removed unnoticed. Events of versions before 2.0.0 lack it."""
SIGNING = ("signaturekey", "signature")
"""Added when the event is published, and no part of the hash either: see `holdfast.keys.heads`."""

Moment = Meta(extra_json_schema={"format": "date-time"})
Uuid = Meta(extra_json_schema={"format": "uuid"})


class Envelope(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=False):
    """One event as it travels on `ha.events.<name>`."""

    specversion: Annotated[str, Meta(pattern=r"^1\.0$", description="CloudEvents version")] = "1.0"
    id: Annotated[str, Uuid, Meta(max_length=36, description="UUIDv7; also the Nats-Msg-Id")]
    source: Annotated[str, Meta(max_length=200, description="/<cluster>/<place>/<service>")]
    type: Annotated[str, Meta(max_length=100, description="holdfast.<name>.v<version>")]
    subject: Annotated[str, Meta(max_length=300, description="the entity, e.g. node/alpha")]
    time: Annotated[
        str, Moment, Meta(max_length=40, description="RFC 3339 wall time, for display only")
    ]
    datacontenttype: str = "application/json"
    dataschema: Annotated[str, Meta(max_length=200, description="URI of the JSON Schema of data")]
    correlationid: Annotated[
        str,
        Uuid,
        Meta(max_length=36, description="the incident: the id of the event that began it"),
    ]
    causationid: (
        Annotated[
            str, Uuid, Meta(max_length=36, description="the event that directly caused this one")
        ]
        | None
    ) = None
    sequence: Annotated[
        str, Meta(max_length=16, description="position in the producer's chain, zero-padded")
    ]
    previoushash: Annotated[str, Meta(max_length=64, description="hash of the event before it")]
    hash: Annotated[
        str,
        Meta(
            max_length=64,
            description="SHA-256 in hex, which covers all but the signature",
        ),
    ]
    traceparent: (
        Annotated[str, Meta(max_length=55, description="W3C trace context of the producing span")]
        | None
    ) = None
    text: (
        Annotated[str, Meta(max_length=4000, description="what happened, in a sentence")] | None
    ) = None
    severitytext: (
        Annotated[str, Meta(max_length=20, description="`info`, `warning` or `critical`")] | None
    ) = None
    severitynumber: (
        Annotated[int, Meta(description="OpenTelemetry's severity number: 9, 13, 17")] | None
    ) = None
    group: (
        Annotated[str, Meta(max_length=64, description="the protected group that it is about")]
        | None
    ) = None
    signaturekey: (
        Annotated[str, Meta(max_length=100, description="the producer's public nkey")] | UnsetType
    ) = UNSET
    signature: (
        Annotated[
            str, Meta(max_length=200, description="of `hash`, and so of the chain so far; base64")
        ]
        | UnsetType
    ) = UNSET
    data: msgspec.Raw


class MalformedEvent(HoldfastError):
    """Bytes that are not an envelope, are too large, or whose data does not fit its type."""


class Summary(TypedDict):
    """The fields of an envelope that TOLD names."""

    text: str | None
    severitytext: str | None
    severitynumber: int | None
    group: str | None


class _SummaryHash(msgspec.Struct):
    value: str | None = msgspec.field(default=None, name=SUMMARY_HASH)


_summary_hash_decoder = msgspec.json.Decoder(_SummaryHash)
_envelope_decoder: msgspec.json.Decoder[Envelope] = msgspec.json.Decoder(Envelope)


def decode_envelope(raw: bytes, *, place: str) -> Envelope:
    """Decode the outer step. Raises MalformedEvent, naming `place`."""
    if len(raw) > MAX_EVENT_BYTES:
        raise MalformedEvent(
            f"{len(raw)} bytes, more than the {MAX_EVENT_BYTES} allowed",
            place=place,
            cure="find the producer that sends it; Holdfast's own events are far smaller",
        )
    try:
        return _envelope_decoder.decode(raw)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise MalformedEvent(
            str(error), place=place, cure="only Holdfast's services may publish to ha.events.*"
        ) from error


def encode_envelope(envelope: Envelope) -> bytes:
    """The bytes that are spooled, published and stored."""
    return msgspec.json.encode(envelope)


def compute_hash(envelope: Envelope) -> str:
    """The hash an envelope must carry: canonical, so re-serialising does not matter."""
    fields = {
        name: getattr(envelope, name)
        for name in envelope.__struct_fields__
        if name not in ("hash", "data", *TOLD, *SIGNING)
    }
    fields["data"] = msgspec.json.decode(envelope.data)
    return hashlib.sha256(msgspec.json.encode(fields, order="sorted")).hexdigest()


def summary_of(envelope: Envelope) -> Summary:
    """Return the summary that an envelope carries."""
    return Summary(
        text=envelope.text,
        severitytext=envelope.severitytext,
        severitynumber=envelope.severitynumber,
        group=envelope.group,
    )


def hash_summary(summary: Summary) -> str:
    """Return the value of SUMMARY_HASH for an event with this summary."""
    return hashlib.sha256(msgspec.json.encode(summary, order="sorted")).hexdigest()


def stated_summary_hash(envelope: Envelope) -> str | None:
    """Return the SUMMARY_HASH in an envelope's data, if it has one."""
    try:
        return _summary_hash_decoder.decode(envelope.data).value
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        return None


def hash_holds(envelope: Envelope) -> bool:
    """Whether an envelope carries the hash that it must, and the summary that this hash covers."""
    if stated_summary_hash(envelope) not in (None, hash_summary(summary_of(envelope))):
        return False
    try:
        return compute_hash(envelope) == envelope.hash
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        # Data is only skipped over when an envelope is read; here it proves to be no JSON.
        return False


def sequence_text(number: int) -> str:
    """A sequence number as the zero-padded text that sorts as the number does."""
    assert 0 < number < 10**SEQUENCE_DIGITS, number
    return f"{number:0{SEQUENCE_DIGITS}d}"
