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
from typing import NamedTuple

from msgspec.structs import replace

from holdfast.storage_replication.engine import saved_repairs
from holdfast.storage_replication.engine.changes import ChangeRefused
from holdfast.storage_replication.engine.peer import Phase
from holdfast.storage_replication.engine.ports import Repaired
from holdfast.storage_replication.engine.primary import Primary
from holdfast.storage_replication.engine.saved_repairs import Piece, Saved, Versions
from holdfast.storage_replication.engine.stream import Watch
from holdfast.storage_replication.interfaces import BlockFile

MAX_BYTES = 1 << 30
"""Of the volume, in one repair."""
MAX_PIECES = 16384
_PIECE_BLOCKS = 64
_ATTEMPTS = 20
"""For a block that clients keep writing without changing it."""
_DISK = "(disk)"
"""Names the version on the primary's disk where its cache shows another. That version is saved and
overwritten, but is no copy: it has no vote, and an undo does not bring it back."""
_RENEW = "replace the damaged copy: `holdfast volume members remove`, then `add`"


class _Step(NamedTuple):
    """A range within a saved piece that is still to be written."""

    piece: Piece
    offset: int
    length: int
    attempts: int = 0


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
        self._pieces: list[Piece] = []
        self._steps: deque[_Step] = deque()
        self._watch: Watch | None = None
        self._position = self._ranges = self._skipped = 0
        self._changed: set[str] = set()
        self._kept = self._undoing = self._guarded = False

    def begin(
        self, ranges: list[tuple[int, int]], source: str, members: list[str], *, guarded: bool
    ) -> None:
        """Give the primary and these members the content of `source`; if that is empty, of the
        majority. `guarded`: refuse if a majority contradicts the source."""
        self._ranges, self._guarded = len(ranges), guarded
        self._saved = Saved(number=0, source=source, targets=[*members, self._own])
        self._guard(partial(self._begin, ranges))

    def undo(self) -> None:
        """Give each copy back what it held before the last repair that was not undone."""
        self._undoing = True
        self._guard(self._begin_undo)

    def _begin(self, ranges: list[tuple[int, int]]) -> None:
        if self._unfinished():
            # The copies may be equal by now, with the damage on all of them.
            raise _refused(
                "the last repair was interrupted",
                "run `holdfast volume repair VOLUME --undo` first",
            )
        if not ranges:
            self._end("")
            return
        self._copies = self._in_sync()
        self._require([*self._saved.targets, self._saved.source or self._own])
        total = sum(length for _, length in ranges)
        if total > MAX_BYTES:
            problem = f"{total >> 20} MiB differ, and a repair takes at most {MAX_BYTES >> 20} MiB"
            raise _refused(problem, _RENEW)
        number = max(saved_repairs.numbers(self._store), default=0) + 1
        if number > saved_repairs.MAX_KEPT:
            raise _refused(
                f"{self._own} keeps {saved_repairs.MAX_KEPT} earlier repairs",
                "move the files `repair.*` out of the volume's state folder there",
            )
        self._store.remove(saved_repairs.data_name(number))  # of one that crashed while it saved
        needed = total * (len(self._copies) + 1)
        self._require_room(needed)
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
                "a repair is kept on the node that served the volume then: move the group there",
            )
        self._saved, self._kept = saved, True
        members = {self._own, *self.primary.members.peers}
        self._copies = [copy for copy in saved.pieces[0].versions if copy in members]
        self._require(self._copies)
        self._file = self._store.open(saved_repairs.data_name(saved.number), 0)
        ends = {piece.offset + piece.length for piece in saved.pieces}
        self._ranges = sum(piece.offset not in ends for piece in saved.pieces)
        self._overwrite()

    def _unfinished(self) -> bool:
        last = saved_repairs.latest(self._store)
        return last is not None and not last.finished

    def _in_sync(self) -> list[str]:
        peers = self.primary.members.peers.values()
        return [self._own, *(peer.name for peer in peers if peer.phase is Phase.STREAMING)]

    def _require(self, copies: list[str]) -> None:
        if missing := set(copies) - set(self._in_sync()):
            raise _refused(f"the copy on {min(missing)} is not in sync", "try again when it is")

    def _require_room(self, needed: int) -> None:
        if needed > (room := self._store.room()):
            raise _refused(
                f"saving the copies' content takes up to {needed} bytes, and the state folder's "
                f"disk on {self._own} has {room} above its reserve",
                f"make room there, or {_RENEW}",
            )

    # The first pass.

    def _save_next(self) -> None:
        if self._unsaved:
            offset, length = self._unsaved.popleft()
            self._read_copies(offset, length, partial(self._save, offset, length))
        elif self._pieces:
            self._file.sync(lambda error: self._guard(partial(self._all_saved, error)))
        else:
            self._ranges = 0  # clients have overwritten them since the verify
            self._end("")

    def _save(self, offset: int, length: int, present: Versions) -> None:
        if None in present.values() and length > self._block:
            # One bad sector must not cost the readable blocks beside it.
            self._unsaved.extendleft(reversed(list(_cut(offset, length, self._block))))
        elif not _equal(present):
            if len(self._pieces) >= MAX_PIECES:
                raise _refused("too many blocks cannot be read", _RENEW)
            for at, size in _cut(0, length, self._block):
                self._check(offset + at, _part(present, at, size))
            self._require_room(length * len(present))
            piece = saved_repairs.write(self._file, self._position, offset, length, present)
            self._pieces.append(piece)
            self._position += length * len(present)
        self._save_next()

    def _check(self, offset: int, block: Versions) -> None:
        source = self._saved.source
        if self._content(block) is None:
            problem = f"{source} cannot read" if source else "the copies have no majority for"
            cure = "name the sound copy: `holdfast volume repair VOLUME --from NODE`"
            raise _refused(f"{problem} the block at {offset}", cure)
        if self._guarded and _majority(block) not in (None, block[source]):
            raise _refused(
                f"a majority of the copies contradicts {source} at {offset}",
                "`holdfast volume repair VOLUME` takes the majority's content",
            )

    def _all_saved(self, error: int) -> None:
        if error:
            raise OSError(error, os.strerror(error))
        self._saved = replace(self._saved, pieces=self._pieces)
        self._kept = True  # even if the next step fails, the list of pieces may exist
        self._overwrite()

    # The second pass, and the undo.

    def _overwrite(self) -> None:
        saved_repairs.keep(self._store, replace(self._saved, finished=False))
        self._steps.extend(_Step(piece, piece.offset, piece.length) for piece in self._saved.pieces)
        self._write_next()

    def _write_next(self) -> None:
        self._stop_watching()
        if self._steps:
            step = self._steps.popleft()
            watch = self._watch = self.primary.ranges.watch(step.offset, step.length)
            self._read_copies(step.offset, step.length, partial(self._write, step, watch))
            return
        saved_repairs.keep(self._store, replace(self._saved, finished=True, undone=self._undoing))
        if self._skipped and not self._undoing:
            self._end(f"{self._skipped} blocks changed meanwhile and still differ; repair again")
        else:
            self._end("")

    def _write(self, step: _Step, watch: Watch, present: Versions) -> None:
        if None in present.values() and step.length > self._block:
            self._again(step)
            return
        whole = saved_repairs.read(self._file, self._saved.number, step.piece)
        former = _part(whole, step.offset - step.piece.offset, step.length)
        contents, skipped = self._new_contents(former, present, step.length)

        def written(error: int) -> None:
            if error == errno.ESTALE:
                self._again(step)
                return
            if error:
                raise _refused("a copy or the primary's role was lost", "wait until it is back")
            self._changed.update(contents)
            self._skipped += skipped
            self._write_next()

        if contents:
            self.primary.ranges.rewrite(
                watch, contents, lambda e: self._guard(partial(written, e)), self._copies
            )
        else:
            written(0)

    def _again(self, step: _Step) -> None:
        """Block by block, so that one that is busy or unreadable does not hold up the others."""
        if step.attempts < _ATTEMPTS:
            blocks = reversed(list(_cut(step.offset, step.length, self._block)))
            self._steps.extendleft(_Step(step.piece, *one, step.attempts + 1) for one in blocks)
        else:
            self._skipped += 1
        self._write_next()

    def _new_contents(
        self, former: Versions, present: Versions, length: int
    ) -> tuple[dict[str, bytes], int]:
        """For each copy that is to change; and how many blocks are left as they should not be."""
        contents: dict[str, bytearray] = {}
        skipped = 0
        for at, size in _cut(0, length, self._block):
            before, now = _part(former, at, size), _part(present, at, size)
            wanted = self._undone(before, now) if self._undoing else self._repaired(before, now)
            skipped += not wanted and not _equal(before if self._undoing else now)
            for copy, data in wanted.items():
                below_cache = copy == self._own and now.get(_DISK, data) != data
                if data is not None and (data != now[copy] or below_cache):
                    whole = contents.setdefault(copy, bytearray(present[copy] or size))
                    whole[at : at + size] = data
        return {copy: bytes(data) for copy, data in contents.items()}, skipped

    def _content(self, block: Versions) -> bytes | None:
        return block[self._saved.source] if self._saved.source else _majority(block)

    def _repaired(self, before: Versions, now: Versions) -> Versions:
        """Nothing if the block has changed since it was saved."""
        if any(now[copy] != before[copy] for copy in self._copies):
            return {}
        return dict.fromkeys(self._saved.targets, self._content(before))

    def _undone(self, before: Versions, now: Versions) -> Versions:
        """Nothing if a client has written the block since the repair."""
        left = before | dict.fromkeys(self._saved.targets, self._content(before))
        for copy in self._copies:
            expected = [left[copy]] if self._saved.finished else before.values()
            if now[copy] is not None and now[copy] not in expected:
                return {}
        if all(now[copy] is None for copy in self._copies):
            return {}
        return {copy: before[copy] for copy in self._copies}

    # Both passes.

    def _read_copies(self, offset: int, length: int, then: Callable[[Versions], None]) -> None:
        """Read the range on every copy, at one point in the order of writes."""
        if self.primary.stream.ended:
            raise _refused(f"{self._own} is no longer the primary", "wait until one serves")
        file = self.primary.disk.file
        on_disk, cached = _read(file.read_disk, offset, length), _read(file.pread, offset, length)
        present: Versions = {self._own: on_disk if cached is None else cached}
        if on_disk != present[self._own]:
            present[_DISK] = on_disk
        waiting = set(self._copies) - {self._own}

        def arrived(copy: str, error: int, data: bytes) -> None:
            if error not in (0, errno.EIO):
                raise _refused(f"the copy on {copy} was lost", "wait until it is in sync")
            present[copy] = None if error else data
            waiting.remove(copy)
            if not waiting:
                then(present)

        def fetched(copy: str, error: int, data: bytes | bytearray | memoryview) -> None:
            self._guard(partial(arrived, copy, error, bytes(data)))

        if not waiting:  # the undo of a repair whose other copies were removed
            self.primary.flush(lambda _error: self._guard(partial(then, present)))
        for copy in sorted(waiting):
            self.primary.ranges.fetch(copy, offset, length, partial(fetched, copy))

    def _stop_watching(self) -> None:
        if self._watch is not None:
            self._watch.close()

    def _guard(self, step: Callable[[], None]) -> None:
        if not self.running:
            return
        try:
            step()
        except ChangeRefused as error:
            self._end(f"{error.problem}; {error.cure}")
        except OSError as error:
            self._end(f"{error.strerror or error}; check the state folder on {self._own}")

    def _end(self, problem: str) -> None:
        self.running = False
        saved, unfinished = self._saved, True
        self._stop_watching()
        with suppress(OSError):
            unfinished = self._unfinished()
            if saved.number and not self._kept:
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
            unfinished=unfinished,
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
