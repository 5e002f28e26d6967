"""The notifier's core on virtual time: it reads a record, and its messages go into that record."""

from datetime import UTC, datetime
from itertools import count

import msgspec

from holdfast.config.model import ClusterFile
from holdfast.events import ChainHead, Draft, Envelope, EventData, seal
from holdfast.events.notices import NoticeIssued
from holdfast.notifier.core import faults, schedule, times
from holdfast.notifier.core.learning import learn
from holdfast.notifier.core.troubles import Knowledge
from holdfast.timing import Clocks

MIDNIGHT = 1_798_761_600.0


def wall(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="microseconds")


class Listener:
    """`told` is what people get. While `running` is false, no notifier writes messages.

    `now` is the true time. `ahead` has the error of each wall clock, and `place` is the notifier's.
    """

    def __init__(self, cluster: ClusterFile, now: float = MIDNIGHT) -> None:
        self.cluster, self.now, self.running = cluster, now, True
        self.known = Knowledge(began=now)
        self.record: list[Envelope] = []
        self.told: list[NoticeIssued] = []
        self.place, self.boot = "gamma", "first"
        self.ahead: dict[str, float] = {}
        self._numbers = count(1)

    def time(self) -> float:
        """Return the time by the notifier's wall clock, as its shell does."""
        own = self.now + self.ahead.get(self.place, 0.0)
        return times.follow(self.known, Clocks(boot=self.boot, monotonic=self.now, wall=own))

    def mint(self) -> str:
        """A UUIDv7 of the virtual time."""
        stamp = f"{round(self.now * 1000):012x}"
        return f"{stamp[:8]}-{stamp[8:]}-7000-9000-{next(self._numbers):012x}"

    def hear(
        self,
        data: EventData,
        entity: str = "cluster/test",
        *,
        incident: str | None = None,
        source: str = "/test/gamma/failover_decider",
    ) -> Envelope:
        """An event is recorded now."""
        return self.take(Draft(id=self.mint(), data=data, entity=entity, incident=incident), source)

    def take(self, draft: Draft, source: str) -> Envelope:
        stamp = wall(self.now + self.ahead.get(source.split("/")[2], 0.0))
        envelope, _ = seal(draft, ChainHead(), source=source, time=stamp)
        self.record.append(envelope)
        learn(self.known, self.cluster, envelope, self.time())
        return envelope

    def wait(self, seconds: float, *, step: float = 1.0) -> None:
        """Let time pass, and write what becomes due."""
        until = self.now + seconds
        while self.now < until:
            self.now = min(until, self.now + step)
            if self.running:
                self.look()

    def look(self) -> None:
        now = self.known.read_at = self.time()
        faults.expire(self.known, self.cluster, now)
        faults.end_removed(self.known, self.cluster, now)
        for notice in list(schedule.due(self.known, self.cluster, now)):
            event = self.hear(notice, source=f"/test/{self.place}/notifier")
            assert not self.known.issued[event.id].void, notice
            self.told.append(msgspec.json.decode(event.data, type=NoticeIssued))

    def replace_notifier(self) -> None:
        """Another notifier reads the whole record, saves what it knows, and starts from that."""
        self.known = Knowledge(began=self.known.began)
        for envelope in self.record:
            learn(self.known, self.cluster, envelope, self.time())
        self.restart()

    def restart(self) -> None:
        """The notifier saves what it knows, and starts from that."""
        self.known = msgspec.json.decode(msgspec.json.encode(self.known), type=Knowledge)

    def titles(self) -> list[str]:
        return [f"{one.stage}: {one.title}" for one in self.told]
