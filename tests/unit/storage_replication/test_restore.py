"""The mark of a restore in a volume's record, and what a restore writes."""

import errno
import socket

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.local.volume_image.image import BLOCK
from holdfast.storage_replication.core import generations, restores, transitions
from holdfast.storage_replication.core.transitions import ChangeRefused
from holdfast.storage_replication.shell.replicated.catch_up import behind
from holdfast.storage_replication.shell.restore.writing import Writer, received
from holdfast.structs import replace
from holdfast.volumes import Restoring
from holdfast.wire.restores import PIECE
from tests.support.clocks import CLOCKS
from tests.unit.storage_replication.test_catch_up import OF_B, STATE, led


def marked(record=None, node="a", restore="r"):
    record = record or led()
    mark = Restoring(id=restore, node=node, command="holdfast volume restore g --snapshot s")
    return restores.mark(record, mark, record.epoch, record.size)


def writing(record, state=STATE, restore="r"):
    epoch = record.epoch + 1
    chosen = restores.choose_copy(record, state.member, epoch, restore)
    own = transitions.promote(chosen, state.member, epoch, {"a", "b"}, "", restore=restore)
    assert restores.choose_copy(own.record, state.member, epoch, restore) == own.record
    return own.record


def test_nothing_but_the_restore_promotes_a_marked_volume():
    for record in (marked(), writing(marked())):
        for node in "ab":
            for epoch in (record.epoch, 9):
                with pytest.raises(ChangeRefused, match=r"(?s)not ended.*--snapshot s"):
                    transitions.promote(record, node, epoch, {"a", "b"}, "1 GiB")
            with pytest.raises(ChangeRefused, match="not ended"):
                transitions.accept_loss(record, node, "ana", "all", now=CLOCKS)
    assert behind(writing(marked()), STATE, CLOCKS) == []


def test_the_end_lifts_the_mark_and_may_be_stored_twice():
    compared = transitions.take_in(writing(marked()), "a", 2, "b", asynchronous=False)
    done = restores.finish(compared, "a", 2, "r")
    assert restores.finish(done, "a", 2, "r") == done
    assert transitions.promote(done, "b", 3, {"a"}, "").record.in_sync == ["a", "b"]


@pytest.mark.parametrize("follows", [False, True])
def test_a_copy_that_missed_the_end_is_not_promoted_before_its_resync(follows):
    accepted = transitions.accept_loss(led(), "b", "ana", "all", now=CLOCKS)
    record = writing(marked(accepted))
    if follows:
        record = transitions.take_in(record, "a", 2, "b", asynchronous=True)
    done = restores.finish(record, "a", 2, "r")
    assert (done.accepted, done.following, behind(done, STATE, CLOCKS)) == (None, [], ["b"])
    with pytest.raises(ChangeRefused, match="missed the end"):
        transitions.promote(done, "b", 3, set(), "1 GiB", now=CLOCKS)
    with pytest.raises(ChangeRefused, match="missed the end"):
        transitions.accept_loss(done, "b", "ana", "all", now=CLOCKS)
    resynced = transitions.take_in(done, "a", 2, "b", asynchronous=False)
    assert transitions.promote(resynced, "b", 3, set(), "").counted


def resynced(before_the_end):
    """b is taken in, crashes before it drops its undo log, and is left out of the next start."""
    record = writing(marked())
    if before_the_end:
        record = transitions.take_in(record, "a", 2, "b", asynchronous=False)
    record = restores.finish(record, "a", 2, "r")
    record = transitions.take_in(record, "a", 2, "b", asynchronous=False)
    return transitions.promote(record, "a", 3, set(), "").record


@pytest.mark.parametrize("before_the_end", [False, True])
def test_no_fallback_leads_into_a_restore(before_the_end):
    with pytest.raises(ChangeRefused, match="part of the image"):
        transitions.fall_back(resynced(before_the_end), "b")


def test_a_copy_may_fall_back_again_once_it_has_settled_after_the_restore():
    record = resynced(False)
    for early in ({"epoch": 2, "settled": True}, {"epoch": 3}):
        with pytest.raises(ChangeRefused, match="part of the image"):
            transitions.fall_back(generations.remember(record, replace(OF_B, **early), "B"), "b")
    for later in ({"settled": True}, {"role": "primary"}):
        known = generations.remember(record, replace(OF_B, epoch=3, **later), "B")
        assert transitions.fall_back(known, "b").went_back == ["b"]
    assert not record.members["a"].restore_epoch, "the writer's promotion dropped its undo log"


