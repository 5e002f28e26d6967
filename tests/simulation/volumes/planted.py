"""Bugs to plant in the cores of volumes, one at a time. Each is a mistake somebody could make."""

from collections.abc import Callable
from typing import Any
from unittest.mock import PropertyMock, patch

import msgspec
from msgspec.structs import replace

from holdfast.storage_replication.core import transitions
from holdfast.storage_replication.core import views as view_rules
from holdfast.storage_replication.disk import superblock as superblocks
from holdfast.storage_replication.disk.activity import ActivityLog
from holdfast.storage_replication.disk.bitmap import Bitmap
from holdfast.storage_replication.disk.generation import Generation
from holdfast.storage_replication.disk.member import MemberDisk
from holdfast.storage_replication.disk.undo import UndoLog
from holdfast.storage_replication.engine import handshake, promotion, replica, resync, saved_repairs
from holdfast.storage_replication.engine.admission import UnappliedWrites
from holdfast.storage_replication.engine.counted_members import CountedMembers
from holdfast.storage_replication.engine.handshake import pack_active
from holdfast.storage_replication.engine.membership import Membership
from holdfast.storage_replication.engine.primary import Primary
from holdfast.storage_replication.engine.promotion import Promotion
from holdfast.storage_replication.engine.ranges import Ranges
from holdfast.storage_replication.engine.repair import Repair
from holdfast.storage_replication.engine.replies import UnacknowledgedWrites
from holdfast.storage_replication.engine.resync import Resync
from holdfast.storage_replication.engine.stream import AT_ONCE, Stream, Watch
from holdfast.storage_replication.engine.view import View, ViewedFile
from holdfast.storage_replication.engine.waiting import WaitingExport
from holdfast.storage_replication.engine.write_gate import WriteGate
from holdfast.volumes import VolumeRecord
from tests.simulation.volumes import machine, views
from tests.simulation.volumes.disks import SimStore
from tests.simulation.volumes.wires import End

Bug = Callable[[], Any]


def acknowledged_before_the_replica_has_it() -> Any:
    """A write counts as soon as it was sent."""
    return patch.object(CountedMembers, "committed", lambda self: self._stream.seq)


def flush_of_the_primary_alone() -> Any:
    """A flush waits for the own disk only."""
    return patch.object(CountedMembers, "flushed", lambda self: self._stream.synced)


def flush_shares_one_that_began_before_the_write() -> Any:
    """A sync is running anyway, and the client waits for that one."""
    real = Stream.flush
    return patch.object(
        Stream, "flush", lambda self: self.flushing if self._syncing() else real(self)
    )


def early_flush_before_the_own_write() -> Any:
    """The own disk begins its sync when the members are told, before it has the write."""
    real = Stream.write_and_flush

    def write_and_flush(self: Any, offset: int, data: Any, now: float, fua: bool) -> int:
        if self._syncing():
            return real(self, offset, data, now, fua)
        self._awaited = seq = self._send_write(offset, data, now, AT_ONCE)
        self.barrier()
        return int(self._apply(offset, data, seq))

    return patch.object(Stream, "write_and_flush", write_and_flush)


def flush_overtakes_a_held_write() -> Any:
    """A link sends what is urgent first."""
    real = End.send

    def send(self: Any, frame: bytes, payload: Any = b"", *, at_once: bool = False) -> None:
        held, self._held = self._held, []
        for one in (frame + bytes(payload), *held):
            real(self, one)

    return patch.object(End, "send", send)


def dirty_map_not_durable() -> Any:
    """The activity log forgets what only a map in memory knows."""
    return patch.object(Bitmap, "unsaved", PropertyMock(return_value=False))


def activity_cleared_without_a_flush_on_all() -> Any:
    """What was sent counts as durable."""
    return patch.object(Stream, "safe", lambda self: self.seq)


def activity_cleared_while_frozen() -> Any:
    """A member that may become the primary does not know our map of it."""
    return patch.object(Stream, "_lacking", lambda self: False)


