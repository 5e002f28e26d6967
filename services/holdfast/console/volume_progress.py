"""Follows a resync or a comparison of a volume to its end, and shows its progress."""

import asyncio
from collections.abc import Awaitable, Callable

from holdfast.bus.bus import Bus
from holdfast.client import volume_view
from holdfast.client.leader import status_where
from holdfast.clock import monotonic
from holdfast.console.progress import Progress
from holdfast.errors import HoldfastError
from holdfast.events import Envelope
from holdfast.events.audit import read
from holdfast.events.envelope import decode_envelope
from holdfast.events.storage import VolumeRepaired, VolumeVerified, VolumeVerifyCut
from holdfast.history.feed import Live
from holdfast.local.stopping import end
from holdfast.wire.volumes import Comparing, VolumeStatus

POLL = 0.5
STALLED_AFTER = 60.0
"""Seconds without progress after which nothing is waited for. The work itself has no limit."""
Look = Callable[[list[VolumeStatus]], list[Comparing] | None]
"""The work that is under way, by the status of all copies; None: it is done."""


async def until_in_sync(bus: Bus, volume: str | None, node: str | None = None) -> bool:
    """Wait for one copy, all of a volume, or all. False: the resync stands still."""

    def look(copies: list[VolumeStatus]) -> list[Comparing] | None:
        meant = [c for c in copies if volume in (None, c.pulse.volume) and node in (None, c.node)]
        seen = [volume_view.as_seen(copies, one) for one in meant]
        states = set(map(volume_view.state, meant, seen))
        if states <= {"in sync", "lagging"} and (meant or node is None):
            return None
        return [one.resync for one in seen if one and one.resync]

    return await _follow(bus, f"resync of {volume or 'all volumes'}", look)


async def compare(
    bus: Bus, volume: str, nodes: list[str], begin: Callable[[], Awaitable[int]], *, repair: bool
) -> list[Envelope]:
    """Begin a comparison of these copies, or a repair. Returns the events with its results.

    `begin` asks for it, and returns an exit code. There are no events if it was refused.
    """

    def look(copies: list[VolumeStatus]) -> list[Comparing] | None:
        if listening.done():
            return None
        meant = [one for one in copies if one.pulse.volume == volume]
        seen = [volume_view.as_seen(copies, one) for one in meant]
        return [one.verify for one in seen if one and one.verify]

    live = Live(bus)
    await live.open()
    if await begin():
        return []
    listening = asyncio.create_task(_results(live, volume, set(nodes), repair=repair))
    try:
        if await _follow(bus, f"comparing {volume} on {', '.join(nodes)}", look):
            return listening.result()
    finally:
        await end(listening)
    problem = f"no progress and no result for {STALLED_AFTER:g} s"
    cure = (
        "see `holdfast volume status` and `holdfast events`; after a move or a restart, repeat it"
    )
    raise HoldfastError(problem, place=f"volume {volume}", cure=cure)


async def _results(live: Live, volume: str, left: set[str], *, repair: bool) -> list[Envelope]:
    events = []
    async for raw in live.events():
        try:
            envelope = decode_envelope(raw, place="the bus")
        except HoldfastError:
            continue
        data = read(envelope)
        if not isinstance(data, VolumeVerified | VolumeVerifyCut | VolumeRepaired):
            continue
        if data.volume != volume:
            continue
        events.append(envelope)
        left.discard(data.member)
        if not isinstance(data, VolumeVerified) or not (left or repair):
            break
    return events


async def _follow(bus: Bus, title: str, look: Look) -> bool:
    done, moved_at = 0, monotonic()
    with Progress(title) as progress:
        while status := await status_where(bus, lambda _: True, STALLED_AFTER):
            work = look(status.volumes)
            if work is None:
                return True
            if work and (now := sum(one.done for one in work)) != done:
                done, moved_at = now, monotonic()
                left = max((one.eta for one in work if one.eta is not None), default=None)
                progress.update(done, sum(one.total for one in work), left=left)
            if monotonic() - moved_at > STALLED_AFTER:
                break
            await asyncio.sleep(POLL)
    return False
