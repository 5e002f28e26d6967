"""Turns the events that a data path reports into events of the event log."""

import os

from holdfast.events import EventData
from holdfast.events.storage import (
    VolumeDeposed,
    VolumeDiskFailed,
    VolumeFallbackLost,
    VolumeFellBack,
    VolumeFrozen,
    VolumeMemberJoined,
    VolumeMemberLost,
    VolumeRangeRecovered,
    VolumeRepaired,
    VolumeResyncFinished,
    VolumeResyncStarted,
    VolumeThawed,
    VolumeVerified,
    VolumeVerifyCut,
)
from holdfast.probes import ProbeName
from holdfast.storage_replication.control import DataPathEvent
from holdfast.storage_replication.engine.ports import (
    Deposed,
    Differences,
    DiskFailed,
    FallbackLost,
    FellBack,
    Frozen,
    MemberJoined,
    MemberLost,
    MemberRefused,
    MemberSilent,
    RangeRecovered,
    Repaired,
    ResyncDone,
    ResyncStarted,
    Thawed,
    VerifyCut,
)
from holdfast.storage_replication.shell.affected_files import Affected
from holdfast.storage_replication.shell.reports import Cause, Reports

_SHOWN = 16


def publish_event(reports: Reports, volume: str, node: str, reported: DataPathEvent) -> None:
    """Record it, with the signal that it belongs to as its cause."""
    what, epoch = reported.what, reported.epoch
    member = getattr(what, "member", "")
    cause: Cause | None = None
    if isinstance(what, MemberLost | MemberRefused):
        cause = reports.member(volume, epoch, member, what.reason)
        reports.reword(volume, ProbeName.REPLICA.of(member), what.reason)
    elif isinstance(what, MemberSilent):
        reports.member(volume, epoch, member, f"silent for {what.seconds:.1f} s")
    elif isinstance(what, FellBack):
        cause = Cause(what.incident, what.cause) if what.cause else None
    elif member:
        known = reports.signals.of(volume, ProbeName.REPLICA.of(member))
        cause = Cause(known.incident, known.event) if known else None
    data = _event(volume, node, reported)
    if data is not None:
        reports.publish(volume, data, cause)
    if isinstance(what, ResyncStarted):
        reports.reword(
            volume, ProbeName.REPLICA.of(member), f"the copy on {member} is being resynced"
        )
    elif isinstance(what, MemberJoined):
        reports.member(volume, epoch, member, "")
    if (listener := reports.listeners.get(volume)) is not None:
        listener(reported)


def _event(volume: str, node: str, reported: DataPathEvent) -> EventData | None:
    epoch = reported.epoch
    match reported.what:
        case MemberLost(member, reason) | MemberRefused(member, reason):
            return VolumeMemberLost(
                volume=volume, node=node, epoch=epoch, member=member, reason=reason
            )
        case MemberJoined(member):
            return VolumeMemberJoined(volume=volume, node=node, epoch=epoch, member=member)
        case MemberSilent():
            return None  # the signal says it all
        case Frozen(members):
            return VolumeFrozen(volume=volume, node=node, epoch=epoch, members=members)
        case Thawed():
            return VolumeThawed(volume=volume, node=node, epoch=epoch)
        case ResyncStarted(member, size, in_place):
            return VolumeResyncStarted(
                volume=volume, node=node, epoch=epoch, member=member, bytes=size, in_place=in_place
            )
        case ResyncDone(member, size):
            return VolumeResyncFinished(
                volume=volume, node=node, epoch=epoch, member=member, bytes=size
            )
        case Deposed(successor):
            return VolumeDeposed(volume=volume, node=node, epoch=epoch, successor=successor)
        case DiskFailed(error):
            return VolumeDiskFailed(
                volume=volume, node=node, epoch=epoch, reason=os.strerror(error)
            )
        case FallbackLost():
            return VolumeFallbackLost(volume=volume, node=node, epoch=epoch)
        case FellBack():
            return VolumeFellBack(volume=volume, node=node, epoch=epoch)
        case Differences() | VerifyCut() | Repaired() | RangeRecovered():
            return None  # `verification` publishes them


def recovered(
    volume: str, node: str, epoch: int, last: RangeRecovered, ranges: int
) -> VolumeRangeRecovered:
    """The event for so many ranges that were taken from a member."""
    return VolumeRangeRecovered(
        volume=volume,
        node=node,
        epoch=epoch,
        member=last.member,
        offset=last.offset,
        length=last.length,
        ranges=ranges,
    )


def verified(
    volume: str, node: str, epoch: int, found: Differences, affected: Affected, outvoted: list[str]
) -> VolumeVerified:
    """The event for the comparison of one member."""
    return VolumeVerified(
        volume=volume,
        node=node,
        epoch=epoch,
        member=found.member,
        differences=len(found.ranges),
        ranges=[f"{offset}+{length}" for offset, length in found.ranges[:_SHOWN]],
        unreadable=[f"{offset}+{length}" for offset, length in found.unreadable[:_SHOWN]],
        complete=found.complete,
        files=affected.files,
        files_note=affected.note,
        outvoted=outvoted,
    )


def ended(volume: str, node: str, epoch: int, result: VerifyCut | Repaired) -> EventData:
    """The event for a comparison that was cut off, or for the end of a repair."""
    if isinstance(result, VerifyCut):
        return VolumeVerifyCut(
            volume=volume, node=node, epoch=epoch, member=result.member, reason=result.reason
        )
    return VolumeRepaired(
        volume=volume,
        node=node,
        epoch=epoch,
        member=result.member,
        ranges=result.ranges,
        problem=result.problem.replace("repair VOLUME", f"repair {volume}"),
        source=result.source,
        changed=result.changed,
        saved=result.saved,
        undo=result.undo,
        skipped=result.skipped,
        unfinished=result.unfinished,
    )