def activity_cleared_without_a_flush_on_followers() -> Any:
    """Nobody waits for an async member, so nobody asks whether what it applied is durable."""

    def safe(self: Any) -> int:
        flushed = (peer.flushed for peer in self._fed if peer.lag is None)
        return int(min(self.synced, *flushed, self.seq))

    return patch.object(Stream, "safe", safe)


def data_before_the_activity_log() -> Any:
    """The extent becomes active while the write is under way."""

    def activate(self: Any, extents: Any, then: Any) -> None:
        for extent in extents:
            self.active.setdefault(extent, 0)
            self.bits.set(extent)
        self.bits.save(lambda _error: None)
        then()

    return patch.object(ActivityLog, "activate", activate)


def activity_of_a_returning_member_ignored() -> Any:
    """A former primary is not asked what it wrote last."""
    return patch.object(replica, "pack_active", lambda _, count: pack_active([], count))


def epoch_not_stored() -> Any:
    """A replica knows the new epoch until its process ends."""

    def accept(disk: Any, epoch: int, told: Any) -> None:
        disk.superblock = replace(disk.superblock, epoch=epoch, primary=told.primary)

    return patch.object(handshake, "accept", accept)


def superblock_not_synced() -> Any:
    """It is written, and left to the kernel."""
    real = superblocks._head

    def save(store: Any, superblock: Any) -> None:
        body = msgspec.json.encode(superblock)
        raw = real(body) + b"\n" + body
        if isinstance(store, SimStore):
            store.replace_without_sync(superblocks.NAME, raw)

    return patch.object(superblocks, "save", save)


def undo_after_the_overwrite() -> Any:
    """The old content is on its way to the disk when the new one is written."""

    def save(self: Any, chunks: Any, done: Any) -> None:
        for record in self._packed(chunks):
            self._file.pwrite(self._end, record)
            self._end += self._record
        self.saved.update(chunks)
        self._file.sync(lambda _error: None)
        done(0)

    return patch.object(UndoLog, "save", save)


def overwritten_while_the_next_batch_is_saved() -> Any:
    """Frames go on during a save, also those whose old content that save holds."""
    real = replica.Replica._ready

    def ready(self: Any, frame: Any) -> bool:
        saving = self._gate.preparing and self.disk.ready(frame.offset, frame.length or 1)
        return saving or real(self, frame)

    return patch.object(replica.Replica, "_ready", ready)


def frame_overtakes_those_that_wait_for_a_batch() -> Any:
    """A frame that needs no preparation is taken at once."""

    def must_queue(self: Any, frame: Any) -> bool:
        return bool(self._gate.closed or self._resting or not self._ready(frame))

    return patch.object(replica.Replica, "_must_queue", must_queue)


def resync_does_not_wait_for_a_flush() -> Any:
    """The record counts on a member that has it all in memory only."""

    def settle(self: Any, peer: Any) -> None:
        if not peer.settling:
            peer.settling, peer.counts = self._stream.seq + 1, True
            self.recount()
            self.ask(peer, True)

    return patch.object(Membership, "_settle", settle)


def freeze_forgotten() -> Any:
    """A lost member is not waited for, whatever the record says."""
    real = Membership.lose

    def lose(self: Any, peer: Any, reason: str) -> None:
        real(self, peer, reason)
        peer.counts = False
        self.recount()

    return patch.object(Membership, "lose", lose)


def read_of_what_may_be_taken_back() -> Any:
    """A read does not wait for the write that it sees."""
    return patch.object(UnacknowledgedWrites, "over", lambda *_: 0)


def suspects_forgotten() -> Any:
    """A new primary shows what only it may have."""
    return patch.object(Primary, "suspect", lambda self: None)


def lease_ignored() -> Any:
    """It goes on until somebody tells it."""

    def renew(self: Any, _valid_until: float) -> None:
        self.replies.valid_until = float("inf")
        self._advance()

    return patch.object(Primary, "renew", renew)


def writes_to_a_chunk_under_comparison_not_sent() -> Any:
    """The resync will carry them, one thinks; but its checksums are taken already."""

    def skips(self: Any, first: int, last: int) -> bool:
        return all(self._dirty.test(chunk) for chunk in range(first, last + 1))

    return patch.object(Resync, "skips", skips)


