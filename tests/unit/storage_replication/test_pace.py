"""How fast members are compared, and what clients notice of it."""

import asyncio
import socket

import pytest

from holdfast.storage_replication.data_path.link import LinkConnection
from holdfast.storage_replication.engine.frames import Frame, Kind, encode
from holdfast.storage_replication.engine.pace import Pace, Progress
from holdfast.storage_replication.engine.peer import Backlog
from tests.support.volume_world import quiet

PACE = Pace(least=10.0, most=1000.0, share=0.5)


class Order:
    """Ends of links: which of them got a frame, in order."""

    def __init__(self, expected: int) -> None:
        self.seen: list[LinkConnection] = []
        self._expected = expected
        self.all = asyncio.Event()

    def up(self, link: LinkConnection) -> None:
        """Nothing to do."""

    def frame(self, link: LinkConnection, frame: Frame, payload: memoryview) -> None:
        """One more."""
        self.seen.append(link)
        if len(self.seen) == self._expected:
            self.all.set()

    def batch_over(self, link: LinkConnection) -> None:
        """Nothing to do."""

    def down(self, link: LinkConnection) -> None:
        """Nothing to do."""


async def test_after_a_comparison_others_have_their_turn() -> None:
    """Or a client would wait for all that a member said at once."""
    loop = asyncio.get_running_loop()
    order = Order(expected=8)
    outer: list[socket.socket] = []
    links: list[LinkConnection] = []
    told = encode(Kind.HASHES, 1, 1, payload=b"d" * 256) + b"d" * 256
    for _ in range(2):
        ours, theirs = socket.socketpair()
        outer.append(theirs)
        ours.setblocking(False)
        _, link = await loop.create_connection(lambda: LinkConnection(order), sock=ours)
        links.append(link)
    for theirs in outer:
        theirs.sendall(4 * told)
    async with asyncio.timeout(20):
        await order.all.wait()
    for link in links:
        link.close()
    for theirs in outer:
        theirs.close()
    first, second = order.seen[:2]
    assert first is not second, "neither has all its turns at once"
    assert [order.seen.count(link) for link in links] == [4, 4]


@pytest.mark.parametrize(
    ("speed", "least", "most"), [(8 << 20, 1 << 20, 6 << 20), (1 << 30, 32 << 20, 65 << 20)]
)
def test_what_may_be_under_way_is_what_the_link_takes(speed: int, least: int, most: int) -> None:
    """Against clients who write whenever they may, and a link of that many bytes a second."""
    backlog, now, sent, taken = Backlog(64 << 20), 0.0, 0, 0
    block = 64 << 10
    for _ in range(4000):
        while not backlog.full:
            sent += 1
            backlog.sent(sent, block)
        now += 0.002
        if (there := min(sent, int(now * speed) // block)) > taken:
            taken = there
            backlog.applied(taken, now)
    assert least <= backlog.bytes <= most + block
    assert taken * block > 0.9 * min(now * speed, sent * block)


def test_nothing_is_waited_for_before_much_is_under_way() -> None:
    backlog = Backlog(64 << 20)
    for seq in range(16):
        backlog.sent(seq, 64 << 10)
    assert not backlog.full
    for seq in range(16, 16 + 4096):
        backlog.sent(seq, 1)
    assert backlog.full, "each counts, however small"
    backlog.applied(16 + 4096, 1.0)
    assert (backlog.bytes, backlog.full) == (0, False)


def test_a_resync_takes_the_time_that_clients_leave():
    """Against clients that wait the longer, the faster it goes: half of the time at 200."""
    speeds = [PACE.most]
    for _ in range(100):
        speeds.append(PACE.adjust(speeds[-1], speeds[-1], 0.1 + speeds[-1] / 500))
    assert 100 < min(speeds[10:]) < 200 < max(speeds[10:]) <= 300


def test_a_resync_keeps_its_minimum_beside_clients_that_never_rest():
    speed = PACE.most
    for _ in range(20):
        speed = PACE.adjust(speed, speed, 1.0)
    assert speed == PACE.least
    assert PACE.adjust(speed, speed, 0.0) == PACE.most
    assert PACE.adjust(PACE.most, PACE.most, 0.1) == PACE.most


def test_a_speed_that_was_not_reached_comes_down_from_what_was_done():
    assert PACE.adjust(PACE.most, 100.0, 1.0) < 100.0


def test_what_came_right_after_a_comparison_waited_for_it():
    _, leader = quiet()
    now = leader.now()
    upkeep, members = leader.upkeep, leader.members
    upkeep.comparing, upkeep._busy = True, 0.0
    members.compared = now - 0.004, now
    upkeep.latency(now + 0.001, now + 0.002)
    assert upkeep._busy == pytest.approx(0.005)
    upkeep.latency(now + 0.0015, now + 0.003)
    assert upkeep._busy == pytest.approx(0.006), "time in which two wait counts once"
    members.compared = now - 0.004, now
    upkeep.latency(now + 0.005, now + 0.006)
    assert upkeep._busy == pytest.approx(0.007)


def test_an_estimate_follows_the_speed_of_now() -> None:
    progress = Progress(1000)
    assert progress.eta is None
    now = 0.0
    for _ in range(50):
        progress.tick(now)
        progress.did(10)
        now += 1.0
    assert progress.eta == pytest.approx(50.0, rel=0.1)
    for _ in range(60):
        progress.tick(now)
        now += 1.0
    assert progress.eta is None
    progress.did(500)
    assert progress.eta == 0.0


def test_a_slow_beginning_is_not_all_that_an_estimate_knows() -> None:
    """Connecting, and caches to be filled, are over after the first second."""
    progress = Progress(1000)
    progress.tick(0.0)
    for second, size in enumerate((150, 300), 1):
        progress.did(size)
        progress.tick(float(second))
    assert progress.eta == pytest.approx(550 / 300, rel=0.4)
