"""Direct connections beside the bus, which carry what keeps a node alive: pulses and votes.

A path is a direct connection to the nats-server of one place, over one network. With several
networks, pulses and votes take every path that is up, so no loss of a single network delays them.
The first to arrive counts.

The bus can also fail between two servers that both answer. So a place without such a path has a
spare one, which is open only while its voter does not answer over the bus.
"""

import asyncio
import logging
from collections.abc import Callable, Container, Coroutine, Sequence
from types import UnionType
from typing import Any

import msgspec
import nats.errors

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError, MessageTooLarge
from holdfast.config import ClusterFile
from holdfast.errors import HoldfastError
from holdfast.wire import MonitorPulse, Pulse, RecoveryPulse

CLOSE_WITHIN = 0.2
DIAL_AGAIN = 1.0
"""Seconds before a connection that was closed for good, not merely lost, is opened anew."""
SPARE_FOR = 5.0
"""Seconds for which a spare path stays open at least after the last unanswered request."""
_SPEAKERS = ("monitor", "hands")
_log = logging.getLogger("holdfast.paths")

Dial = Callable[[str, str], Bus]
"""Place and network to a connection from our address in that network, not yet connected."""


class Path:
    """One direct connection, kept up."""

    def __init__(self, place: str, network: str, dial: Dial, *, spare: bool = False) -> None:
        self.place, self.network, self.spare = place, network, spare
        self.needed = asyncio.Event()
        self._dial = dial
        self._bus: Bus | None = None

    @property
    def bus(self) -> Bus | None:
        """The connection if it is up. It is lost after two unanswered pings, a second apart."""
        return self._bus if self._bus is not None and self._bus.connected else None

    async def keep(self, reject: Callable[[str, str, str], None]) -> None:
        """Be connected, again and again, until cancelled. A path that fails ends no service."""
        while True:
            failed = asyncio.Event()

            def fail(error: BaseException, failed: asyncio.Event = failed) -> None:
                _log.warning("path %s to %s: %r", self.network, self.place, error)
                failed.set()

            try:
                bus = self._bus = self._dial(self.place, self.network)
                bus.on_fault, bus.reject, bus.quiet = fail, reject, self.spare
                try:
                    await bus.connect()
                    await failed.wait()
                finally:
                    self._bus = None
                    await bus.close(CLOSE_WITHIN)
            except (OSError, nats.errors.Error, HoldfastError) as error:
                fail(error)
            await asyncio.sleep(DIAL_AGAIN)

    async def keep_while_needed(self, reject: Callable[[str, str, str], None]) -> None:
        """Be connected for as long as `needed` is set again and again, until cancelled."""
        while True:
            await self.needed.wait()
            async with asyncio.TaskGroup() as tasks:
                keeping = tasks.create_task(self.keep(reject))
                while self.needed.is_set():
                    self.needed.clear()
                    await asyncio.sleep(SPARE_FOR)
                keeping.cancel()