def test_a_restore_trusts_no_other_copy():
    lacking = transitions.take_out(led(), "a", 1, "b")
    for record, state in ((lacking, OF_B), (led(), OF_B)):
        done = restores.finish(writing(marked(record, "b"), state), "b", 2, "r")
        assert (done.in_sync, done.before, done.members["a"].unrestored) == (["b"], [], True)


def test_a_later_restore_replaces_an_earlier_one_at_each_step():
    with pytest.raises(ChangeRefused, match="replaced"):
        writing(marked(marked(), "b", "later"))
    later = marked(writing(marked()), "b", "later")
    with pytest.raises(ChangeRefused, match="replaced"):
        restores.finish(later, "a", 2, "r")
    done = restores.finish(writing(later, OF_B, restore="later"), "b", 3, "later")
    with pytest.raises(ChangeRefused, match="not its primary"):
        restores.finish(done, "a", 2, "r")


def test_no_mark_after_a_start_nor_on_a_smaller_volume():
    mark = marked().restoring
    with pytest.raises(ChangeRefused, match="since its group was stopped"):
        restores.mark(transitions.promote(led(), "b", 2, {"a"}, "").record, mark, 1, 4096)
    with pytest.raises(ChangeRefused, match="at least 4097"):
        restores.mark(led(), mark, 1, 4097)


class Disk:
    """What `Writer` uses of an NBD client."""

    def __init__(self, content, bad=None):
        self.content, self.size, self.bad = bytearray(content), len(content), bad
        self.flushed = b""

    def extents(self, offset, length):
        length = min(length, 3 * BLOCK)
        return [(length, not any(self.content[offset : offset + length]))]

    def read(self, offset, length):
        if self.bad in range(offset, offset + length):
            raise OSError(errno.EIO, "bad sector")
        return self.content[offset : offset + length]

    def write(self, offset, data):
        self.content[offset : offset + len(data)] = data

    def zero(self, offset, length):
        self.write(offset, bytes(length))

    def flush(self):
        self.flushed = bytes(self.content)


BLOCKS = st.lists(st.integers(0, 2), min_size=6, max_size=6)


@settings(max_examples=25, derandomize=True, deadline=None)
@given(st.lists(st.tuples(BLOCKS, BLOCKS), min_size=1, max_size=2))
def test_volumes_become_equal_to_the_image_by_the_blocks_that_differ(volumes):
    def content(blocks):
        return b"".join(bytes([one]) * BLOCK for one in blocks)

    disks, writer = [Disk(content(old)) for old, _ in volumes], Writer()
    pieces = [
        (index, start * BLOCK, content(new[start : start + 2]))
        for index, (_, new) in enumerate(volumes)
        for start in (0, 2, 4)
        if any(new[start : start + 2])
    ]
    writer.write(disks, pieces)
    assert [one.flushed for one in disks] == [content(new) for _, new in volumes]
    assert writer.changed == [BLOCK * sum(map(int.__ne__, *pair, strict=False)) for pair in volumes]
    assert writer.done == sum(one.size for one in disks)


def test_a_bad_sector_is_overwritten_and_a_piece_beyond_the_end_is_refused():
    disk = Disk(b"old" * 100, bad=5)
    Writer().write([disk], [(0, 0, b"new")])
    assert disk.flushed == b"new".ljust(300, b"\0")
    with pytest.raises(OSError, match="out of place"):
        Writer().write([disk], [(0, 298, b"new")])


def test_a_stream_counts_only_with_its_end():
    stream = PIECE.pack(0, 7, 3) + b"new" + PIECE.pack(0, 0, 0)

    def pieces(sent):
        sender, receiver = socket.socketpair()
        with sender:
            sender.sendall(sent)
        with receiver:
            return list(received(receiver))

    assert pieces(stream) == [(0, 7, b"new")]
    for length in range(len(stream)):
        with pytest.raises(ConnectionError):
            pieces(stream[:length])
