"""Decodes untrusted messages from the bus, and counts and logs the rejected ones."""

import logging
import zlib
from collections.abc import Callable, Mapping
from typing import Any, get_args

import msgspec

from holdfast.bus import subjects
from holdfast.bus.encoding import GZIP_MAGIC, GZIP_WBITS
from holdfast.errors import HoldfastError
from holdfast.events.system import MessageRejected
from holdfast.wire import MAX_EXPANDED_BYTES, MAX_MESSAGE_BYTES

WIRE_VERSION = 1
MAX_PAIRS = 256
OTHER = "other"
UNKNOWN_TYPE = "unknown_type"
"""A later version may send such a message during an upgrade, so it is only logged."""
LOSSES = ("malformed", "oversized", "unknown_version", "unhandled")
"""The kinds of rejection that are faults. The others mean that a safeguard has worked."""
_log = logging.getLogger("holdfast.rejects")


class Bad(msgspec.Struct, frozen=True):
    """Why a message is rejected. `kind` is that of `message_rejected` events."""

    kind: str
    reason: str


def decode[T](raw: bytes, decoder: msgspec.json.Decoder[T]) -> T | Bad:
    """Decode a payload of `holdfast.bus.encoding`, or say why it is rejected."""
    if raw.startswith(GZIP_MAGIC):
        try:
            raw = zlib.decompressobj(GZIP_WBITS).decompress(raw, MAX_EXPANDED_BYTES + 1)
        except zlib.error as error:
            return Bad("malformed", str(error))
        if len(raw) > MAX_EXPANDED_BYTES:
            return Bad("oversized", f"it expands to more than {MAX_EXPANDED_BYTES} bytes")
    elif len(raw) > MAX_MESSAGE_BYTES:
        return Bad("oversized", f"{len(raw)} bytes, {MAX_MESSAGE_BYTES} allowed")
    try:
        return decoder.decode(raw)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        return _explain(raw, str(error), decoder.type)


def _explain(raw: bytes, problem: str, expected: Any) -> Bad:
    try:
        message: Any = msgspec.json.decode(raw)
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        return Bad("malformed", problem[:500])
    version = message.get("wire", WIRE_VERSION) if isinstance(message, dict) else WIRE_VERSION
    if isinstance(version, int) and version != WIRE_VERSION:
        return Bad("unknown_version", f"wire version {version}, this service speaks {WIRE_VERSION}")
    tag = message.get("type") if isinstance(message, dict) else None
    structs = (one for one in get_args(expected) or [expected] if hasattr(one, "__struct_config__"))
    tags = {one.__struct_config__.tag for one in structs} - {None}
    if tags and isinstance(tag, str) and tag not in tags:
        return Bad(UNKNOWN_TYPE, problem[:500])
    return Bad("malformed", problem[:500])


class Rejects:
    """Counts rejected messages. `report` emits the event; a sender of garbage cannot flood it.

    `note_loss` gets the subject and the kind of each message between services that was lost.
    """

    def __init__(
        self,
        report: Callable[[MessageRejected], None],
        note_loss: Callable[[str, str], None] = lambda _subject, _kind: None,
    ) -> None:
        self._report, self._note_loss = report, note_loss
        self._counts: dict[tuple[str, str], int] = {}

    @property
    def counts(self) -> Mapping[tuple[str, str], int]:
        """How many so far, by subject and kind."""
        return self._counts

    def reject(self, subject: str, kind: str, reason: str) -> None:
        """Count one bad message; report it if it is the first, tenth, hundredth... of its pair.

        Beyond MAX_PAIRS subjects and kinds, further ones are counted together as `other`.
        """
        pair = (subject[:200], kind[:40])
        if kind in LOSSES and not subjects.is_admin(subject):
            self._note_loss(*pair)
        if pair not in self._counts and len(self._counts) >= MAX_PAIRS:
            pair = (OTHER, OTHER)
        count = self._counts[pair] = self._counts.get(pair, 0) + 1
        if not _is_power_of_ten(count):
            return
        _log.warning("rejected %s message %d on %s: %s", kind, count, subject, reason)
        if kind == UNKNOWN_TYPE:
            return
        rejected = MessageRejected(
            message_subject=pair[0], kind=pair[1], reason=reason, count=count
        )
        try:
            self._report(rejected)
        except HoldfastError as error:
            # A full spool must not turn a stranger's garbage into a crash of this service.
            _log.error("could not record a rejected message: %s", error)


def _is_power_of_ten(count: int) -> bool:
    while count % 10 == 0:
        count //= 10
    return count == 1
