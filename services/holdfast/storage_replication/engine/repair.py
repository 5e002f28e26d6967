"""Makes the copies equal in the ranges that a verify found, and undoes that.

A repair has two passes. The first saves the version of every copy durably, the source's too: after
a crash in the second, the usual comparison makes all copies equal to the primary's, also where
the primary was not repaired yet. The second overwrites the blocks that are still as they were
saved. A refusal comes in the first pass, and so changes nothing.
"""

import errno
import os
from collections import Counter, deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial

from msgspec.structs import replace

from holdfast.storage_replication.engine import saved_repairs
from holdfast.storage_replication.engine.changes import ChangeRefused
from holdfast.storage_replication.engine.peer import Phase
from holdfast.storage_replication.engine.ports import Repaired
from holdfast.storage_replication.engine.primary import Primary
from holdfast.storage_replication.engine.stream import Watch
from holdfast.storage_replication.engine.saved_repairs import Piece, Saved, Versions
from holdfast.storage_replication.interfaces import BlockFile

MAX_BYTES = 1 << 30
"""Of the volume, in one repair."""
MAX_PIECES = 16384
_PIECE_BLOCKS = 64
_ATTEMPTS = 20
"""For a range that clients write to meanwhile."""
_DISK = "(disk)"
"""Names the version on the primary's disk where its cache shows another. It is saved and
overwritten, but is no copy: it has no vote, and an undo does not bring it back."""
_RENEW = "replace the damaged copy: `holdfast volume members remove`, then `add`"

Decide = Callable[[Versions, Versions], Versions]
"""From the saved and the present versions of a block: what to write to which copy."""


