"""Which messages a durable write costs, between the real cores of two members."""

from collections.abc import Iterator

import pytest

from holdfast.storage_replication.engine.flush_pattern import FlushPattern
from holdfast.storage_replication.engine.frames import SIZE, Frame, Kind, parse
from tests.simulation.volumes.disks import SECTOR
from tests.simulation.volumes.history import content
from tests.simulation.volumes.wires import End
from tests.support.volume_world import quiet

WRITE, FLUSH, APPLIED, FLUSHED = Kind.WRITE, Kind.FLUSH, Kind.APPLIED, Kind.FLUSHED


class Pair:
    """A primary and its replica, and what they say about writes. Messages arrive whole."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.world, self.primary = quiet()
        self.answers: list[int] = []
        self.messages: list[list[Kind]] = []
        take = End.take

        def deliver(end: End) -> None:
            data = end.outbound.popleft()
            kinds = [one.kind for one in frames(data)]
            if kinds := [kind for kind in kinds if kind in (WRITE, FLUSH, APPLIED, FLUSHED)]:
                self.messages.append(kinds)
            take(end.other, data)

        self.write(fua=True)  # activates the extent
        self.finish()
        monkeypatch.setattr(End, "_deliver", deliver)

    def write(self, number: int = 0, *, fua: bool = False) -> None:
        self.primary.write(number % 2 * SECTOR, content(number), fua, self.answers.append)

    def flush(self) -> None:
        self.primary.flush(self.answers.append)

    def finish(self) -> list[list[Kind]]:
        """The messages since the last call. Everything has succeeded."""
        while self.primary.replies.pending or self.primary.replies.flushes or not self.answers:
            assert self.world.loop.now < 100, "a request is not answered"
            self.world.loop.run(self.world.loop.now + 0.001)
        assert set(self.answers) == {0}
        messages, self.messages, self.answers = self.messages, [], []
        return messages

    def durable(self) -> bool:
        return all(one.data.durable() == one.data.memory for one in self.world.machines.values())


def frames(data: bytes) -> Iterator[Frame]:
    view = memoryview(data)
    while found := parse(view):
        yield found[0]
        view = view[SIZE + len(found[1]) :]


@pytest.fixture
def pair(monkeypatch: pytest.MonkeyPatch) -> Pair:
    return Pair(monkeypatch)


def test_a_write_with_fua_takes_one_message_each_way(pair: Pair) -> None:
    pair.write(1, fua=True)
    assert pair.finish() == [[WRITE, FLUSH], [FLUSHED]]
    assert pair.durable()


def test_writes_with_fua_that_come_during_a_sync_share_the_next(pair: Pair) -> None:
    for number in range(1, 9):
        pair.write(number, fua=True)
    sent = [message for message in pair.finish() if FLUSHED not in message]
    assert sent == [[WRITE, FLUSH], [*[WRITE] * 7, FLUSH]]
    assert pair.durable()


def test_an_expected_flush_goes_with_its_write(pair: Pair) -> None:
    seen = []
    for number in range(1, 4):
        pair.write(number)
        messages = pair.finish()
        pair.flush()
        seen.append(messages + pair.finish())
        assert pair.durable()
    assert seen[0] == [[WRITE], [APPLIED], [FLUSH], [FLUSHED]]
    assert seen[-1] == [[WRITE, FLUSH], [APPLIED], [FLUSHED]]


@pytest.mark.parametrize(
    ("requests", "expected"),
    [
        ("wfwfwfwf", "wfwfWfWf"),
        ("wwfwwfwwf", "wwfwwfwWf"),
        ("wffwffwff", "wffwffWff"),
        ("wfwfwwwwfwf", "wfwfWwwwfwf"),
        ("wfwwfwfwwf", "wfwwfwfwwf"),
    ],
)
def test_a_flush_is_expected_after_two_equal_gaps(requests: str, expected: str) -> None:
    """`W` is a write after which a flush is expected."""
    pattern, seen = FlushPattern(), ""
    for request in requests:
        if request == "f":
            pattern.flushed()
        seen += "W" if request == "w" and pattern.wrote() else request
    assert seen == expected
