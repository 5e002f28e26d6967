"""Reading the whole record back, and demanding that each producer's chain is whole."""

import asyncio
import base64
from collections import defaultdict

from holdfast.bus import jetstream
from holdfast.bus.bus import Bus
from holdfast.bus.errors import BusError, StoreRefused
from holdfast.clock import monotonic
from holdfast.events import ChainHead, Envelope, decode_envelope
from holdfast.events.chain import head_after
from holdfast.events.envelope import compute_hash

NO_LEADER = 10008
ELECTED_WITHIN = 60.0


async def stored(bus: Bus) -> list[Envelope]:
    """Every event of HA_EVENTS, in the stream's order."""
    info = await _ask(bus, "STREAM.INFO.HA_EVENTS", {})
    found = []
    for sequence in range(1, info["state"]["last_seq"] + 1):
        request = {"seq": sequence}
        reply = await _ask(bus, "STREAM.MSG.GET.HA_EVENTS", request)
        raw = base64.b64decode(reply["message"]["data"])
        found.append(decode_envelope(raw, place=f"HA_EVENTS {sequence}"))
    return found


async def _ask(bus, subject, request):
    """A server that returns may cause an election, during which JetStream answers nothing."""
    deadline = monotonic() + ELECTED_WITHIN
    while True:
        try:
            return await jetstream.api(bus, subject, request, timeout=5)
        except BusError as error:
            refused = isinstance(error, StoreRefused) and error.code != NO_LEADER
            if refused or monotonic() > deadline:
                raise
        await asyncio.sleep(0.1)


def assert_whole(record: list[Envelope]) -> None:
    """No duplicate, no gap, no fork, nothing out of order, every hash right."""
    assert len({envelope.id for envelope in record}) == len(record)
    heads: dict[str, ChainHead] = defaultdict(ChainHead)
    for envelope in record:
        head = heads[envelope.source]
        assert int(envelope.sequence) == head.sequence + 1, envelope
        assert envelope.previoushash == head.hash
        assert envelope.hash == compute_hash(envelope)
        heads[envelope.source] = head_after(envelope)
