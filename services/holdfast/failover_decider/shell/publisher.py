"""Publishes the leader's status: an event for each change, the last values, and the gauges.

Nothing waits for the publisher. Changes are queued, because a new leader must first read what was
published last, which is slow just after a host was lost. The gauges are read from another thread;
that is safe because the state is immutable.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Iterable
from functools import partial

from holdfast import clock, ids
from holdfast.bus import readers
from holdfast.bus.bus import BusError
from holdfast.bus.errors import Conflict
from holdfast.clock import monotonic
from holdfast.events import (
    Draft,
    EventData,
    MalformedEvent,
    decode_data,
    decode_envelope,
    encode_envelope,
)
from holdfast.failover_decider.core.state import State
from holdfast.failover_decider.shell.buckets import joined_voters
from holdfast.failover_decider.status import removals
from holdfast.failover_decider.status.events import Publication, publications
from holdfast.failover_decider.status.rehearsals import standings
from holdfast.failover_decider.status.summary import (
    ChangeTracker,
    GroupSummary,
    NodeSummary,
    Summary,
    summaries,
)
from holdfast.outbox.spool import SpoolError
from holdfast.service import Runtime
from holdfast.telemetry.metrics import GROUP, NODE
from holdfast.wire.rehearsals import Standing
lazy from holdfast.telemetry.otlp import Telemetry

MAX_WAITING = 4096
AGAIN_AFTER = 1.0
READ_WITHIN = 20.0
"""Seconds for which a new leader tries to learn what was told last: streams may lack a leader."""
REFRESH_EVERY = 60.0
UNKEPT = (
    "the last values of groups and nodes cannot be kept for readers: %s. Cure, if it lasts: "
    "regenerate the configuration of every nats-server with `holdfast bus-config`, and reload it"
)
_log = logging.getLogger("holdfast.decider")


class StatusPublisher:
    """Of one decider. Only a leader tells anything."""

    def __init__(self, rt: Runtime, state: Callable[[], State]) -> None:
        self._rt, self._state = rt, state
        self._changes = ChangeTracker()
        self._waiting: deque[tuple[Summary, str]] = deque(maxlen=MAX_WAITING)
        self._work = asyncio.Event()
        self._last: dict[str, EventData | None] = {}
        """What was told last, by the name of the value."""
        self._values: dict[str, bytes] = {}
        self._revisions: dict[str, int] = {}
        self._unwritten: set[str] = set()
        self._leaving: set[str] = set()
        """The unwritten values of what was removed."""
        self._cleared_for: object = None
        """The cluster file by which the values of removed things were last looked for."""
        self._complained = self._broken = False
        self._ensured = self._clear_due = False

    def collect(self, now: float) -> None:
        """Notice what has changed. Called after each step of the core; takes microseconds."""
        state = self._state()
        if not state.leading:
            if self._changes:
                self._forget()
            return
        if not state.records_loaded or self._broken:
            return
        try:
            self._enqueue(state, now)
        except Exception:
            # Whoever decides goes on deciding, whatever is wrong with the telling.
            _log.exception(
                "defect: this decider no longer publishes the states of groups and nodes"
            )
            self._broken = True

    def _enqueue(self, state: State, now: float) -> None:
        for one in self._changes.changes(state, now):
            self._waiting.append((one, clock.wall_time()))
            self._work.set()
        if state.cluster is not self._cleared_for and removals.knows_configuration(state, now):
            self._cleared_for, self._clear_due = state.cluster, True
            self._work.set()

    async def run(self) -> None:
        """Tell what was seen, until cancelled."""
        refresh_at = 0.0
        while True:
            self._work.clear()
            while self._waiting:
                await self._publish(*self._waiting.popleft())
            now = clock.monotonic()
            if now >= refresh_at:
                self._unwritten |= self._values.keys()
                refresh_at, self._clear_due = now + REFRESH_EVERY, True
            if self._clear_due:
                await self._clear()
            await self._write_all()
            pause = AGAIN_AFTER if self._unwritten or self._clear_due else refresh_at - now
            try:
                async with asyncio.timeout(pause):
                    await self._work.wait()
            except TimeoutError:
                continue

    def _forget(self) -> None:
        """Whoever leads next tells it."""
        self._changes = ChangeTracker()
        for memory in (self._last, self._values, self._revisions):
            memory.clear()
        self._waiting.clear()
        self._unwritten.clear()
        self._leaving.clear()
        self._cleared_for = None

    async def _clear(self) -> None:
        """Tell of what has left the configuration, under whichever leader, and end its values."""
        self._clear_due = False
        if not removals.knows_configuration(self._state(), monotonic()):
            self._cleared_for = None
            return
        try:
            await self._ensure()
            kept = await readers.kept_entities(self._rt.bus) | self._values.keys()
        except BusError as error:
            self._ensured, self._clear_due = False, True
            _log.info("the last values of removed things are not looked for yet: %s", error)
            return
        for name in removals.removed(self._state(), kept - self._leaving):
            if name not in self._values:
                await self._read(name)
            state = self._state()
            if not (state.leading and name in self._values and removals.removed(state, [name])):
                continue
            self._changes.forget(name)
            data = removals.last_event(name, self._last[name], clock.wall_time())
            entity = name.replace("incident/", "group/")
            if data is None or self._emit(Publication(data, None, name), entity):
                self._leaving.add(name)
                self._unwritten.add(name)

    async def _publish(self, one: Summary, when: str) -> None:
        incident = f"incident/{one.group}" if isinstance(one, GroupSummary) else ""
        for name in filter(None, (one.entity, incident)):
            if name not in self._last:
                await self._read(name)
        if not self._state().leading:
            return
        publication = publications(
            one, self._last.get(one.entity), self._last.get(incident), when, ids.uuid7()
        )
        for each in publication:
            self._emit(each, one.entity)

    def _emit(self, publication: Publication, entity: str) -> bool:
        """Spool an event, note it as a last value, and return whether that was possible."""
        draft = Draft(
            id=ids.uuid7(),
            data=publication.data,
            entity=entity,
            incident=publication.after.incident if publication.after else None,
            cause=publication.after.cause if publication.after else None,
        )
        try:
            envelope = self._rt.outbox.emit(draft)
        except SpoolError as error:
            _log.error("%s is not told: %s", entity, error)
            self._changes.forget(entity)  # so it is seen, and told, again
            return False
        if publication.keep:
            self._last[publication.keep] = publication.data
            self._values[publication.keep] = encode_envelope(envelope)
            self._unwritten.add(publication.keep)
            self._leaving.discard(publication.keep)
        return True

    async def _ensure(self) -> None:
        if not self._ensured:
            await readers.ensure(self._rt.bus, joined_voters(self._rt))
            self._ensured = True

    async def _read(self, name: str) -> None:
        """Learn what was told last, by whoever led then."""
        until = clock.monotonic() + (0.0 if self._complained else READ_WITHIN)
        self._last[name] = None
        while self._state().leading:
            try:
                await self._ensure()
                raw, self._revisions[name] = await readers.read_last_value(self._rt.bus, name)
            except BusError as error:
                self._ensured = False
                if clock.monotonic() >= until:
                    self._complain(error)
                    return
                await asyncio.sleep(AGAIN_AFTER)
                continue
            self._complained = False
            if raw is not None:
                self._values[name] = raw
                self._last[name] = _data(raw, name)
            return

    async def _write_all(self) -> None:
        """Keep what is not kept yet; what fails is tried again a second later."""
        for name in sorted(self._unwritten):
            value = self._values.get(name)
            if value is None or self._waiting or not self._state().leading:
                return
            try:
                if name not in self._revisions:
                    _, self._revisions[name] = await readers.read_last_value(self._rt.bus, name)
                written = await readers.write_last_value(
                    self._rt.bus,
                    name,
                    value,
                    self._revisions[name],
                    last=name in self._leaving,
                )
            except Conflict:
                self._revisions.pop(name, None)
            except BusError as error:
                self._revisions.pop(name, None)
                self._ensured = False
                self._complain(error)
                return
            else:
                self._revisions[name] = written
                self._complained = False
                self._unwritten.discard(name)
                if name in self._leaving:
                    self._leaving.remove(name)
                    for memory in (self._last, self._values, self._revisions):
                        del memory[name]

    def _complain(self, error: BusError) -> None:
        if not self._complained:
            _log.error(UNKEPT, error.problem)
        self._complained = True


def _data(raw: bytes, name: str) -> EventData | None:
    try:
        return decode_data(decode_envelope(raw, place=name))
    except MalformedEvent as error:
        _log.warning("the last value of %s is unreadable, and is published again: %s", name, error)
        return None


Values = Iterable[tuple[float, dict[str, str]]]
_OF_REHEARSALS: dict[str, tuple[str, Callable[[Standing], float | None]]] = {
    "passed": ("{rehearsal}", lambda one: {"passed": 1, "failed": 0}.get(one.outcome)),
    "answer": ("s", lambda one: one.answered_after if one.outcome == "passed" else None),
    "last_pass": ("s", lambda one: one.passed_at),
    "overdue": ("{rehearsal}", lambda one: int(bool(one.overdue)) if one.every else None),
}


def register_gauges(telemetry: Telemetry, state: Callable[[], State]) -> None:
    """Report them from now on."""

    def groups() -> Values:
        for one in _summaries(state()):
            if isinstance(one, GroupSummary):
                node = one.node if one.state == "active" else None
                yield int(node is not None), {GROUP: one.group} | ({NODE: node} if node else {})

    def nodes() -> Values:
        for one in _summaries(state()):
            if isinstance(one, NodeSummary):
                yield int(one.state == "alive"), {NODE: one.node}

    def witnesses() -> Values:
        now = state()
        for voter in now.cluster.cluster.all_voters() if now.leading else ():
            if voter in now.cluster.witnesses:
                yield int(voter not in now.silent_voters), {NODE: voter}

    def rehearsals(value: Callable[[Standing], float | None]) -> Values:
        now = state()
        for group, node, one in standings(now, monotonic()) if now.leading else ():
            if (found := value(one)) is not None:
                yield found, {GROUP: group, NODE: node}

    for name, (unit, value) in _OF_REHEARSALS.items():
        telemetry.gauges(f"holdfast.rehearsal.{name}", unit, partial(rehearsals, value))
    telemetry.gauges("holdfast.witness.up", "{witness}", witnesses)
    telemetry.gauges("holdfast.group.active", "{group}", groups)
    telemetry.gauges("holdfast.node.up", "{node}", nodes)
    telemetry.gauge("holdfast.leader", "{leader}", lambda: int(state().leading))


def _summaries(state: State) -> Iterable[GroupSummary | NodeSummary | object]:
    return summaries(state, monotonic()) if state.leading else ()
