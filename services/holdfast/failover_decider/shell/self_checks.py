"""What a voter checks about its own place, because nothing needs it until another place is lost.

A problem that lasts is a signal, and the voter's notice, which fails `status`.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Collection, Iterable
from pathlib import Path

from holdfast import clock
from holdfast.bus.bus import BusError
from holdfast.events.fields import Health, Layer, service_entity
from holdfast.events.health import HealthSignal
from holdfast.failover_decider.core.state import State
from holdfast.failover_decider.shell import port_trials
from holdfast.failover_decider.shell.bus_store import BusStore
from holdfast.failover_decider.shell.voter import Voter
from holdfast.fence_agents import program, secret_file
from holdfast.fence_agents.metadata import FenceError
from holdfast.local import ticks
from holdfast.outbox.spool import SpoolError
from holdfast.own_files import OwnFiles
from holdfast.probes import ProbeName
from holdfast.service import Runtime
from holdfast.wire import Terms

EVERY, WHILE_WRONG = 10.0, 1.0
PORTS_EVERY, PORTS_WHILE_WRONG = 20.0, 8.0
"""A firewall may log each knock, and ban a machine that knocks too often."""
LASTS = 15.0
"""Seconds that a server has for a restart, and the other voters for their own checks."""
REPEATED_EVERY = 90.0
"""After an election the notifier ends each finding of a decider that is not repeated."""


def cut_off(unreached: Collection[str], replies: Iterable[Terms]) -> list[str]:
    """The voters that only others reach. One that nobody reaches is lost, and reported so. Pure."""
    return sorted({name for one in replies for name in one.reaches or () if name in unreached})


class SelfChecks:
    """Of one decider."""

    def __init__(self, runtime: Runtime, voter: Voter, state: Callable[[], State]) -> None:
        self._rt, self._voter, self._state = runtime, voter, state
        self._files = OwnFiles(runtime.home.state, runtime.secrets)
        self._problems: dict[ProbeName, str] = {}

    def start(self) -> None:
        """Begin all checks."""
        rt = self._rt
        checks = {
            ProbeName.BUS_STORE: BusStore(rt).problem,
            ProbeName.ROUTES: self._routes,
            ProbeName.FENCE_AGENTS: lambda: asyncio.to_thread(self._fence_agents),
        }
        if rt.place not in rt.cluster.nodes:  # a host has a monitor for that
            checks[ProbeName.FILES] = lambda: asyncio.to_thread(self._files.problem)
        for probe, check in checks.items():
            rt.spawn(self._run(probe, check, EVERY, WHILE_WRONG), probe)
        ports = self._run(ProbeName.PORTS, self._ports, PORTS_EVERY, PORTS_WHILE_WRONG)
        rt.spawn(ports, ProbeName.PORTS)

    def notice(self) -> str:
        """All problems. The leader's own fence devices are in its status already."""
        state = self._state()
        devices = (one.problem for node, one in state.device_checks.items() if node != state.place)
        fences = [] if state.leading else [f"{one}; check that device" for one in devices if one]
        return ". ".join(filter(None, [*self._problems.values(), *fences]))

    async def _run(
        self, probe: ProbeName, check: Callable[[], Awaitable[str]], every: float, again: float
    ) -> None:
        """While the bus does not answer, the last result stands."""
        since = reported = 0.0
        while True:
            with contextlib.suppress(BusError, SpoolError):
                votes = self._rt.place in self._rt.cluster.cluster.voters
                found, now = await check() if votes else "", clock.monotonic()
                since = (since or now) if found else 0.0
                before = self._problems.get(probe, "")
                problem = self._problems[probe] = found if now - since >= LASTS else ""
                if problem != before or (problem and now - reported >= REPEATED_EVERY):
                    reported = now
                    self._signal(probe, problem, before)
            await asyncio.sleep(ticks.until(again if since else every))

    async def _ports(self) -> str:
        return await port_trials.problem(self._rt, leading=self._state().leading)

    async def _routes(self) -> str:
        place, replies = self._rt.place, await self._voter.ask_others(padded=True)
        self._voter.reaches = [one.voter for one in replies]
        unreached = {*self._rt.cluster.cluster.voters} - {place, *self._voter.reaches}
        if not (names := ", ".join(cut_off(unreached, replies))):
            return ""
        return (
            f"{place} does not reach {names} over the bus, though others do, so the cluster can "
            "survive fewer further losses: check the firewall and the MTU between them"
        )

    def _fence_agents(self) -> str:
        place = self._rt.place
        for name, node in self._rt.cluster.nodes.items():
            for device in node.fence if name != place else ():
                try:
                    program.find(device.agent)
                    if device.secret_file is not None:
                        secret_file.read(Path(device.secret_file))
                except FenceError as error:
                    why = f"{error.place}: {error.problem}; {error.cure}"
                    return f"{place} could not fence {name}: {why}"
        return ""

    def _signal(self, probe: ProbeName, problem: str, before: str) -> None:
        place = self._rt.place
        signal = HealthSignal(
            layer=Layer(probe.layers[0]),
            node=place,
            observer=place,
            probe=probe,
            state=Health.FAILED if problem else Health.OK,
            previous=Health.FAILED if before else Health.OK,
            reason=problem[:1000] or "it is in order again",
        )
        self._rt.emit(signal, entity=service_entity(place, self._rt.service))
