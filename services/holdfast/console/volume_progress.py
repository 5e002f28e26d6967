"""Sends a request about a volume, and follows its resync or comparison to the end."""

import asyncio
from collections.abc import Awaitable, Callable

from holdfast.bus.bus import Bus
from holdfast.client import volume_view
from holdfast.client.leader import read_status, status_where
from holdfast.client.terminal import report
from holdfast.client.volumes import ask_storage
from holdfast.console.frame.endings import Refusal
from holdfast.console.progress import Progress
from holdfast.errors import HoldfastError
from holdfast.events import Envelope
from holdfast.events.audit import read
from holdfast.events.envelope import decode_envelope
from holdfast.events.storage import VolumeRepaired, VolumeVerified, VolumeVerifyCut
from holdfast.history.feed import Live
from holdfast.local.stopping import end
from holdfast.wire import StatusReply
from holdfast.wire.volumes import Comparing, VolumeAnswer, VolumeRequest, VolumeStatus

STALLED_AFTER = 60.0
"""Seconds without progress after which nothing is waited for. The work itself has no limit."""
Look = Callable[[list[VolumeStatus]], list[Comparing] | None]
"""The work that is under way, by the status of all copies; None: it is done."""


async def carry_out(bus: Bus, node: str, request: VolumeRequest) -> None:
    """Ask a node's storage service, and print its answer. Raises Refusal."""
    report_answer(request.volume, await ask_storage(bus, node, request))


def report_answer(volume: str, answer: VolumeAnswer) -> None:
    """Print a storage service's answer. Raises Refusal."""
    if not answer.ok:
        raise Refusal(answer.text)
    report(f"{volume}: {answer.text}")
    report(f"incident {answer.incident}", "dim")


async def until_in_sync(
    bus: Bus, volume: str | None, node: str | None = None, timeout: float = STALLED_AFTER
) -> bool:
    """Wait for one copy, all of a volume, or all. False: the resync stands still."""

    def look(copies: list[VolumeStatus]) -> list[Comparing] | None:
        meant = [c for c in copies if volume in (None, c.pulse.volume) and node in (None, c.node)]
        seen = [volume_view.as_seen(copies, one) for one in meant]
        states = set(map(volume_view.state, meant, seen, strict=False))
        if states <= {"in sync", "lagging"} and (meant or node is None):
            return None
        return [one.resync for one in seen if one and one.resync]

    return await _follow(bus, f"resync of {volume or 'all volumes'}", look, timeout)


async def compare(
    bus: Bus,
    volume: str,
    nodes: list[str],
    begin: Callable[[], Awaitable[None]],
    *,
    repair: bool,
    timeout: float = STALLED_AFTER,
) -> list[Envelope]:
    """Begin a comparison of these copies, or a repair. Returns the events with its results.

    `begin` asks for it. `timeout` begins anew with each progress.
    """

    def look(copies: list[VolumeStatus]) -> list[Comparing] | None:
        if listening.done():
            return None
        meant = [one for one in copies if one.pulse.volume == volume]
        seen = [volume_view.as_seen(copies, one) for one in meant]
        return [one.verify for one in seen if one and one.verify]

    live = Live(bus)
    await live.open()
    await begin()
    listening = asyncio.create_task(_results(live, volume, set(nodes), repair=repair))
    try:
        if await _follow(bus, f"comparing {volume} on {', '.join(nodes)}", look, timeout):
            return listening.result()
    finally:
        await end(listening)
    problem = f"no progress and no result for {timeout:g} s"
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


async def _follow(bus: Bus, title: str, look: Look, timeout: float) -> bool:
    done = 0

    def ended(status: StatusReply) -> bool:
        nonlocal done
        if work := look(status.volumes):
            done = sum(one.done for one in work)
            left = max((one.eta for one in work if one.eta is not None), default=None)
            progress.update(done, sum(one.total for one in work), left=left)
        return work is None

    await read_status(bus, timeout, brief=True)
    with Progress(title) as progress:
        return await status_where(bus, ended, timeout, lambda _: done, brief=True) is not None
