"""Reports a DRBD volume with the same signals, events and pulse as a replicated one."""

from collections.abc import Iterator
from typing import Any

from holdfast import clock
from holdfast.events import EventData, Health
from holdfast.events.storage import (
    VolumeDiskFailed,
    VolumeFrozen,
    VolumeMemberJoined,
    VolumeMemberLost,
    VolumeResyncFinished,
    VolumeResyncStarted,
    VolumeThawed,
)
from holdfast.probes import ProbeName
from holdfast.storage_replication.core import drbd_rules
from holdfast.storage_replication.core.drbd_status import UP_TO_DATE, Status
from holdfast.storage_replication.core.pulse import copy_status
from holdfast.storage_replication.core.signals import Observation
from holdfast.storage_replication.shell.drbd.member import Member
from holdfast.storage_replication.shell.reports import Cause
from holdfast.wire.volumes import Comparing, MemberPulse, VolumePulse, split_brain


class Reporter:
    """Compares each look at DRBD with the one before."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._reported = Status()
        self._resync = (0.0, 0)
        """When the last one began, and with how many bytes."""
        self.trouble = ""
        """Why DRBD could not be asked, or set up. That alone moves nothing that runs."""
        self.unsafe = False
        """Whether the trouble forbids a promotion. A lost address or name server does not."""

    def report(self) -> None:
        """Signals and events for what has changed."""
        member, status = self._member, self._member.status
        volume, epoch, record = member.volume, member.remembered.mark.epoch, member.record
        if status.resyncing and not self._reported.resyncing:
            self._resync = (clock.monotonic(), status.out_of_sync)
        self.setup()
        self._degraded(ProbeName.SPLIT_BRAIN, self._split(), "the split brain is resolved")
        cause = member.reports.own(volume, epoch, self._failure())
        for name in member.config.members:
            lacks = record is not None and not record.counts(name)
            lost = name == member.peer and member.active and not status.connected
            why = "not connected" if lost else "it does not have all writes" if lacks else ""
            mine = record is not None and record.primary == member.node
            cause = member.reports.member(volume, epoch, name, why if mine else "") or cause
        for event in self._events(self._reported, status, epoch):
            member.reports.publish(volume, event, cause)
        self._reported = status

    def setup(self) -> Cause | None:
        """The signal for what keeps the volume from being used here."""
        unrecorded = self._member.record_store.loaded.is_set() and self._member.record is None
        problem = self.trouble or ("it is not on record yet" if unrecorded else "")
        if problem:  # one may follow another, with a different cure
            self._member.reports.reword(self._member.volume, ProbeName.DRBD, problem)
        return self._degraded(ProbeName.DRBD, problem, "it is set up")

    def handler(self, *, heard: bool) -> None:
        """The signal for a `fence-peer` handler that did not reach this service when it was due."""
        problem = (
            "DRBD's `fence-peer` handler did not reach storage_replication, so a failover to this "
            "node would fail; "
            "see `dmesg` and SELinux in `holdfast manual drbd`, then restart that service"
        )
        self._degraded(ProbeName.FENCE_PEER, "" if heard else problem, "the handler works")

    def pulse(self) -> VolumePulse:
        """As it was last seen."""
        member, status, record = self._member, self._member.status, self._member.record
        record = record and drbd_rules.corrected(record, member.node, status)
        serves = member.active and status.primary
        return VolumePulse(
            volume=member.volume,
            driver="drbd",
            standing=copy_status(record, member.node, clock.read()),
            problem=(self._failure() if member.active else self._unfit()),
            intact=status.disk == UP_TO_DATE,
            split=member.split,
            role="primary" if serves else "replica" if status.role else "off",
            epoch=member.remembered.mark.epoch if serves else record.epoch if record else 0,
            record=record.epoch if record else 0,
            size=status.size,
            frozen=f"the record still counts on {member.peer}" if status.frozen else "",
            in_sync=record.in_sync if record else [],
            following=record.following if record else [],
            members=[self._peer(status)] if serves else [],
            socket=member.config.device if serves else "",
        )

    def _failure(self) -> str:
        """Why the group should not stay with this copy."""
        member = self._member
        if not member.active:
            return ""
        if member.deposed:
            return f"{member.peer} has taken it over"
        if not member.status.primary:
            return "DRBD is no longer Primary here"
        return "" if member.status.attached else drbd_rules.unusable(member.status)

    def _unfit(self) -> str:
        """Why the group cannot come here."""
        member = self._member
        if self.unsafe:
            return self.trouble
        if why := drbd_rules.unusable(member.status):
            return self.trouble or why
        if member.deposed:
            return f"DRBD is Primary here, though the volume is {member.peer}'s"
        if member.record is None:
            cure = f"holdfast volume create {member.volume} --content-of NODE"
            unrecorded = f"it is not on record until its copies connect, or until `{cure}`"
            return self.trouble or unrecorded
        return ""

    def _split(self) -> str:
        return split_brain(self._member.volume) if self._member.split else ""

    def _degraded(self, probe: str, problem: str, well: str) -> Cause | None:
        member = self._member
        seen = Observation(
            member.volume, member.remembered.mark.epoch, probe, Health.DEGRADED, well=well
        )
        return member.reports.observe(seen, problem)

    def _peer(self, status: Status) -> MemberPulse:
        resync = None
        if status.resyncing and self._reported.resyncing:
            began, total = self._resync
            done = max(0, total - status.out_of_sync)
            eta = status.out_of_sync * (clock.monotonic() - began) / done if done else None
            resync = Comparing(done=done, total=total, eta=eta)
        return MemberPulse(
            node=self._member.peer,
            connected=status.connected,
            phase="streaming" if status.mirrored else "resyncing" if status.resyncing else "away",
            behind=status.out_of_sync,
            resync=resync,
        )

    def _events(self, old: Status, new: Status, epoch: int) -> Iterator[EventData]:
        peer, count = self._member.peer, self._resync[1]
        about: dict[str, Any] = {
            "volume": self._member.volume,
            "node": self._member.node,
            "epoch": epoch,
        }
        if old.attached and new.role and not new.attached and not self._member.deposed:
            yield VolumeDiskFailed(**about, reason="DRBD has detached it")
        if not (old.primary and new.primary):
            return
        if old.connected and not new.connected:
            yield VolumeMemberLost(**about, member=peer, reason=f"DRBD says {new.connection}")
        if new.frozen != old.frozen:
            yield VolumeFrozen(**about, members=[peer]) if new.frozen else VolumeThawed(**about)
        if new.resyncing and not old.resyncing:
            yield VolumeResyncStarted(**about, member=peer, bytes=count, in_place=True)
        if old.resyncing and new.mirrored:
            yield VolumeResyncFinished(**about, member=peer, bytes=count)
        if new.mirrored and not old.mirrored:
            yield VolumeMemberJoined(**about, member=peer)
