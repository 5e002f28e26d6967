"""Publishes the health signals and events of replicated and DRBD volumes."""

import logging
from collections.abc import Callable, Collection, Mapping
from typing import NamedTuple

from holdfast import clock
from holdfast.errors import HoldfastError
from holdfast.events import Draft, EventData, Health
from holdfast.events.fields import volume_entity
from holdfast.events.storage import VolumeCreated, VolumeLossAccepted, VolumeSetChanged
from holdfast.events.system import OperatorRequest
from holdfast.ids import uuid7
from holdfast.probes import ProbeName
from holdfast.storage_replication.control import DataPathEvent
from holdfast.storage_replication.core.signals import Observation, Signals
from holdfast.volumes import VolumeRecord
from holdfast.wire import SignalSummary
from holdfast.wire.changes import request_event
from holdfast.wire.volumes import VolumeRequest

_log = logging.getLogger("holdfast.storage")


class Cause(NamedTuple):
    """The incident of the next event, and the id of the event that caused it."""

    incident: str
    event: str


def drafted(volume: str, data: EventData, cause: Cause | None) -> Draft:
    """Return an event about a volume, with a new id."""
    return Draft(
        id=uuid7(),
        data=data,
        entity=volume_entity(volume),
        incident=cause.incident if cause else None,
        cause=cause.event if cause else None,
    )


def created(record: VolumeRecord, node: str, cause: Cause | None) -> list[Draft]:
    """Return the events that the first record of a volume owes."""
    data = VolumeCreated(
        volume=record.volume, node=node, epoch=0, size=record.size, members=list(record.members)
    )
    return [drafted(record.volume, data, cause)]


def set_changed(
    record: VolumeRecord, node: str, change: str, member: str, cause: Cause | None
) -> list[Draft]:
    """Return the events that a record owes after `node` has changed it for `member`."""
    volume, epoch = record.volume, record.epoch
    told: list[EventData] = [
        VolumeSetChanged(
            volume=volume,
            node=node,
            epoch=epoch,
            change=change,  # type: ignore[arg-type]
            member=member,
            in_sync=record.in_sync,
            following=record.following,
            size=record.size,
        )
    ]
    if change == "promoted" and record.loss:
        told.append(VolumeLossAccepted(volume=volume, node=node, epoch=epoch, loss=record.loss))
    return [drafted(volume, data, cause) for data in told]


class Reports:
    """Of all volumes of the node. `emit` records an event; `changed` is called on a new signal."""

    def __init__(self, node: str, emit: Callable[[Draft], object], changed: Callable[[], None]):
        self._emit, self._changed = emit, changed
        self.signals = Signals(node)
        self.listeners: dict[str, Callable[[DataPathEvent], None]] = {}
        """By volume: is told of each event of its data path."""

    @property
    def failing(self) -> tuple[SignalSummary, ...]:
        """All that is not ok now."""
        return self.signals.failing

    def lacks_writes(self, volume: str, epoch: int, member: str) -> Cause | None:
        """Return the member's signal as the cause of a change, and raise it if there is none."""
        return self.member(volume, epoch, member, "it does not have all writes")

    def observe(self, seen: Observation, problem: str) -> Cause | None:
        """One look; where its signal stands, if it is or just became not ok, or ok again."""
        before = self.signals.of(seen.volume, seen.probe)
        signals, draft = self.signals.observe(seen, problem, clock.monotonic(), uuid7)
        if draft is not None:
            _log.warning("volume %s (%s): %s", seen.volume, seen.probe, problem or "ok again")
            self.signals = signals
            self.tell(draft)
            self._changed()
            return Cause(draft.incident or draft.id, draft.id)
        return Cause(before.incident, before.event) if before else None

    def member(self, volume: str, epoch: int, member: str, problem: str) -> Cause | None:
        """A look at another member, as its primary."""
        return self.observe(
            Observation(
                volume=volume,
                epoch=epoch,
                probe=ProbeName.REPLICA.of(member),
                state=Health.DEGRADED,
                about=member,
                well="it has everything again",
            ),
            problem,
        )

    def reword(self, volume: str, probe: str, reason: str) -> None:
        """Give a probe's signal, if there is one, the reason that pulses carry from now on."""
        self.signals = self.signals.reword(volume, probe, reason)

    def only_members(self, volume: str, epoch: int, members: Collection[str]) -> None:
        """What is known of others ends: they were removed."""
        for known in self.signals.failing:
            gone = known.entity == volume_entity(volume) and known.node not in members
            about = (ProbeName.REPLICA.of(known.node), ProbeName.DISTANT_LAG.of(known.node))
            if gone and known.probe in about:
                seen = Observation(
                    volume=volume,
                    epoch=epoch,
                    probe=known.probe,
                    state=Health.DEGRADED,
                    about=known.node,
                    well="it is no longer a member",
                )
                self.observe(seen, "")

    def slow_copies(self, volume: str, epoch: int, problems: Mapping[str, str]) -> None:
        """The copies that are slow now, as their primary. The signals of all others end."""
        known = [
            one.node
            for one in self.signals.failing
            if (one.entity, one.probe) == (volume_entity(volume), ProbeName.SLOW_COPY.of(one.node))
        ]
        for member in sorted({*known, *problems}):
            seen = Observation(
                volume=volume,
                epoch=epoch,
                probe=ProbeName.SLOW_COPY.of(member),
                state=Health.DEGRADED,
                about=member,
                well=f"the copy on {member} is no longer seen to be slow",
            )
            self.observe(seen, problems.get(member, ""))

    def own(self, volume: str, epoch: int, problem: str) -> Cause | None:
        """A look at the copy here."""
        return self.observe(Observation(volume=volume, epoch=epoch), problem)

    def asked(self, volume: str, operator: str, request: str) -> Cause:
        """An operator's request: what follows has it as its cause."""
        data = OperatorRequest(operator=operator, request=request, arguments={"volume": volume})
        event = self.publish(volume, data, None)
        return Cause(event, event)

    def request_received(self, request: VolumeRequest) -> Cause:
        """Publish an operator's request for a volume, as `asked` does."""
        event = self.publish(request.volume, request_event(request), None)
        return Cause(event, event)

    def publish(self, volume: str, data: EventData, cause: Cause | None) -> str:
        """Record an event; its id."""
        draft = drafted(volume, data, cause)
        self.tell(draft)
        return draft.id

    def forget(self, volume: str) -> None:
        """Nobody here looks at it any more."""
        self.signals = self.signals.forget(volume)

    def forget_members(self, volume: str) -> None:
        """This node is not its primary: others look after its members."""
        own = (ProbeName.VOLUME, ProbeName.COPY, ProbeName.KEPT_DATA)
        self.signals = self.signals.forget(volume, keep=own)

    def tell(self, draft: Draft) -> None:
        """Record an event that has its id already."""
        try:
            self._emit(draft)
        except HoldfastError as error:
            # The volume must go on when the spool is full; the pulse still carries the signals.
            _log.critical("an event of %s cannot be recorded: %s", draft.entity, error)
