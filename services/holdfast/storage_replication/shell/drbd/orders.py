"""Recovery's orders for a DRBD volume: the record first, then DRBD's role."""

import asyncio
import contextlib
from pathlib import Path

from holdfast import clock
from holdfast.errors import HoldfastError
from holdfast.events.storage import (
    VolumeActivated,
    VolumeRefused,
    VolumeReleased,
)
from holdfast.kinds.volume.attaching.in_use import users
from holdfast.storage_replication.core import drbd_rules
from holdfast.storage_replication.core.epochs import Mark, refusal
from holdfast.storage_replication.core.transitions import ChangeRefused
from holdfast.storage_replication.shell.drbd.member import Member
from holdfast.storage_replication.shell.drbd.resource import DrbdFailed
from holdfast.storage_replication.shell.epoch_store import StoredEpoch
from holdfast.storage_replication.shell.reports import Cause
from holdfast.wire import Acknowledged, VolumeOrder

PEER_MISSED_WITHIN = 15.0
"""Seconds: a fence device may be faster than DRBD, which by default misses a peer after 10.5."""
CLOSED_WITHIN = 15.0
"""Seconds for whatever has the device open; udev does for a moment after each unmount."""
ASK_AGAIN = 0.25


async def obey(member: Member, order: VolumeOrder) -> Acknowledged:
    """Activate or release. A refusal is an answer, not an exception."""
    cause = Cause(order.incident, order.cause)
    try:
        async with member.lock:
            work = _activate if order.action == "activate" else _release
            return Acknowledged(ok=True, event=await work(member, order, cause))
    except HoldfastError as error:
        reason = f"{error.problem}; {error.cure}"
    data = VolumeRefused(volume=order.volume, node=order.node, epoch=order.epoch, reason=reason)
    return Acknowledged(
        ok=False, error=reason, event=member.reports.publish(order.volume, data, cause)
    )


async def _activate(member: Member, order: VolumeOrder, cause: Cause) -> str | None:
    began, volume, node, epoch = clock.monotonic(), order.volume, order.node, order.epoch
    wanted = Mark(epoch=epoch, node=node, boot=order.boot)
    _require_current(member, wanted)
    status = await member.refresh()
    if member.active and member.remembered.mark == wanted and status.primary and not member.deposed:
        return None
    while status.peer_role == "Primary" and clock.monotonic() < began + PEER_MISSED_WITHIN:
        await asyncio.sleep(ASK_AGAIN)
        status = await member.refresh()
    if status.attached:
        await member.resource.require_settings()
    member.epoch_store.store(volume, StoredEpoch(mark=wanted))
    async with member.recording:
        status, now = await member.refresh(), clock.read()
        record = await member.change(
            lambda old: drbd_rules.promote(old, member.config, node, epoch, status, now=now),
            cause,
            promotes=True,
        )
    await member.resource.promote(force=bool(record.loss) and status.disk == "Outdated")
    await member.refresh()
    member.epoch_store.store(volume, StoredEpoch(mark=wanted, active=True))
    took = clock.monotonic() - began
    data = VolumeActivated(volume=volume, node=node, epoch=epoch, driver="drbd", took=took)
    return member.reports.publish(volume, data, cause)


async def _release(member: Member, order: VolumeOrder, cause: Cause) -> str | None:
    """Whoever promoted it: a node that does not run the group is Secondary."""
    mark, active = member.remembered.mark, member.active
    if active:
        _require_current(member, Mark(epoch=order.epoch, node=order.node))
    if (await member.refresh()).primary:
        await demote(member)
        if member.config.protocol != "C":
            await _hand_over(member)
    if not active:
        return None
    member.epoch_store.store(order.volume, StoredEpoch(mark=mark))
    data = VolumeReleased(volume=order.volume, node=order.node, epoch=mark.epoch)
    return member.reports.publish(order.volume, data, cause)


async def demote(member: Member) -> None:
    """Make it Secondary, or name what keeps it open. Raises DrbdFailed."""
    deadline, device = clock.monotonic() + CLOSED_WITHIN, member.config.device
    while True:
        try:
            await member.resource.demote()
        except DrbdFailed as error:
            if clock.monotonic() < deadline:
                await asyncio.sleep(ASK_AGAIN)
                continue
            if found := await asyncio.to_thread(users, Path(device)):
                problem = f"{device} is in use: {'; '.join(found)}"
                raise DrbdFailed(problem, place=error.place, cure="end that") from error
            raise
        await member.refresh()
        return


async def _hand_over(member: Member) -> None:
    """A peer that lagged has everything now. The next owner needs that on record."""
    # It is released all the same, and upkeep tries again.
    with contextlib.suppress(HoldfastError):
        await member.reconcile()


def _require_current(member: Member, wanted: Mark) -> None:
    if problem := refusal(member.remembered.mark, wanted):
        raise ChangeRefused(problem, place=f"volume {member.volume}", cure="restart its group")