class Paths:
    """The bus and every path of one service. Nothing is connected before `start`."""

    def __init__(self, bus: Bus, cluster: ClusterFile, place: str, dial: Dial) -> None:
        self._bus, self._place, self._nodes = bus, place, cluster.nodes
        networks = cluster.network_names()
        self._paths = [
            Path(other, network, dial)
            for other in cluster.places()
            for network in networks
            if other != place and len(networks) > 1
        ]
        self._spares = {
            other: Path(other, networks[0], dial, spare=True)
            for other in cluster.places()
            if other == place or len(networks) == 1
        }
        self._unanswered: set[str] = set()
        """The voters that did not answer the last request over the bus."""
        self._asking: set[asyncio.Task[Any]] = set()

    def start(self, spawn: Callable[[Coroutine[Any, Any, None], str], object]) -> None:
        """Keep the paths up, and open the spare ones when needed, in tasks of the caller's."""
        for path in self._paths:
            spawn(path.keep(self._reject), f"path {path.network} to {path.place}")
        for path in self._spares.values():
            spawn(path.keep_while_needed(self._reject), f"spare path to {path.place}")

    def up(self) -> dict[tuple[str, str], bool]:
        """Whether each path is up, by place and network; empty if there is only one network."""
        return {(path.place, path.network): path.bus is not None for path in self._paths}

    async def beat(self, pulse: MonitorPulse | RecoveryPulse, *, within: float) -> None:
        """Send our node's pulse over all that is up, for at most `within` seconds.

        Whom it does not reach is told all of it by the next one.
        """
        try:
            payload = self._bus.encode(subjects.pulse(self._place), pulse, small=True)
        except MessageTooLarge:
            return  # the bus has reported it
        sends = [self._send(self._bus, subjects.pulse(self._place), payload, within)]
        for path, bus in self._open():
            if path.place in self._unanswered:
                # The deciders of other places may have moved to that server, and must hear it too.
                sends.append(self._send(bus, subjects.pulse(self._place), payload, within))
            elif not path.spare:
                subject = subjects.path_pulse(self._place, path.place, path.network)
                sends.append(self._send(bus, subject, payload, within))
        await (asyncio.gather(*sends) if sends[1:] else sends[0])

    async def subscribe_pulses(
        self, handler: Callable[[MonitorPulse | RecoveryPulse], None]
    ) -> None:
        """Call `handler` for every pulse. With several networks, repeated ones are left out."""
        if not self._paths:
            await self._bus.subscribe(subjects.PULSES, Pulse, handler)
            return
        newest = Newest(self._nodes)

        def receive(pulse: MonitorPulse | RecoveryPulse) -> None:
            if newest.take(pulse):
                handler(pulse)

        await self._bus.subscribe(subjects.PULSES, Pulse, receive)
        await self._bus.subscribe(subjects.path_pulse("*", self._place, "*"), Pulse, receive)

    async def ask(
        self,
        voter: str,
        request: msgspec.Struct,
        reply: type[msgspec.Struct] | UnionType,
        *,
        timeout: float,
        late_after: float | None = None,
    ) -> Any:
        """Return the voter's first answer over any path, or raise the bus's BusError.

        The voter may hear the request several times, which is the same vote each time. One that
        the bus does not reach within `late_after` seconds is next asked at every server, because
        it may have left its own. Its answer is still awaited, for `timeout` seconds in all.
        """
        subject, late = subjects.lease(voter), False

        def unanswered() -> None:
            nonlocal late
            if not late:
                late = True
                self._unanswered.add(voter)
                self._bus.doubted.set()
                if voter in self._spares:
                    self._spares[voter].needed.set()

        async def over_the_bus() -> Any:
            timer = asyncio.get_running_loop().call_later(late_after or timeout, unanswered)
            try:
                answer = await self._bus.request(subject, request, reply, timeout=timeout)
            except BusError:
                unanswered()
                raise
            finally:
                timer.cancel()
            if not late:
                self._unanswered.discard(voter)
            return answer

        questions = [
            bus.request(subject, request, reply, timeout=timeout)
            for path, bus in self._open()
            if voter in self._unanswered or (path.place == voter and not path.spare)
        ]
        return await (self._first([over_the_bus(), *questions]) if questions else over_the_bus())

    def _open(self) -> list[tuple[Path, Bus]]:
        paths = (*self._paths, *self._spares.values())
        return [(path, path.bus) for path in paths if path.bus is not None]

    async def _first(self, questions: Sequence[Coroutine[Any, Any, Any]]) -> Any:
        """The first success. The others end by their own deadlines; none is left out of sight."""
        tasks = [asyncio.create_task(question) for question in questions]
        for task in tasks:
            self._asking.add(task)
            task.add_done_callback(self._answered)
        waiting = set(tasks)
        while waiting:
            done, waiting = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                if task.exception() is None:
                    return task.result()
        return tasks[0].result()

    def _answered(self, task: asyncio.Task[Any]) -> None:
        self._asking.discard(task)
        error = None if task.cancelled() else task.exception()
        if error is not None and not isinstance(error, BusError):
            self._bus.on_fault(error)

    async def _send(self, bus: Bus, subject: str, payload: bytes, within: float) -> None:
        try:
            async with asyncio.timeout(within):
                await bus.send(subject, payload)
        except (BusError, TimeoutError) as error:
            _log.debug("no pulse on %s: %r", subject, error)

    def _reject(self, subject: str, kind: str, reason: str) -> None:
        self._bus.reject(subject, kind, reason)


class Newest:
    """Tells news from repetition among the pulses that come over several paths. Pure.

    A slow path delivers a pulse after its successor came over another; what it says is over. A
    boot that is not the last one heard, or a node that is none, is for the receiver to judge.
    """

    def __init__(self, nodes: Container[str]) -> None:
        self._nodes = nodes
        self._seen: dict[tuple[str, str], tuple[str, float]] = {}

    def take(self, pulse: MonitorPulse | RecoveryPulse) -> bool:
        """Whether this pulse says something new."""
        speaker = pulse.service if isinstance(pulse, MonitorPulse) else "hands"
        if pulse.node not in self._nodes or speaker not in _SPEAKERS:
            return True
        boot, now = self._seen.get((pulse.node, speaker), ("", 0.0))
        if boot == pulse.boot and pulse.now <= now:
            return False
        self._seen[pulse.node, speaker] = (pulse.boot, pulse.now)
        return True
