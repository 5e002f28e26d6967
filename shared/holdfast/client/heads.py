"""The heads that places remember: asking for them, reading a file of them, acknowledging a loss."""

import asyncio
from collections.abc import Iterable
from pathlib import Path
from secrets import token_hex

import msgspec

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.errors import HoldfastError
from holdfast.parsing import text
from holdfast.structs import replace
from holdfast.wire import Refused
from holdfast.wire.audit import MOST_LOSSES, Head, Heads, HeadsRequest, LossRecorded, LossRequest

TIMEOUT = 8.0
"""Seconds; longer than a notifier waits for the record."""
NOBODY = "start a notifier; `holdfast status` shows which places are up"


async def ask(bus: Bus, places: Iterable[str]) -> list[Heads]:
    """The heads of each place whose notifier answers. Read the record afterwards."""
    request = HeadsRequest(nonce=token_hex(16))

    async def of(place: str) -> Heads | Refused | None:
        try:
            reply: Heads | Refused = await bus.request(
                subjects.audit(place), request, Heads | Refused, timeout=TIMEOUT
            )
        except BusError:
            return None
        return reply

    replies = await asyncio.gather(*map(of, places))
    return [one for one in replies if isinstance(one, Heads) and one.nonce == request.nonce]


def read(path: Path) -> list[Heads]:
    """What `holdfast audit heads` wrote. Raises HoldfastError."""
    try:
        return msgspec.json.decode(text.key_in(path), type=list[Heads])
    except (OSError, msgspec.DecodeError, text.TextError) as error:
        cure = "give a file that `holdfast audit heads` wrote, or secrets/heads.json of a backup"
        raise HoldfastError(f"cannot be read: {error}", place=str(path), cure=cure) from error


async def acknowledge(
    bus: Bus, place: str, request: LossRequest, losses: list[str], ends: list[Head]
) -> None:
    """Have the notifier of `place` record `request` with these, in parts. Raises HoldfastError."""
    # From the back: the first loss is recorded last, so a repetition still has the rest to do.
    for start in reversed(range(0, max(len(losses), len(ends)), MOST_LOSSES)):
        some = slice(start, start + MOST_LOSSES)
        part = replace(request, losses=losses[some], ends=ends[some])
        reply = await bus.request(
            subjects.audit(place), part, LossRecorded | Refused, timeout=TIMEOUT
        )
        if isinstance(reply, Refused):
            cure = "repeat the command when `holdfast status` is healthy"
            raise HoldfastError(reply.reason, place=f"the notifier of {place}", cure=cure)
