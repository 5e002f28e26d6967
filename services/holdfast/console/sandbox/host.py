"""The supervisor of one place: runs its nats-server and services until the place is shut down."""

import asyncio
import json
import os
import signal
from collections.abc import Callable, Sequence
from pathlib import Path
from uuid import uuid4

import msgspec

from holdfast.clock import monotonic
from holdfast.config.model import ClusterFile
from holdfast.console.provision import credentials
from holdfast.console.provision.files import folder, unwritable, write
from holdfast.console.sandbox import bus_runtime, web_pages
from holdfast.console.sandbox.bus_health import report_heartbeats, restart_after_full_disk
from holdfast.console.sandbox.children import Child, Children, bound
from holdfast.console.sandbox.heartbeats import Heartbeats
from holdfast.console.sandbox.preflight import find_nats_server
from holdfast.console.sandbox.supervision import (
    BUS,
    GiveUp,
    Program,
    after_exit,
    describe_exit,
    programs,
)
from holdfast.errors import HoldfastError
from holdfast.local import proctable, shutdown
from holdfast.local.heartbeat import ADDRESS, POLL_INTERVAL
from holdfast.timing import PROFILES

BOOT_FILE = "host.json"
SERVICES_FILE = "services.json"
SHUTDOWN_FILE = "shutdown"
"""Holds the id of the boot that goes down: what `holdfast.local.shutdown` looks at."""
RECOVERY = "recovery"
SERVICES_STOP = 8.0
KILLED_WITHIN = 6.0
"""Seconds that the hands take at most for what does not stop by itself."""
BUS_STOP = 8.0
REST_STOP = 5.0
LOG_CHECK_EVERY = 30.0


class ServiceState(msgspec.Struct, frozen=True, kw_only=True):
    """One program of a place. `pid` 0: not running; `reason`: why not, or how it ended last."""

    name: str
    pid: int
    starts: int
    gave_up: bool = False
    reason: str = ""


def configure_bus(cluster: ClusterFile, place: str, state: Path, secrets: Path) -> Path:
    """Write the configuration of a place's nats-server; its main file. Raises HoldfastError."""
    where = folder(state / "nats")
    store = str((where / "jetstream").absolute())
    for name, content in credentials.bus_files(cluster, place, secrets, store).items():
        write(where / name, content)
    return where / "nats.conf"