def member_of_another_epoch_obeyed() -> Any:
    """A replica takes whoever connects last for its primary."""
    real = handshake.refusal

    def refusal(disk: Any, epoch: int, told: Any) -> str:
        reason = real(disk, epoch, told)
        return "" if "epoch" in reason else reason

    return patch.object(handshake, "refusal", refusal)


def _promotion_that_remembers(before: Callable[[VolumeRecord, str], set[str]]) -> Any:
    """`before`: whom it takes for known, of the record that is replaced, for the new primary."""
    real = transitions.promote

    def promote(record: VolumeRecord, node: str, epoch: int, *rest: Any, **also: Any) -> Any:
        done = real(record, node, epoch, *rest, **also)
        if record.epoch == epoch:
            return done
        known = sorted(before(record, node) - {node})
        return done._replace(record=replace(done.record, before=known))

    return patch.object(transitions, "promote", promote)


def members_out_of_sync_taken_for_known() -> Any:
    """Whoever is absent is compared only where an activity log says so."""
    return _promotion_that_remembers(lambda record, _: set(record.members))


def known_to_a_primary_that_was_out_of_sync() -> Any:
    """The set of the record is believed, also by one that was not in it."""
    return _promotion_that_remembers(lambda record, _: {*record.in_sync, *record.following})


def known_of_an_earlier_record() -> Any:
    """What was known before the last promotion is passed on by the next."""
    return _promotion_that_remembers(
        lambda record, node: (
            {*record.in_sync, *record.following, *record.before} if record.counts(node) else set()
        )
    )


def _promotion_with(change: Callable[[Promotion, MemberDisk], Promotion]) -> Any:
    """The engine is told something else than the record says."""
    real = promotion.promote

    def promote(disk: MemberDisk, ports: Any, settings: Any, order: Promotion) -> Primary:
        return real(disk, ports, settings, change(order, disk))

    return patch.object(machine, "promote", promote)


def known_without_an_epoch() -> Any:
    """A primary that starts again goes by its activity log, not by the maps that replaced it."""

    def forget(order: Promotion, disk: MemberDisk) -> Promotion:
        if disk.superblock.epoch == order.epoch:
            disk.superblock = replace(disk.superblock, epoch=order.epoch - 1, maps={})
        return order

    return _promotion_with(forget)


def failed_disk_taken_for_intact() -> Any:
    """The next process believes that it has what the last one could not make durable."""

    def fail(self: Any, error: int) -> None:
        if not self.failed:
            self.failed = error
            self.on_failure(error)

    return patch.object(MemberDisk, "fail", fail)


def overtakes_an_older_write() -> Any:
    """A write whose extents are active does not wait for one that waits for others."""
    return patch.object(UnappliedWrites, "behind", lambda self, number, then: False)


def samples_ignored() -> Any:
    """A data disk that went back is taken for what its state folder says."""
    return patch.object(Generation, "matches", lambda self: True)


def generation_ignored() -> Any:
    """A host that went back is believed."""
    return patch.object(MemberDisk, "doubt", lambda self, remembered: False)


def sample_overwritten() -> Any:
    """A block changes while the disk still has its sample."""
    real = Generation.withdraw

    def withdraw(self: Any, ranges: Any, then: Any) -> None:
        real(self, ranges, lambda: None)
        self._guarded = {*self._samples, *(self._candidates or ())}
        then()

    return patch.object(Generation, "withdraw", withdraw)


def sample_before_its_block() -> Any:
    """A sample is stored of a block that is only in the cache."""

    def advance(self: Any, number: int, then: Any) -> None:
        self._samples = dict([*self._samples.items(), *self._choose().items()][-24:])
        self._guarded.update(self._samples)
        self._wanted = max(self._wanted, number)
        self.save(then)

    return patch.object(Generation, "advance", advance)


def lost_member_has_what_it_applied() -> Any:
    """Only what was sent after its last answer goes into its dirty map."""
    real = handshake.mark_active

    def mark_active(stream: Any, peer: Any, after: int = -1) -> None:
        real(stream, peer, stream.seq if after >= 0 else after)

    return patch.object(handshake, "mark_active", mark_active)


