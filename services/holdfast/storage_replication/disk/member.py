"""One member's disk: the data, and the files beside it."""

import contextlib
from collections.abc import Callable
from typing import Any

from msgspec.structs import replace

from holdfast.storage_replication.disk import generation, superblock
from holdfast.storage_replication.disk import undo as undo_log
from holdfast.storage_replication.disk.activity import ActivityLog
from holdfast.storage_replication.disk.bitmap import PAGE, Bitmap, pages_for
from holdfast.storage_replication.disk.generation import Generation
from holdfast.storage_replication.disk.superblock import DiskRefused, Geometry, Superblock
from holdfast.storage_replication.disk.undo import UndoLog
from holdfast.storage_replication.interfaces import BlockFile, DataFile, Done, Store

ACTIVITY = "activity"
INSTANCE = "instance"


class MemberDisk:
    """Opened by one process at a time. Methods raise OSError."""

    def __init__(
        self, store: Store, file: DataFile, superblock: Superblock, undo_limit: int
    ) -> None:
        self.store, self.file, self.superblock = store, file, superblock
        self.geometry = superblock.geometry
        self.instance = (store.read(INSTANCE) or b"").decode("ascii", "replace").strip()
        """Which copy this is, says the service that made it; empty: it did not."""
        self._undo_limit = undo_limit
        bits = self._bitmap(ACTIVITY, self.geometry.extents(superblock.size))
        bits.load()
        self.activity = ActivityLog(bits, 0, self.fail)
        counter = store.open(generation.NAME, generation.SIZE)
        self.generation = Generation(counter, file, self.geometry.block, self.fail)
        self.undo: UndoLog | None = None
        self.undo_rotted = False
        """It was there when the disk was opened, and had lost something: it was given up."""
        self.failed = 0
        """The errno after which this disk is not used any more."""
        self.on_failure: Callable[[int], None] = lambda _error: None
        self.blank = 0
        """Behind the volume's end there are zeroes up to here, durably."""
        self.clearing = False
        """More of them are being written."""
        self.clear_error = 0
        """Why the last attempt did not succeed."""
        self.on_cleared: Callable[[], None] = lambda: None
        """An attempt has ended."""

    def change(self, **fields: Any) -> None:
        """Change the superblock; durable on return."""
        changed = replace(self.superblock, **fields)
        if changed != self.superblock:
            superblock.save(self.store, changed)
            self.superblock = changed

    def ready(self, offset: int, length: int) -> bool:
        """Whether a range may change now: its extents are active, and it holds no sample."""
        active, extent = self.activity.active, self.geometry.extent
        for index in range(offset // extent, (offset + length - 1) // extent + 1):
            if index not in active:
                return False
        return not self.generation.guards(offset, length)

    def changed(self, offset: int, length: int, seq: int) -> None:
        """The write numbered `seq` has changed a range that was `ready`."""
        self.activity.touch(self.geometry.extents_of(offset, length), seq)
        self.generation.wrote(offset)

    def doubt(self, remembered: int) -> bool:
        """Whether the copy is below a generation that it once reported. It is durably stale then,
        and continues from that generation."""
        if self.generation.number >= remembered:
            return False
        self.change(stale=True, intact=False, keeping=True)
        self.generation.advance(remembered, lambda: None)
        return True

    def fail(self, error: int) -> None:
        """The disk has lost or refused something: nothing on it is to be trusted from now on."""
        if self.failed:
            return
        self.failed = error
        self.note_failure()
        self.on_failure(error)

    def note_failure(self) -> None:
        """The next process reads what the disk has, perhaps less than this one said it had: that is
        noted durably, or tried again with the next call."""
        if self.failed and self.superblock.intact:
            with contextlib.suppress(OSError):
                self.change(intact=False)

    def open_map(self, member: str) -> Bitmap:
        """The dirty map of a member as it is on disk; whoever calls knows whether it is valid."""
        bits = self._bitmap(f"dirty.{member}", self.geometry.chunks(self.superblock.size))
        bits.load()
        return bits

    def confirm(self, done: Done) -> None:
        """Wait for it before anything else is done with this disk.

        A process that died may have left pages of these files written but not synced, or written
        and refused by the disk: we have read them, a power loss would forget them. This writes and
        makes durable what we rely on.
        """

        def generation_saved() -> None:
            try:
                if not self.failed:
                    self.change(sampled=True)
            except OSError as error:
                self.fail(error.errno or 5)
            if self.failed:
                done(self.failed)
            else:
                self.activity.bits.save(activity_saved)

        def activity_saved(error: int) -> None:
            if error or self.undo is None:
                done(error)
            else:
                self.undo.sync(done)

        self.generation.save(generation_saved)

    def begin_undo(self) -> None:
        """A resync begins, or goes on without a fallback, with an empty undo log."""
        own = self.superblock
        self.drop_undo()
        self._undo_file()
        fallback = not (own.resyncing or own.fresh)
        self.change(resyncing=True, fallback=fallback, resyncs=own.resyncs + 1)
        self.open_undo()

    def open_undo(self) -> UndoLog:
        """The undo log of the current resync."""
        self.undo = UndoLog(self._undo_file(), self.superblock.resyncs, self.geometry)
        return self.undo

    def _undo_file(self) -> BlockFile:
        own = self.superblock
        least = undo_log.whole_size(self.geometry, own.size) if own.keeping else 0
        return self.store.open(undo_log.NAME, max(least, self._undo_limit))

    def end_resync(self, **fields: Any) -> None:
        """The copy counts as it is. `fields` of the superblock change with that."""
        self.change(resyncing=False, fallback=False, fresh=False, **fields)
        self.drop_undo()
        self.change(keeping=False)

    def lose_fallback(self) -> None:
        """There is nothing whole to go back to, durably; the resync goes on. Raises OSError."""
        # The log first: on a full disk that makes room for the superblock.
        self.drop_undo()
        self.change(fallback=False)

    def drop_undo(self) -> None:
        """There is nothing to go back to any more. A log that must be kept gets another name."""
        self.undo = None
        file = self.store.open(undo_log.NAME, 0) if self.superblock.keeping else None
        if file is not None and file.size and undo_log.generation_of(file):
            self.store.set_aside(undo_log.NAME, undo_log.KEPT)
        else:
            self.store.remove(undo_log.NAME)

    def grow(self, size: int, **fields: Any) -> None:
        """The volume has `size` bytes from now on; the data file has them already, and zeroes
        there. `fields` of the superblock change with it.

        New pages of the activity log that do not become durable count as all active.
        """
        self.change(size=size, **fields)
        count = self.geometry.extents(size)
        file = self.store.open(ACTIVITY, pages_for(count) * PAGE)
        self.activity.bits.grow(file, count)

    def shrink(self, size: int, **fields: Any) -> None:
        """Its primary has no more: what is behind is not the volume's, and worth nothing.

        Marks of it stay: they cost nothing, and whoever grows again compares too much at most.
        """
        if size < self.superblock.size:
            self.blank = 0
            fields["size"] = size
        self.change(**fields)

    def grow_map(self, member: str, bits: Bitmap) -> None:
        """A dirty map follows the volume's size."""
        count = self.geometry.chunks(self.superblock.size)
        bits.grow(self.store.open(f"dirty.{member}", pages_for(count) * PAGE), count)

    def close(self, done: Done) -> None:
        """Make everything durable and remember that it is. Without it nothing is lost either."""

        def synced(error: int) -> None:
            if error:
                self.fail(error)
            elif not self.failed:
                self.change(clean=True)
            done(error)

        self.file.sync(synced)

    def _bitmap(self, name: str, count: int) -> Bitmap:
        file = self.store.open(name, pages_for(count) * PAGE)
        return Bitmap(file, count, f"{self.superblock.uuid}/{name}")


def create(
    store: Store, file: DataFile, *, uuid: str, member: str, size: int, geometry: Geometry
) -> None:
    """Make a member on an empty folder; it has never been in sync. Raises DiskRefused, OSError."""
    if superblock.load(store, member) is not None:
        raise DiskRefused(
            "there is a member already",
            place=member,
            cure="open it, or remove its folder if the volume it belonged to is gone",
        )
    _require_room(file, size, member)
    count = geometry.extents(size)
    bits = Bitmap(store.open(ACTIVITY, pages_for(count) * PAGE), count, f"{uuid}/{ACTIVITY}")
    bits.fill(False)
    # Not waited for: a page that does not arrive counts as all active.
    bits.save(lambda _error: None)
    new = Superblock(uuid=uuid, member=member, size=size, geometry=geometry, fresh=True)
    superblock.save(store, new)


def open_member(
    store: Store, file: DataFile, *, place: str, boot: str, undo_limit: int
) -> MemberDisk:
    """Open what `create` made; `MemberDisk.confirm` comes next.

    `boot` tells whether the page cache has survived; `undo_limit` is in bytes.
    Raises DiskRefused, OSError.
    """
    found = superblock.load(store, place)
    if found is None:
        raise DiskRefused(
            "no member of a volume", place=place, cure="create the volume, or add this node to it"
        )
    _require_room(file, found.size, place)
    kept = found.clean or found.boot in ("", boot)
    found = replace(found, boot=boot, clean=False, intact=found.intact and kept)
    found = replace(found, keeping=found.keeping or found.stale)  # stored ones may lack `keeping`
    # Also if nothing changed: what we read may have been written, but not synced, by a process
    # that died.
    superblock.save(store, found)
    disk = MemberDisk(store, file, found, undo_limit)
    if not found.sampled:
        disk.generation.discard_samples()
    elif not disk.generation.matches():
        disk.change(stale=True, intact=False, keeping=True, fallback=False)
        disk.generation.discard_samples()
    if not (found.resyncing and disk.superblock.fallback):
        disk.drop_undo()
    elif not store.open(undo_log.NAME, 0).size or disk.open_undo().rotten:
        disk.lose_fallback()
        disk.undo_rotted = True
    return disk


def _require_room(file: DataFile, size: int, place: str) -> None:
    if file.size < size:
        raise DiskRefused(
            f"the data has {file.size} bytes, the volume {size}",
            place=place,
            cure="enlarge the file or device to at least the volume's size",
        )
