"""The probes of the other places: a node that is silent, and a lost path to a place.

Any pulse of a node counts, from its recovery service or its monitor. Silence is not counted while
this monitor is off the bus or frozen. A path is lost only while another one is up: with none up,
the place is silent.
"""

import asyncio
from collections.abc import Callable, Iterable, Mapping

from holdfast import clock
from holdfast.events.fields import Health, Layer, node_entity
from holdfast.local import ticks
from holdfast.monitor.core.observation import Observation, Subject
from holdfast.monitor.shell.probes.base import Report
from holdfast.probes import ProbeName
from holdfast.timing import Timing

BACK_AFTER = 10.0
"""Seconds a path must be up before it counts as back: one that flaps is one signal, not many."""
Up = Mapping[tuple[str, str], bool]
"""Whether each path is up, by place and network."""


class PeersProbe:
    """Told of every pulse by `heard`; looks at the time itself."""

    def __init__(
        self, node: str, peers: Iterable[str], timing: Timing, connected: Callable[[], bool]
    ) -> None:
        self.subject = _subject(node, ProbeName.PEERS)
        self._silence = Silence(peers, timing)
        self._every = timing.pulse_every
        self._connected = connected

    def heard(self, node: str) -> bool:
        """A pulse of `node` came. False if it is no node of this cluster's, or this one."""
        return self._silence.heard(node, clock.monotonic())

    async def run(self, report: Report) -> None:
        """Look every pulse interval."""
        report(self.subject.seen(Health.OK, "listening for pulses"))
        while True:
            for observation in self._silence.poll(clock.monotonic(), self._connected()):
                report(observation)
            await asyncio.sleep(ticks.until(self._every))


class Silence:
    """Who has been silent for how long. Pure: times are arguments."""

    def __init__(self, peers: Iterable[str], timing: Timing) -> None:
        self._peers = frozenset(peers)
        self._timing = timing
        self._heard: dict[str, float] = {}
        self._deaf_until = 0.0
        self._polled: float | None = None

    def heard(self, node: str, now: float) -> bool:
        """Note a pulse. False if the node is not a peer."""
        if node not in self._peers:
            return False
        self._heard[node] = now
        return True

    def poll(self, now: float, connected: bool) -> list[Observation]:
        """What can be said of the peers that were heard at least once."""
        stalled = self._polled is not None and now - self._polled > self._timing.suspect_after / 2
        self._polled = now
        if not connected or stalled:
            self._deaf_until = now
        if not connected:
            return []
        peers = [self._peer(node, heard, now) for node, heard in sorted(self._heard.items())]
        return [peer for peer in peers if peer is not None]

    def _peer(self, node: str, heard: float, now: float) -> Observation | None:
        """None if it was not heard since we can hear again, and that is not long ago."""
        silent = now - max(heard, self._deaf_until)
        measurements = {"silent_seconds": now - heard}
        subject = _subject(node, ProbeName.PULSE)
        if silent > self._timing.suspect_after:
            reason = f"no pulse for {now - heard:.1f} s"
            return subject.seen(Health.FAILED, reason, measurements)
        if heard < self._deaf_until:
            return None
        return subject.seen(Health.OK, "pulses arrive", measurements)


def _subject(node: str, probe: str) -> Subject:
    return Subject(entity=node_entity(node), node=node, layer=Layer.NETWORK, probe=probe)


class PathsProbe:
    """Looks at the paths of this monitor, which are those of every service here."""

    def __init__(self, node: str, up: Callable[[], Up], timing: Timing) -> None:
        self.subject = _subject(node, ProbeName.PATHS)
        self._up = up
        self._every = timing.pulse_every
        self._lost = LostPaths(timing.suspect_after)

    async def run(self, report: Report) -> None:
        """Look every pulse interval."""
        report(self.subject.seen(Health.OK, "watching the paths to other places"))
        while True:
            for observation in self._lost.poll(self._up(), clock.monotonic()):
                report(observation)
            await asyncio.sleep(ticks.until(self._every))


class LostPaths:
    """Which paths are lost. Pure: times are arguments."""

    def __init__(self, lost_after: float) -> None:
        """`lost_after`: seconds without the path, and with another one, before it counts."""
        self._lost_after = lost_after
        self._unreached: dict[str, float] = {}
        """When each place was last out of reach over every path."""

    def poll(self, up: Up, now: float) -> list[Observation]:
        """One observation for each path of which something can be said."""
        reached = {place for (place, _), is_up in up.items() if is_up}
        for place in {place for place, _ in up} - reached:
            self._unreached[place] = now
        return [
            self._path(place, network, is_up)
            for (place, network), is_up in sorted(up.items())
            if is_up or now - self._unreached.get(place, now - self._lost_after) >= self._lost_after
        ]

    def _path(self, place: str, network: str, is_up: bool) -> Observation:
        subject = _subject(place, ProbeName.PATH.of(network))
        if is_up:
            return subject.seen(Health.OK, f"path {network} to {place} is up", hold=BACK_AFTER)
        reason = f"path {network} to {place} is lost, another one is up"
        return subject.seen(Health.DEGRADED, reason, hold=self._lost_after)