def hole_of_the_member_taken_for_granted() -> Any:
    """Where the primary has a hole, the member's answer is not looked at."""
    real = Resync.answer_hole
    return patch.object(Resync, "answer_hole", lambda self, at, hole: real(self, at, 1 << 40))


def zeroes_not_in_the_undo_log() -> Any:
    """What held nothing need not be saved, one thinks."""
    real = UndoLog._packed
    return patch.object(
        UndoLog, "_packed", lambda self, old: real(self, {c: d for c, d in old.items() if d})
    )


def recovery_blind_to_writes() -> Any:
    """A block from a member is served and rewritten, although a client wrote there meanwhile."""
    return patch.object(Ranges, "watch", lambda self, offset, length: Watch(offset, length, []))


def repair_overwrites_a_later_write() -> Any:
    """A block gets the source's saved content, although a client wrote there after the save."""

    def repaired(self: Any, before: Any, _now: Any) -> Any:
        return dict.fromkeys(self._saved.targets, self._content(before))

    return patch.object(Repair, "_repaired", repaired)


def undo_overwrites_a_later_write() -> Any:
    """An undo restores every saved block."""
    return patch.object(Repair, "_undone", lambda self, old, _: {c: old[c] for c in self._copies})


def repair_before_its_save_is_durable() -> Any:
    """The former content is only in the cache when the copies are overwritten."""
    real = Repair._save_next

    def save_next(self: Any) -> None:
        real(self) if self._unsaved or not self._pieces else self._all_saved(0)

    return patch.object(Repair, "_save_next", save_next)


def interrupted_repair_taken_for_finished() -> Any:
    """An undo expects the repaired content, where a resync has put the primary's."""
    real = saved_repairs.keep
    return patch.object(
        saved_repairs, "keep", lambda store, saved: real(store, replace(saved, finished=True))
    )


def view_misses_a_zeroing() -> Any:
    """Only writes save the old content."""
    return patch.object(ViewedFile, "zero", lambda self, *range_: self.data.zero(*range_))


def view_saves_the_first_chunk_only() -> Any:
    """A write is taken to lie within one chunk."""
    real = View.save
    return patch.object(View, "save", lambda self, offset, length: real(self, offset, 1))


def error_of_a_view_reaches_the_volume() -> Any:
    """A chunk that cannot be saved fails the write."""

    def failed(self: Any, error: Exception) -> None:
        raise error

    return patch.object(View, "_failed", failed)


def broken_view_is_still_read() -> Any:
    """It saves nothing any more, and its clients are not told."""
    return patch.object(View, "_require_whole", lambda self: None)


def replica_goes_on_during_a_cut() -> Any:
    """It acknowledges writes while the group's other volumes are not cut yet."""
    return patch.multiple(replica.Replica, hold=lambda self: None, release=lambda self: None)


def primary_goes_on_during_a_cut() -> Any:
    """The same, of a view on the primary."""
    return patch.multiple(Primary, hold=lambda self: None, release=lambda self: None)


def view_without_the_record() -> Any:
    """A copy that takes itself for consistent is believed."""
    return patch.object(view_rules, "refusal", lambda record, state, alone: "")


def view_of_a_copy_that_caught_up_after_the_cut() -> Any:
    """The record counts the copy again by the time that it is asked."""
    return patch.object(views, "position", lambda role: (role, 0))


def held_write_reaches_the_copy() -> Any:
    """The waiting export writes to its copy at once, and only holds the answer."""
    real = WaitingExport.write

    def write(self, offset, data, fua, done):
        self._disk.file.pwrite(offset, data)
        real(self, offset, data, fua, done)

    return patch.object(WaitingExport, "write", write)


def waiting_export_outlasts_a_resync() -> Any:
    """The copy is in sync again, so what the guest read while it was left out is forgotten."""
    return patch.object(
        WaitingExport,
        "spoiled",
        property(lambda self: self._disk.superblock.epoch != self._opened.epoch),
    )


def resync_spreads_known_damage() -> Any:
    """What a verify found is overwritten as if the member had missed a write."""
    return patch.object(resync, "spared", lambda _known, _at, _mine, theirs, _block: theirs)


