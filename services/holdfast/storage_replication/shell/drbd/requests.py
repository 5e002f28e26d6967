"""Carries out and answers operators' requests for a DRBD volume."""

import asyncio

from holdfast import clock
from holdfast.errors import HoldfastError
from holdfast.storage_replication.blocks.blank import is_blank
from holdfast.storage_replication.core import drbd_rules, transitions
from holdfast.storage_replication.core.drbd_status import UP_TO_DATE
from holdfast.storage_replication.core.transitions import ChangeRefused
from holdfast.storage_replication.shell.drbd.member import Member
from holdfast.storage_replication.shell.drbd.orders import demote
from holdfast.storage_replication.shell.drbd.resource import NoMetadata
from holdfast.storage_replication.shell.reports import Cause
from holdfast.volumes import LOSS_VALID_FOR
from holdfast.wire.volumes import (
    AcceptLoss,
    ChangeMember,
    CreateVolume,
    ResizeVolume,
    ResolveSplit,
    VolumeAnswer,
    VolumeRequest,
)

WITHIN = 20.0
"""Seconds for the records, or for a disk to be read."""
CONNECTS_WITHIN = 40.0
"""Seconds, of the 60 for which the command waits. A failed handshake alone takes DRBD nine, and the
peer's upkeep may take ten to connect again."""
ASK_AGAIN = 0.25


async def carry_out(member: Member, request: VolumeRequest) -> VolumeAnswer:
    """A refusal is an answer, not an exception."""
    cause = member.reports.request_received(request)
    try:
        await _loaded(member)
        async with member.lock:
            await member.refresh()
            ok, text = True, await _done(member, request, cause)
    except HoldfastError as error:
        ok, text = False, f"{error.problem}; {error.cure}"
    return VolumeAnswer(ok=ok, text=text, incident=cause.incident)


async def _loaded(member: Member) -> None:
    """Until then a volume without a record need not be new."""
    try:
        await asyncio.wait_for(member.record_store.loaded.wait(), WITHIN)
    except TimeoutError as error:
        cure = "is there a majority of nats-servers?"
        raise _refused(member, "its record cannot be read", cure) from error


async def _done(member: Member, request: VolumeRequest, cause: Cause) -> str:
    match request:
        case CreateVolume():
            return await _create(member, cause)
        case ChangeMember(action="add") if request.member == member.node:
            await _attach(member, cause, overwrite=request.overwrite)
            return f"the disk of {member.node} is attached"
        case ResolveSplit():
            return await _resolve(member, request.discard, cause)
        case ResizeVolume():
            return await _resize(member)
        case AcceptLoss():
            return await _accept_loss(member, request, cause)
    raise _refused(
        member, "Holdfast leaves that to DRBD", "use `drbdadm`; see `holdfast manual drbd`"
    )


async def _resize(member: Member) -> str:
    before = member.status.size
    if not member.status.connected:
        raise _refused(member, f"{member.peer} is not connected", "DRBD grows both copies at once")
    await member.resource.resize()
    size = (await member.refresh()).size
    return f"it has grown to {size} bytes" if size > before else ""


async def _create(member: Member, cause: Cause) -> str:
    if member.record is None:
        await _attach(member, cause, overwrite=False)
        if member.status.disk == "Inconsistent":
            await _first_sync(member)
        if member.status.disk not in (UP_TO_DATE, "Consistent"):
            problem = f"DRBD has the copy on {member.node} as {member.status.disk}"
            raise _refused(member, problem, f"choose `--content-of {member.peer}`")
        try:
            await member.found(cause)
        except ChangeRefused:
            # A small volume is copied at once, and the peer then puts it on record by itself.
            status = await member.refresh()
            if not (status.connected and status.disk == UP_TO_DATE):
                raise
    elif member.node not in member.record.in_sync:
        problem = f"it exists already, with the content that {member.peer} has"
        raise _refused(member, problem, "`holdfast volume status` shows it")
    return f"{member.status.size} bytes, with the content that {member.node} has"


async def _first_sync(member: Member) -> None:
    """Make this copy the source, but only if the peer says that it has no content either."""
    deadline = clock.monotonic() + CONNECTS_WITHIN
    while not (status := await member.refresh()).connected:
        if clock.monotonic() > deadline:
            problem = f"DRBD does not reach {member.peer}, and is {status.connection}"
            cure = "open its port between the two nodes, see `dmesg` on both, and try again"
            raise _refused(member, problem, cure)
        if status.connection == "StandAlone":
            # DRBD gives up after some failed handshakes, and upkeep waits for this request.
            await member.resource.connect()
        await asyncio.sleep(ASK_AGAIN)
    if member.status.peer_disk == "Inconsistent":
        await member.resource.promote(force=True)
        await demote(member)


async def _attach(member: Member, cause: Cause, *, overwrite: bool) -> None:
    """Use the disk again, or for the first time."""
    if member.status.attached:
        return
    resource = member.resource
    await resource.configure()
    await resource.require_file()
    try:
        await resource.adjust()
    except NoMetadata:
        if not overwrite:
            await _require_blank(member, await resource.backing())
        if member.record is not None:
            await _discard(member, cause)
        await resource.make_metadata()
        await resource.adjust()
    await member.refresh()


async def _require_blank(member: Member, disk: str) -> None:
    def blank() -> bool:
        with open(disk, "rb", buffering=0) as file:
            return is_blank(file.fileno())

    try:
        if await asyncio.wait_for(asyncio.to_thread(blank), WITHIN):
            return
    except OSError as error:
        raise _refused(member, f"{disk} cannot be read: {error}", "see `dmesg`") from error
    raise _refused(
        member,
        f"{disk} on {member.node} holds data",
        f"to keep it, run `drbdadm create-md {member.resource.name}` there; to lose it, "
        f"`holdfast volume members add {member.volume} {member.node} --overwrite`",
    )


async def _resolve(member: Member, victim: str, cause: Cause) -> str:
    if victim == member.node:
        if member.status.primary:
            cure = f"stop its group, or else run `drbdadm secondary {member.resource.name}` there"
            raise _refused(member, f"DRBD is Primary on {victim}", cure)
        if member.status.connected:
            raise _refused(member, "its copies are connected", "there is nothing to resolve")
        await _discard(member, cause)
        await member.resource.connect(discard=True)
    elif member.status.connection == "StandAlone":
        await member.resource.connect()
    member.split = False
    if victim == member.node:
        return f"{victim} discards what it wrote alone"
    return f"{member.node} sends its data to {victim}"


async def _discard(member: Member, cause: Cause) -> None:
    await member.change(lambda old: drbd_rules.discard(old, member.config, member.node), cause)


async def _accept_loss(member: Member, request: AcceptLoss, cause: Cause) -> str:
    if why := drbd_rules.unusable(member.status):
        raise _refused(member, why, f"bring {member.peer} back, or restore a backup")
    node, now = member.node, clock.read()
    await member.change(
        lambda old: transitions.accept_loss(old, node, request.operator, request.stated, now=now),
        cause,
    )
    return f"{node} may be promoted within {LOSS_VALID_FOR / 60:g} minutes"


def _refused(member: Member, problem: str, cure: str) -> ChangeRefused:
    return ChangeRefused(problem, place=f"volume {member.volume}", cure=cure)