class Repair:
    """One repair or undo. `ended` is told the result once, also of a refusal."""

    def __init__(self, primary: Primary, ended: Callable[[Repaired], None]) -> None:
        self.primary, self._ended = primary, ended
        self.running = True
        self._store, self._block = primary.disk.store, primary.disk.geometry.block
        self._own = primary.disk.superblock.member
        self._saved = Saved(number=0, source="", targets=[])
        self._file: BlockFile
        self._copies: list[str] = []
        self._unsaved: deque[tuple[int, int]] = deque()
        self._pieces: deque[Piece] = deque()
        self._watch: Watch | None = None
        self._position = self._attempts = self._ranges = self._skipped = 0
        self._changed: set[str] = set()
        self._kept = self._undoing = self._guarded = False

    def begin(
        self, ranges: list[tuple[int, int]], source: str, members: list[str], *, guarded: bool
    ) -> None:
        """Give the primary and these members the content of `source`; if that is empty, of the
        majority. `guarded`: refuse if a majority contradicts the source."""
        self._ranges, self._guarded = len(ranges), guarded
        self._saved = Saved(number=0, source=source, targets=[*members, self._own])
        self._guard(partial(self._begin, ranges) if ranges else partial(self._end, ""))

    def undo(self) -> None:
        """Give each copy back what it held before the last repair that was not undone."""
        self._undoing = True
        self._guard(self._begin_undo)

    def _begin(self, ranges: list[tuple[int, int]]) -> None:
        peers = self.primary.members.peers.values()
        self._copies = [self._own, *(p.name for p in peers if p.phase is Phase.STREAMING)]
        self._require([*self._saved.targets, self._saved.source or self._own])
        total = sum(length for _, length in ranges)
        if total > MAX_BYTES:
            raise _refused(
                f"{total >> 20} MiB differ, and a repair takes {MAX_BYTES >> 20}", _RENEW
            )
        number = max(saved_repairs.numbers(self._store), default=0) + 1
        cure = "move the files `repair.*` out of the volume's state folder on the primary"
        if number > saved_repairs.MAX_KEPT:
            raise _refused(f"{saved_repairs.MAX_KEPT} earlier repairs are kept", cure)
        self._store.remove(saved_repairs.data_name(number))  # of one that crashed while it saved
        needed = total * (len(self._copies) + 1)
        if needed > (room := self._store.room()):
            raise _refused(
                f"saving what it overwrites takes up to {needed} bytes, and the state folder's "
                f"disk on {self._own} has {room} above its reserve",
                f"make room there, or {_RENEW}",
            )
        self._saved = replace(self._saved, number=number)
        self._file = self._store.open(saved_repairs.data_name(number), needed)
        for offset, length in ranges:
            self._unsaved.extend(_cut(offset, length, _PIECE_BLOCKS * self._block))
        self._save_next()

    def _begin_undo(self) -> None:
        saved = saved_repairs.latest(self._store)
        if saved is None:
            raise _refused(
                f"{self._own} keeps no repair that could be undone",
                "a repair is kept where the volume was served then: move the group there",
            )
        self._saved, self._kept = saved, True
        self._copies = [copy for copy in saved.pieces[0].versions if copy != _DISK]
        self._require(self._copies)
        self._file = self._store.open(saved_repairs.data_name(saved.number), 0)
        self._pieces.extend(saved.pieces)
        ends = {piece.offset + piece.length for piece in saved.pieces}
        self._ranges = sum(piece.offset not in ends for piece in saved.pieces)
        saved_repairs.keep(self._store, replace(saved, finished=False))
        self._write_next()

    def _require(self, copies: list[str]) -> None:
        for copy in copies:
            peer = self.primary.members.peers.get(copy)
            if copy != self._own and (peer is None or peer.phase is not Phase.STREAMING):
                raise _refused(f"{copy} has no copy that is in sync", "try again when it has")

    # The first pass.

    def _save_next(self) -> None:
        if self._unsaved:
            self._look(*self._unsaved[0], self._save)
        elif self._pieces:
            self._file.sync(lambda error: self._guard(partial(self._all_saved, error)))
        else:
            self._end("")

    def _save(self, _watch: Watch, present: Versions) -> None:
        offset, length = self._unsaved.popleft()
        self._attempts = 0
        if None in present.values() and length > self._block:
            # One bad sector must not cost the readable blocks beside it.
            self._unsaved.extendleft(reversed(list(_cut(offset, length, self._block))))
        elif not _equal(present):
            if len(self._pieces) >= MAX_PIECES:
                raise _refused("too many blocks cannot be read", _RENEW)
            for at, size in _cut(0, length, self._block):
                self._check(offset + at, _part(present, at, size))
            piece = saved_repairs.write(self._file, self._position, offset, length, present)
            self._pieces.append(piece)
            self._position += length * len(present)
        self._save_next()

    def _check(self, offset: int, block: Versions) -> None:
        source, majority = self._saved.source, _majority(block)
        cure = "name the sound copy: `holdfast volume repair VOLUME --from NODE`"
        if self._content(block) is None:
            problem = f"{source} cannot read" if source else "the copies have no majority for"
            raise _refused(f"{problem} the block at {offset}", cure)
        if self._guarded and majority not in (None, block[source]):
            raise _refused(
                f"a majority of the copies contradicts {source} at {offset}",
                "`holdfast volume repair VOLUME` takes the majority's content",
            )

    def _all_saved(self, error: int) -> None:
        if error:
            raise OSError(error, os.strerror(error))
        self._saved = replace(self._saved, pieces=list(self._pieces))
        self._kept = True  # even if the next step fails, its file may exist
        saved_repairs.keep(self._store, self._saved)
        self._write_next()

    # The second pass, and the undo.

    def _write_next(self) -> None:
        if self._pieces:
            self._look(self._pieces[0].offset, self._pieces[0].length, self._write)
            return
        saved_repairs.keep(self._store, replace(self._saved, finished=True, undone=self._undoing))
        if self._skipped and not self._undoing:
            self._end(f"{self._skipped} blocks changed meanwhile and still differ; repair again")
        else:
            self._end("")

    def _write(self, watch: Watch, present: Versions) -> None:
        piece = self._pieces[0]
        if None in present.values() and piece.length > self._block:
            raise _refused(f"a copy can no longer read the range at {piece.offset}", "verify again")
        former = saved_repairs.read(self._file, self._saved.number, piece)
        decide: Decide = self._undone if self._undoing else self._repaired
        contents: dict[str, bytearray] = {}
        skipped = 0
        for at, size in _cut(0, piece.length, self._block):
            before, now = _part(former, at, size), _part(present, at, size)
            wanted = decide(before, now)
            skipped += not wanted and not (_equal(before) if self._undoing else _equal(now))
            for copy, data in wanted.items():
                if data is not None and (data != now[copy] or (copy == self._own and _DISK in now)):
                    whole = contents.setdefault(copy, bytearray(present[copy] or size))
                    whole[at : at + size] = data

        def written(error: int) -> None:
            if error == errno.ESTALE:
                self._again(piece.offset, piece.length, self._write)
                return
            if error:
                raise OSError(error, os.strerror(error))
            self._changed.update(contents)
            self._skipped += skipped
            self._attempts = 0
            self._pieces.popleft()
            self._write_next()

        if not contents:
            written(0)
            return
        final = {copy: bytes(data) for copy, data in contents.items()}
        self.primary.ranges.rewrite(watch, final, lambda e: self._guard(partial(written, e)))

    def _content(self, block: Versions) -> bytes | None:
        return block[self._saved.source] if self._saved.source else _majority(block)

    def _repaired(self, before: Versions, now: Versions) -> Versions:
        if any(now[copy] != before[copy] for copy in self._copies):
            return {}
        return dict.fromkeys(self._saved.targets, self._content(before))

    def _undone(self, before: Versions, now: Versions) -> Versions:
        """Nothing if a client has written the block since the repair."""
        left = before | dict.fromkeys(self._saved.targets, self._content(before))
        for copy in self._copies:
            if now[copy] not in ([left[copy]] if self._saved.finished else before.values()):
                return {}
        return {copy: before[copy] for copy in self._copies}

    # Both.

    def _look(self, offset: int, length: int, then: Callable[[Watch, Versions], None]) -> None:
        """Read the range on every copy, at one point in the order of writes."""
        if self._watch is not None:
            self._watch.close()
        watch = self._watch = self.primary.ranges.watch(offset, length)
        file = self.primary.disk.file
        on_disk, cached = _read(file.read_disk, offset, length), _read(file.pread, offset, length)
        present: Versions = {self._own: on_disk if cached is None else cached}
        if on_disk != present[self._own]:
            present[_DISK] = on_disk
        waiting = set(self._copies) - {self._own}

        def arrived(copy: str, error: int, data: bytes) -> None:
            if error == errno.EOPNOTSUPP:
                raise _refused(f"the data path on {copy} is of an earlier version", "upgrade it")
            if error not in (0, errno.EIO):
                raise _refused(f"the copy on {copy} was lost", "try again when it is in sync")
            present[copy] = None if error else data
            waiting.remove(copy)
            if waiting:
                return
            if watch.written:
                self._again(offset, length, then)
            else:
                then(watch, present)

        def fetched(copy: str, error: int, data: bytes | bytearray | memoryview) -> None:
            self._guard(partial(arrived, copy, error, bytes(data)))

        for copy in sorted(waiting):
            self.primary.ranges.fetch(copy, offset, length, partial(fetched, copy))

    def _again(self, offset: int, length: int, then: Callable[[Watch, Versions], None]) -> None:
        self._attempts += 1
        if self._attempts >= _ATTEMPTS:
            raise _refused(f"clients keep writing at {offset}", "try again at a quieter time")
        self._look(offset, length, then)

    def _guard(self, step: Callable[[], None]) -> None:
        if not self.running:
            return
        try:
            step()
        except ChangeRefused as error:
            self._end(f"{error.problem}; {error.cure}")
        except OSError as error:
            self._end(f"{error.strerror or error}; check the disks and the state folder")

    def _end(self, problem: str) -> None:
        self.running = False
        saved = self._saved
        if self._watch is not None:
            self._watch.close()
        if saved.number and not self._kept:
            with suppress(OSError):
                self._store.remove(saved_repairs.data_name(saved.number))
        result = Repaired(
            member=saved.targets[0] if saved.targets else self._own,
            ranges=self._ranges,
            problem=problem,
            source=saved.source,
            changed=sorted(self._changed),
            saved=saved_repairs.name(saved.number) if self._kept else "",
            undo=self._undoing,
            skipped=self._skipped,
        )
        self._ended(result)


def _refused(problem: str, cure: str) -> ChangeRefused:
    return ChangeRefused(problem, place="repair", cure=cure)


def _read(read: Callable[[int, int], bytes | bytearray], offset: int, length: int) -> bytes | None:
    try:
        return bytes(read(offset, length))
    except OSError:
        return None


def _cut(offset: int, length: int, most: int) -> Iterator[tuple[int, int]]:
    end = offset + length
    return ((at, min(most, end - at)) for at in range(offset, end, most))


def _part(versions: Versions, at: int, size: int) -> Versions:
    return {copy: data and data[at : at + size] for copy, data in versions.items()}


def _equal(versions: Versions) -> bool:
    return None not in versions.values() and len(set(versions.values())) == 1


def _majority(block: Versions) -> bytes | None:
    """What more than half of the copies that can read the block hold."""
    votes = Counter(data for copy, data in block.items() if copy != _DISK and data is not None)
    return next((data for data, count in votes.items() if 2 * count > votes.total()), None)