def work_by_hand_not_kept() -> Any:
    """The undo log of a copy that was changed from outside is dropped like any other."""
    return patch.object(SimStore, "set_aside", lambda self, name, _: self.remove(name))


def resync_goes_on_without_room() -> Any:
    """Without room for the undo log, a copy that was changed from outside does without."""
    return patch.multiple(
        WriteGate, refusal=lambda _: "", _lose_fallback=lambda self: self._disk.lose_fallback()
    )


BUGS: tuple[Bug, ...] = (
    resync_spreads_known_damage,
    work_by_hand_not_kept,
    resync_goes_on_without_room,
    acknowledged_before_the_replica_has_it,
    flush_of_the_primary_alone,
    flush_shares_one_that_began_before_the_write,
    early_flush_before_the_own_write,
    flush_overtakes_a_held_write,
    dirty_map_not_durable,
    activity_cleared_without_a_flush_on_all,
    activity_cleared_while_frozen,
    activity_cleared_without_a_flush_on_followers,
    data_before_the_activity_log,
    activity_of_a_returning_member_ignored,
    epoch_not_stored,
    superblock_not_synced,
    undo_after_the_overwrite,
    overwritten_while_the_next_batch_is_saved,
    frame_overtakes_those_that_wait_for_a_batch,
    resync_does_not_wait_for_a_flush,
    freeze_forgotten,
    read_of_what_may_be_taken_back,
    suspects_forgotten,
    lease_ignored,
    writes_to_a_chunk_under_comparison_not_sent,
    member_of_another_epoch_obeyed,
    members_out_of_sync_taken_for_known,
    known_to_a_primary_that_was_out_of_sync,
    known_of_an_earlier_record,
    known_without_an_epoch,
    failed_disk_taken_for_intact,
    overtakes_an_older_write,
    samples_ignored,
    generation_ignored,
    sample_overwritten,
    sample_before_its_block,
    lost_member_has_what_it_applied,
    hole_of_the_member_taken_for_granted,
    zeroes_not_in_the_undo_log,
    recovery_blind_to_writes,
    repair_overwrites_a_later_write,
    undo_overwrites_a_later_write,
    repair_before_its_save_is_durable,
    interrupted_repair_taken_for_finished,
    view_misses_a_zeroing,
    view_saves_the_first_chunk_only,
    error_of_a_view_reaches_the_volume,
    broken_view_is_still_read,
    replica_goes_on_during_a_cut,
    primary_goes_on_during_a_cut,
    view_without_the_record,
    view_of_a_copy_that_caught_up_after_the_cut,
    held_write_reaches_the_copy,
    waiting_export_outlasts_a_resync,
)

FOUND_AT: dict[str, tuple[int, ...]] = {
    "interrupted_repair_taken_for_finished": (3599,),
    "activity_cleared_while_frozen": (698,),
    "resync_spreads_known_damage": (149,),
    "resync_goes_on_without_room": (118,),
    "flush_shares_one_that_began_before_the_write": (74,),
    "flush_overtakes_a_held_write": (418,),
    "activity_cleared_without_a_flush_on_followers": (286,),
    "data_before_the_activity_log": (432,),
    "activity_of_a_returning_member_ignored": (54,),
    "undo_after_the_overwrite": (127,),
    "freeze_forgotten": (41,),
    "suspects_forgotten": (138,),
    "known_to_a_primary_that_was_out_of_sync": (412,),
    "known_of_an_earlier_record": (144,),
    "known_without_an_epoch": (507,),
    "failed_disk_taken_for_intact": (224,),
    "recovery_blind_to_writes": (78,),
    "repair_overwrites_a_later_write": (49,),
    "undo_overwrites_a_later_write": (49,),
    "repair_before_its_save_is_durable": (199,),
    "replica_goes_on_during_a_cut": (62,),
    "view_of_a_copy_that_caught_up_after_the_cut": (930,),
    "held_write_reaches_the_copy": (45,),
    "waiting_export_outlasts_a_resync": (475,),
}
"""Seeds that found a bug before; they only make the search short."""
