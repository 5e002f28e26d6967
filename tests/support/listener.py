"""The notifier's core on virtual time: it reads a record, and its messages go into that record."""

from datetime import UTC, datetime
from itertools import count

import msgspec

from holdfast.config.model import ClusterFile
from holdfast.events import ChainHead, Draft, Envelope, EventData, seal
from holdfast.events.notices import NoticeIssued
from holdfast.notifier.core import faults, schedule
from holdfast.notifier.core.learning import learn
from holdfast.notifier.core.troubles import Knowledge

MIDNIGHT = 1_798_761_600.0


def wall(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="microseconds")


class Listener:
    """`told` is what people get. While `running` is false, no notifier writes messages."""

    def __init__(self, cluster: ClusterFile, now: float = MIDNIGHT) -> None:
        self.cluster, self.now, self.running = cluster, now, True
        self.known = Knowledge(began=now)
        self.record: list[Envelope] = []
        self.told: list[NoticeIssued] = []
        self._numbers = count(1)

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
        envelope, _ = seal(draft, ChainHead(), source=source, time=wall(self.now))
        self.record.append(envelope)
        learn(self.known, self.cluster, envelope, self.now)
        return envelope

    def wait(self, seconds: float, *, step: float = 1.0) -> None:
        """Let time pass, and write what becomes due."""
        until = self.now + seconds
        while self.now < until:
            self.now = min(until, self.now + step)
            if self.running:
                self.look()

    def look(self) -> None:
        faults.expire(self.known, self.cluster, self.now)
        faults.end_removed(self.known, self.cluster, self.now)
        for notice in list(schedule.due(self.known, self.cluster, self.now)):
            event = self.hear(notice, source="/test/gamma/notifier")
            assert not self.known.issued[event.id].void, notice
            self.told.append(msgspec.json.decode(event.data, type=NoticeIssued))

    def replace_notifier(self) -> None:
        """Another notifier reads the whole record, saves what it knows, and starts from that."""
        known = Knowledge(began=self.known.began)
        for envelope in self.record:
            learn(known, self.cluster, envelope, self.now)
        self.known = msgspec.json.decode(msgspec.json.encode(known), type=Knowledge)

    def titles(self) -> list[str]:
        return [f"{one.stage}: {one.title}" for one in self.told]
