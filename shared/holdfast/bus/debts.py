"""Stores events beside a bucket's values, until they are known to be in the event log (I14).

A write carries its own events, and those of earlier writes to its key that may not have been
published. Their ids are fixed before the write, so every service publishes them under the same.
"""

from collections.abc import Sequence

import msgspec

from holdfast.bus import jetstream
from holdfast.bus.bus import Bus
from holdfast.bus.decoding import Bad, decode
from holdfast.bus.encoding import compress_if_large
from holdfast.events import Draft
from holdfast.events.owed import TYPES, Owed
from holdfast.wire import MAX_RECORD_BYTES

REMEMBERED = 8192
"""Ids of events that need nothing more. One that is forgotten is looked up again."""


class _Owing(msgspec.Struct):
    """The field that every value may have beside its own."""

    owed: list[Owed] = []


_decoder = msgspec.json.Decoder(_Owing)


class Debts:
    """The events that the values of one bucket owe, as one service knows them."""

    def __init__(self) -> None:
        self._open: dict[str, tuple[int, list[Owed]]] = {}
        self._published: dict[str, bool] = {}
        """By id. False: the event waits in this service's spool."""

    async def write(
        self,
        bus: Bus,
        subject: str,
        value: msgspec.Struct,
        revision: int,
        timeout: float,
        owes: Sequence[Draft],
    ) -> int:
        """Write a value with the events that it owes, as `jetstream.compare_and_set` does."""
        key = subject.rpartition(".")[2]
        owed, payload = self.carried(key, list(owes)), msgspec.json.encode(value)
        while owed and len(payload) + len(msgspec.json.encode(owed)) > MAX_RECORD_BYTES:
            del owed[0]  # a failover must not wait for the event log
        if owed:
            payload = msgspec.json.encode(msgspec.to_builtins(value) | {"owed": owed})
        payload = compress_if_large(payload, MAX_RECORD_BYTES)
        written = await jetstream.compare_and_set(bus, subject, payload, revision, timeout=timeout)
        self.stored(key, owed, written)
        return written

    def seen(self, key: str, value: bytes, revision: int) -> None:
        """Note the events of a value that a watch has delivered."""
        if not isinstance(owing := decode(value, _decoder), Bad):
            self.stored(key, owing.owed, revision)

    def stored(self, key: str, owed: list[Owed], revision: int) -> None:
        """The key has this value now."""
        if revision > self._open.get(key, (0, []))[0]:
            self._open[key] = revision, [one.at(revision) for one in owed if one.type in TYPES]

    def carried(self, key: str, new: list[Draft]) -> list[Owed]:
        """What the next write to the key owes, the oldest first."""
        _, owed = self._open.get(key, (0, []))
        return [*(one for one in owed if not self._published.get(one.id)), *map(Owed.of, new)]

    def due(self) -> list[Owed]:
        """The events that are neither in this service's spool nor known to be published."""
        ordered = sorted(self._open.values(), key=lambda one: one[0])
        return [one for _, owed in ordered for one in owed if one.id not in self._published]

    def note(self, event: str, published: bool) -> None:
        """The event is in the event log, or else in the spool."""
        self._published[event] = published
        if len(self._published) > REMEMBERED:
            del self._published[next(iter(self._published))]
