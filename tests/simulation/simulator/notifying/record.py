"""The stream of events and the durable consumer that all notifiers share."""

import asyncio
from dataclasses import dataclass
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import nats.errors
import nats.js.errors
from nats.js.api import ConsumerConfig

from holdfast.events import Envelope
from holdfast.events.envelope import encode_envelope
from holdfast.notifier.shell.intake import ACK_WAIT, MAX_ACK_PENDING, SETTINGS, STAND_BY
from tests.simulation.simulator.violation import Violation

if TYPE_CHECKING:
    from tests.simulation.simulator.notifying.scene import NotifierService, Scene

POLL_INTERVAL = 0.5
LOST = 0.1
"""The share of acknowledgements that do not arrive while there is trouble."""


@dataclass(eq=False)
class Handed:
    """An event that a notifier was given."""

    number: int
    until: float
    """True time after which it is given to somebody again."""
    times: int = 1
    delivery: int = 0
    """The consumer's count of deliveries with this one."""


class Record:
    """What the server knows."""

    def __init__(self, scene: Scene) -> None:
        self._scene = scene
        self._made = False
        self.events: list[Envelope] = []
        self._next = 0
        self._pending: dict[int, Handed] = {}
        self._deliveries = 0
        self._at_work: tuple[BusOf | None, float] = (None, 0.0)
        """Who alone is given events, and until when, if he does not ask again."""
        self.acknowledged: dict[str, str] = {}
        """By event, the place whose notifier did."""

    def append(self, envelope: Envelope) -> None:
        """An event is stored."""
        self.events.append(envelope)

    @property
    def told(self) -> bool:
        """Whether nothing is left to be handed out, or acknowledged."""
        return self._next == len(self.events) and not self._pending

    def is_at_work(self, one: BusOf) -> bool:
        """Whether it is this notifier that is given events; the others stand by."""
        at_work, until = self._at_work
        return at_work is one and self._scene.engine.now < until

    def asked(self, asker: BusOf) -> bool:
        """The same, of one that asks for events: it takes the place of one that asks no more."""
        if self.is_at_work(asker) or self._scene.engine.now >= self._at_work[1]:
            self._at_work = (asker, self._scene.engine.now + STAND_BY)
        return self.is_at_work(asker)

    def take(self, batch: int) -> list[Handed]:
        """What a notifier gets now: first what another one did not acknowledge in time."""
        now, found = self._scene.engine.now, list[Handed]()
        for handed in self._pending.values():
            if handed.until < now and len(found) < batch:
                handed.until, handed.times = now + ACK_WAIT, handed.times + 1
                self._scene.seen["event given again"] += 1
                found.append(handed)
        while self._next < len(self.events) and len(found) < batch:
            if len(self._pending) >= MAX_ACK_PENDING:
                break
            self._pending[self._next] = Handed(self._next, now + ACK_WAIT)
            found.append(self._pending[self._next])
            self._next += 1
        for handed in found:
            self._deliveries += 1
            handed.delivery = self._deliveries
        return found

    @property
    def waiting(self) -> int:
        """How many events nobody was given yet."""
        return len(self.events) - self._next

    def acknowledge(self, number: int, place: str) -> None:
        """It is done with, for everybody."""
        if self._pending.pop(number, None) is not None:
            self.acknowledged[self.events[number].id] = place

    def in_progress(self, number: int) -> None:
        """Somebody still works on it."""
        if number in self._pending:
            self._pending[number].until = self._scene.engine.now + ACK_WAIT

    def make(self) -> None:
        """The consumer."""
        if self._made:
            raise Violation("notifier", "its consumer is made a second time")
        self._made = True

    @property
    def made(self) -> bool:
        """Whether there is a consumer."""
        return self._made

    def info(self) -> Any:
        """What the server tells of it."""
        return SimpleNamespace(
            num_ack_pending=len(self._pending),
            delivered=SimpleNamespace(stream_seq=self._next),
            config=ConsumerConfig(**SETTINGS),
        )


class Message:
    """`nats.aio.msg.Msg`, as far as it is used."""

    def __init__(self, scene: Scene, notifier: NotifierService, handed: Handed) -> None:
        self._scene, self._notifier, self._number = scene, notifier, handed.number
        envelope = scene.record.events[handed.number]
        self.data, self.headers = encode_envelope(envelope), None
        self.subject = f"ha.events.{envelope.type.split('.')[1]}"
        sequence = SimpleNamespace(stream=handed.number + 1, consumer=handed.delivery)
        self.metadata = SimpleNamespace(
            sequence=sequence, num_delivered=handed.times, num_pending=scene.record.waiting
        )

    async def ack(self) -> None:
        """Perhaps it does not arrive."""
        self._require_bus()
        if self._scene.calm or self._scene.chance.random() >= LOST:
            later = 0.001 + 0.01 * self._scene.chance.random()
            place = self._notifier.place.name
            self._scene.engine.after(later, self._scene.record.acknowledge, self._number, place)
        else:
            self._scene.seen["acknowledgement lost"] += 1

    async def in_progress(self) -> None:
        """More time."""
        self._require_bus()
        self._scene.record.in_progress(self._number)

    def _require_bus(self) -> None:
        if not self._notifier.connected:
            raise nats.errors.ConnectionClosedError


class BusOf:
    """What the intake asks of the bus and of JetStream."""

    def __init__(self, scene: Scene, notifier: NotifierService) -> None:
        self._scene, self._notifier = scene, notifier

    @property
    def connected(self) -> bool:
        """Whether the server is reached."""
        return self._notifier.connected

    def jetstream(self, timeout: float) -> BusOf:
        """It is all here."""
        return self

    async def consumer_info(self, _stream: str, _name: str) -> Any:
        """Raises NotFoundError if nobody has made it yet."""
        self._require()
        if not self._scene.record.made:
            raise nats.js.errors.NotFoundError
        return self._scene.record.info()

    async def add_consumer(self, _stream: str, _config: object) -> Any:
        """Make it, unless another notifier just did."""
        self._require()
        if not self._scene.record.made:
            self._scene.record.make()
        return self._scene.record.info()

    @property
    def pin_id(self) -> str | None:
        """Whether it is at work."""
        return self._notifier.place.name if self._scene.record.is_at_work(self) else None

    async def pull_subscribe_bind(self, _name: str, stream: str, priority_group: str) -> BusOf:
        """From now on `fetch` gives events."""
        self._require()
        return self

    async def fetch(self, batch: int, timeout: float) -> list[Any]:
        """Raises TimeoutError."""
        async with asyncio.timeout(timeout):
            while True:
                self._require()
                record = self._scene.record
                if record.asked(self) and (found := record.take(batch)):
                    messages = [Message(self._scene, self._notifier, one) for one in found]
                    await asyncio.sleep(0.002)
                    return messages
                await asyncio.sleep(POLL_INTERVAL)

    async def unsubscribe(self) -> None:
        """No more events."""

    def _require(self) -> None:
        if not self._notifier.connected:
            raise nats.errors.ConnectionClosedError
