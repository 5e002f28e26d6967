"""What a voter checks about its own place, because nothing needs it until another place is lost.

A problem that lasts is a signal, and the voter's notice, which fails `status`.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Collection, Iterable
from functools import partial
from pathlib import Path

from holdfast import clock
from holdfast.bus.bus import BusError
from holdfast.bus.losses import describe_loss
from holdfast.codes import SentCode, code_of
from holdfast.config.web import own_certificate
from holdfast.events.fields import Health, Layer, service_entity
from holdfast.events.health import HealthSignal
from holdfast.failover_decider.core.state import State
from holdfast.failover_decider.shell import port_trials
from holdfast.failover_decider.shell.bus_store import BusStore
from holdfast.failover_decider.shell.voter import Voter
from holdfast.failover_decider.shell.voter_fitness import ClockCheck, OperatorsCheck, SyncCheck
from holdfast.fence_agents import program, secret_file
from holdfast.fence_agents.metadata import FenceError
from holdfast.healthcheck import is_alive
from holdfast.local import ticks
from holdfast.local.reboot import RebootCheck
from holdfast.outbox.spool import SpoolError
from holdfast.own_files import OwnFiles, missing_for_page
from holdfast.probes import ProbeName
from holdfast.service import Runtime
from holdfast.wire import Terms

EVERY, WHILE_WRONG = 10.0, 1.0
PORTS_EVERY, PORTS_WHILE_WRONG = 20.0, 8.0
"""A firewall may log each knock, and ban a machine that knocks too often."""
LASTS = 15.0
"""Seconds that a server has for a restart, and the other voters for their own checks."""
OPERATORS_LASTS = 25.0
"""Seconds in which a command brings a new list of operators to all places."""
SYNC_EVERY, SYNC_WHILE_WRONG, SYNC_LASTS = 120.0, 15.0, 300.0
"""A reading costs synced writes, and a disk that is only busy has quick moments."""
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
        self._reboot = RebootCheck(runtime.home.state)
        self._problems: dict[ProbeName, str] = {}

    def start(self) -> None:
        """Begin all checks."""
        rt = self._rt
        checks = {
            ProbeName.BUS_STORE: BusStore(rt).problem,
            ProbeName.ROUTES: self._routes,
            ProbeName.CLOCK: ClockCheck(rt.place, self._voter).problem,
            ProbeName.FENCE_AGENTS: lambda: asyncio.to_thread(self._fence_agents),
        }
        if rt.place not in rt.cluster.nodes:  # a host has a monitor for that
            checks[ProbeName.FILES] = lambda: asyncio.to_thread(self._own_files)
            checks[ProbeName.REBOOT] = lambda: asyncio.to_thread(self._at_reboot)
            lost = partial(asyncio.to_thread, describe_loss, rt.home.state, rt.place)
            rt.spawn(self._run(ProbeName.MESSAGES, lost, EVERY, WHILE_WRONG, 0.0), "messages")
        for probe, check in checks.items():
            rt.spawn(self._run(probe, check, EVERY, WHILE_WRONG), probe)
        ports = self._run(ProbeName.PORTS, self._ports, PORTS_EVERY, PORTS_WHILE_WRONG)
        rt.spawn(ports, ProbeName.PORTS)
        operators = OperatorsCheck(rt.place, rt.secrets, self._voter).problem
        listed = self._run(ProbeName.OPERATORS, operators, EVERY, WHILE_WRONG, OPERATORS_LASTS)
        rt.spawn(listed, ProbeName.OPERATORS)
        sync = SyncCheck(rt.place, rt.home.state).problem
        synced = self._run(ProbeName.SYNC, sync, SYNC_EVERY, SYNC_WHILE_WRONG, SYNC_LASTS)
        rt.spawn(synced, ProbeName.SYNC)

    def notice(self) -> str:
        """All problems, in sentences."""
        return ". ".join(filter(None, [*self._problems.values(), *self._fence_devices()]))

    def failing(self) -> list[str]:
        """The probes that have found the problems of the notice."""
        found = [probe.value for probe, problem in self._problems.items() if problem]
        return [*found, ProbeName.FENCE.value] if self._fence_devices() else found

    def code(self) -> SentCode:
        """Return the code of the notice. Only a problem of the bus's store has one."""
        return code_of(self._problems.get(ProbeName.BUS_STORE, ""))

    def _fence_devices(self) -> list[str]:
        """The problems of the fence devices. Those that the leader finds are in its status."""
        state = self._state()
        devices = (one.problem for node, one in state.device_checks.items() if node != state.place)
        return [] if state.leading else [f"{one}; check that device" for one in devices if one]

    async def _run(
        self,
        probe: ProbeName,
        check: Callable[[], Awaitable[str]],
        every: float,
        again: float,
        lasts: float = LASTS,
    ) -> None:
        """Repeat a check, and tell a problem that `lasts`. Without the bus, its result stands."""
        since = reported = 0.0
        while True:
            with contextlib.suppress(BusError, SpoolError):
                votes = self._rt.place in self._rt.cluster.cluster.voters
                found, now = await check() if votes else "", clock.monotonic()
                since = (since or now) if found else 0.0
                before = self._problems.get(probe, "")
                problem = self._problems[probe] = found if now - since >= lasts else ""
                if problem != before or (problem and now - reported >= REPEATED_EVERY):
                    reported = now
                    self._signal(probe, problem, before)
            await asyncio.sleep(ticks.until(again if since else every))

    async def _ports(self) -> str:
        unknown = await port_trials.unknown_name(self._rt, self._voter.reaches)
        return unknown or await port_trials.problem(self._rt, leading=self._state().leading)

    async def _routes(self) -> str:
        place, replies = self._rt.place, await self._voter.ask_others(padded=True)
        self._voter.reaches = [one.voter for one in replies]
        unreached = {*self._rt.cluster.cluster.voters} - {place, *self._voter.reaches}
        if names := ", ".join(self._rt.bus.unlinked):
            return (
                f"the nats-server of {place} exchanges no messages with that of {names}, so the "
                "cluster can survive fewer further losses: check the firewall between them, and "
                "the logs of these servers"
            )
        if not (names := ", ".join(cut_off(unreached, replies))):
            return ""
        return (
            f"{place} does not reach {names} over the bus, though others do, so the cluster can "
            "survive fewer further losses: check the firewall and the MTU between them"
        )

    def _own_files(self) -> str:
        cluster, place = self._rt.cluster, self._rt.place
        page = own_certificate(cluster.web, cluster.full_voters(), place)
        return self._files.problem() or missing_for_page(place, page)

    def _at_reboot(self) -> str:
        notifies = is_alive(self._rt.home.state, "notifier")
        return self._reboot.problem(host=False, notifies=notifies)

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
            reason=problem or "it is in order again",
        )
        self._rt.emit(signal, entity=service_entity(place, self._rt.service))