class Host:
    """Supervises the programs of one place. Must lead a session of its own."""

    def __init__(
        self,
        cluster: ClusterFile,
        place: str,
        *,
        config: Path,
        state: Path,
        secrets: Path,
        report: Callable[[str], None],
        services: Sequence[str] = (),
    ) -> None:
        """`services`: those to run beside the nats-server, if not the ones of `holdfast up`."""
        self._cluster, self._place, self._services = cluster, place, services
        self._config, self._state, self._secrets = config, state, secrets
        self._report = report
        self._children = Children()
        self._beats = Heartbeats(PROFILES[cluster.cluster.profile].frozen_after)
        self._running: dict[str, Child] = {}
        self._states: dict[str, ServiceState] = {}
        self._stopping = asyncio.Event()
        self._boot = str(uuid4())
        self._web = web_pages.environment(state.parent)

    def stop(self) -> None:
        """Ask for an orderly end, as a machine that is shut down: its groups are stopped first."""
        try:
            write(self._state / SHUTDOWN_FILE, self._boot)
        except HoldfastError as error:  # then only the services end in order
            self._report(str(error))
        self._stopping.set()

    def reload_bus(self) -> None:
        """Have the nats-server load its configuration again."""
        if BUS in self._running:
            self._running[BUS].send(signal.SIGHUP)

    async def run(self) -> None:
        """Start everything, keep it running until `stop`, then stop services and bus in order.

        Raises HoldfastError when the place cannot be prepared; nothing was started then.
        """
        wanted = self._prepare()
        supervisors = [asyncio.create_task(self._supervise(program)) for program in wanted]
        place, store = self._cluster.places()[self._place], self._state / "nats"
        watchers = [
            asyncio.create_task(
                restart_after_full_disk(place, store, self._bus_pid, self._restart_bus)
            ),
            asyncio.create_task(
                report_heartbeats(place, lambda: self._beats.heard(self._bus_pid()))
            ),
            asyncio.create_task(self._kill_frozen()),
        ]
        self._report("ready")
        try:
            while not self._stopping.is_set():
                await self._pause(LOG_CHECK_EVERY)
                self._bound_logs(wanted)
        finally:
            for task in watchers:
                task.cancel()
            await self._end([RECOVERY], groups_stop_within(self._cluster, self._place))
            names = [program.name for program in wanted if program.name not in (BUS, RECOVERY)]
            await self._end(names, SERVICES_STOP)
            await self._end([BUS], BUS_STOP)
            if left := await self._children.end_all(REST_STOP):
                self._report(f"still runs, and must be ended by hand: {', '.join(left)}")
            await asyncio.wait([*supervisors, *watchers], timeout=SERVICES_STOP)
            self._beats.close()

    def _prepare(self) -> list[Program]:
        folder(self._state / "log")
        config = configure_bus(self._cluster, self._place, self._state, self._secrets)
        wanted = programs(
            self._cluster,
            self._place,
            nats_server=find_nats_server(),
            bus_config=config,
            web=self._web is not None,
            only=self._services,
        )
        self._write_boot()
        return wanted

    def _write_boot(self) -> None:
        """What the fence agent needs to kill this boot and no other."""
        boot = {
            "boot_id": self._boot,
            "session": os.getsid(0),
            "leader_start_ticks": proctable.start_ticks(os.getpid()),
        }
        write(self._state / BOOT_FILE, json.dumps(boot))

    async def _supervise(self, program: Program) -> None:
        failures = starts = 0
        while not self._stopping.is_set():
            starts += 1
            began = monotonic()
            try:
                child = self._spawn(program)
            except OSError as error:
                self._set(program, starts, reason=f"cannot be started: {error}")
                code = 1
            else:
                self._running[program.name] = child
                self._beats.expect(child.pid)
                self._set(program, starts, pid=child.pid)
                code = await child.ended
                self._beats.forget(child.pid)
                self._set(program, starts, reason=describe_exit(code))
            if self._stopping.is_set():
                return
            verdict = after_exit(program, code, ran=monotonic() - began, failures=failures)
            if isinstance(verdict, GiveUp):
                self._set(program, starts, reason=verdict.reason, gave_up=True)
                self._report(f"{program.name} is not restarted: {verdict.reason}")
                return
            self._report(f"{program.name} {self._states[program.name].reason}; starting it again")
            failures = verdict.failures
            await self._pause(verdict.after)

    def _spawn(self, program: Program) -> Child:
        environment, log = self._environment(), self._log(program.name)
        if program.name != BUS:
            return self._children.spawn(program.argv, environment, log)
        with bus_runtime.inherited() as variables:
            return self._children.spawn(program.argv, variables | environment, log)

    def _restart_bus(self, reason: str) -> None:
        self._report(f"{BUS} is restarted: {reason}")
        if BUS in self._running:
            self._running[BUS].send(signal.SIGTERM)

    def _bus_pid(self) -> int:
        return self._running[BUS].pid if BUS in self._running else 0

    async def _kill_frozen(self) -> None:
        """What stands still is killed; then it has ended like any other, and is started again."""
        while True:
            await asyncio.sleep(POLL_INTERVAL)
            for pid in self._beats.hanging(monotonic()):
                self._beats.forget(pid)
                for name, child in self._running.items():
                    if child.pid == pid:
                        self._report(f"{name} hangs: killing it")
                        child.send(signal.SIGKILL)

    async def _pause(self, seconds: float) -> None:
        try:
            async with asyncio.timeout(seconds):
                await self._stopping.wait()
        except TimeoutError:
            pass

    async def _end(self, names: list[str], timeout: float) -> None:
        children = [self._running[name] for name in names if name in self._running]
        for child in children:
            child.send(signal.SIGTERM)
        if children:
            _, left = await asyncio.wait([child.ended for child in children], timeout=timeout)
            for child in children:
                if child.ended in left:
                    child.send(signal.SIGKILL)

    def _set(
        self,
        program: Program,
        starts: int,
        *,
        pid: int = 0,
        reason: str = "",
        gave_up: bool = False,
    ) -> None:
        self._states[program.name] = ServiceState(
            name=program.name, pid=pid, starts=starts, reason=reason, gave_up=gave_up
        )
        try:
            write(self._state / SERVICES_FILE, msgspec.json.encode(list(self._states.values())))
        except HoldfastError as error:  # the file informs people; services go on without it
            self._report(str(error))

    def _bound_logs(self, wanted: list[Program]) -> None:
        for program in wanted:
            try:
                bound(self._log(program.name))
            except OSError as error:
                self._report(str(unwritable(self._log(program.name), error)))

    def _log(self, name: str) -> Path:
        return self._state / "log" / f"{name}.log"

    def _environment(self) -> dict[str, str]:
        return {
            **os.environ,
            **(self._web or {}),
            ADDRESS: self._beats.address,
            "HOLDFAST_BOOT_ID": self._boot,
            "HOLDFAST_CONFIG": str(self._config),
            "HOLDFAST_PLACE": self._place,
            "HOLDFAST_STATE": str(self._state),
            "HOLDFAST_SECRETS": str(self._secrets),
            shutdown.VARIABLE: str(self._state / SHUTDOWN_FILE),
        }


def groups_stop_within(cluster: ClusterFile, place: str) -> float:
    """Seconds that the hands of a place may need at its shutdown. Pure."""
    stops = [
        sum(resource.stop_timeout + KILLED_WITHIN for resource in group.resources.values())
        for group in cluster.groups.values()
        if place in group.nodes
    ]
    return SERVICES_STOP + max(stops, default=0.0)
