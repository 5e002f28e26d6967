"""Running a service: arguments, one instance, the bus, signals, orderly stop, exit codes."""

import asyncio
import contextlib
import functools
import gc
import logging
import os
import signal
import sys
from collections.abc import Awaitable, Callable, Coroutine
from importlib.metadata import version
from typing import Any, NoReturn

from msgspec import UNSET

from holdfast import ids
from holdfast.applied.cluster_file import InUse, in_use
from holdfast.applied.follower import ConfigFollower
from holdfast.applied.stored import Home
from holdfast.bus import own_server
from holdfast.bus.bus import Bus
from holdfast.bus.credentials import bus_of, path_of, server_places
from holdfast.bus.decoding import Rejects
from holdfast.bus.losses import Losses
from holdfast.bus.paths import Paths
from holdfast.codes import Code
from holdfast.config import ClusterFile
from holdfast.errors import HoldfastError
from holdfast.events import Draft, EventData
from holdfast.events.fields import service_entity
from holdfast.events.system import (
    MessageRejected,
    ServiceStarted,
    ServiceStopped,
    SpoolSetAside,
)
from holdfast.keys import outdated
from holdfast.keys.operators import OperatorsUnreadable
from holdfast.keys.pins import PinsUnreadable
from holdfast.local import program_logs, ticks
from holdfast.local.arguments import Settings, arguments, log_to_stderr
from holdfast.local.boot import boot_id
from holdfast.local.heartbeat import ADDRESS, Heartbeat
from holdfast.local.image import OUTLIVED
from holdfast.local.memory_lock import lock_used_pages
from holdfast.local.state_folder import ALIVE, StateFolder
from holdfast.local.stopping import end, unless_stopping, until_stopped
from holdfast.local.threads import Loop
from holdfast.outbox.outbox import Outbox
from holdfast.outbox.spool import SpoolError
from holdfast.rescue import runtime as standalone
from holdfast.telemetry.collectors import collectors
from holdfast.timing import PROFILES, Timing
lazy from holdfast.telemetry.otlp import Telemetry

STOP_DEADLINE = 8.0
FLUSH_DEADLINE = 2.0
ALIVE_EVERY = 1.0
_WITHOUT_ECHO = ("monitor", "recovery")
"""Services that subscribe to pulses, and would only be woken by their own."""

_log = logging.getLogger("holdfast.service")

Main = Callable[["Runtime"], Awaitable[None]]


class Runtime:
    """What every service's `main` is given."""

    def __init__(self, settings: Settings, config: InUse, folder: StateFolder) -> None:
        cluster: ClusterFile = config.cluster
        self.cluster = cluster
        self.config_problem = config.problem
        """Why `cluster` is not what the cluster file says now; empty: it is."""
        self.config_file = settings.config
        self.home = home_of(settings)
        contained = ADDRESS not in os.environ and OUTLIVED not in os.environ
        self.following = ConfigFollower(
            self.home, folder.path, config, settings.place, contained=contained
        )
        self.configuration, self.config_text = config.number, config.text
        """Which of the configurations that were applied `cluster` is, and as its author wrote it.
        0: none, it is the place's own file."""
        self.overridden = config.overridden
        self.reconfigured: Callable[[], None] | None = None
        """Called when `cluster` has become another one: see `holdfast.config.live`."""
        self.place = settings.place
        self.service = settings.service
        self.boot = boot_id()
        self.state = folder.path
        self.secrets = settings.secrets
        self.seed = settings.secrets / f"{self.service}.nk"
        self.timing: Timing = PROFILES[cluster.cluster.profile]
        self.stopping = asyncio.Event()
        self.before_stopping: Callable[[], Awaitable[None]] | None = None
        """What comes first when the service is told to end; it must bound its time itself."""
        self._asked_to_end = False
        self.bus: Bus = bus_of(cluster, self.place, self.service, settings.secrets)
        self.bus.echo = self.service not in _WITHOUT_ECHO
        self.paths = Paths(
            self.bus,
            cluster,
            self.place,
            lambda to, network: path_of(
                cluster,
                self.place,
                self.service,
                settings.secrets,
                to=to,
                network=network,
                bound=bool(cluster.networks),
            ),
        )
        """The direct connections beside the bus; a service that needs them calls `paths.start`."""
        self.telemetry = _telemetry_of(cluster, self.place, self.service)
        """None: no collector is configured."""
        self.outbox = Outbox(
            self.state / "spool",
            source=f"/{cluster.cluster.name}/{self.place}/{self.service}",
            bus=self.bus,
            seed=self.seed,
            observe=self.telemetry.record if self.telemetry else None,
        )
        if self.telemetry:
            self.telemetry.gauge("holdfast.spool.depth", "{event}", lambda: self.outbox.depth)
        self.rejects = Rejects(self._report, Losses(self.home.state, self.service).note)
        self.bus.reject = self.rejects.reject
        self.bus.on_fault = self.fail
        self.failure: BaseException | None = None
        self._tasks: set[asyncio.Task[Any]] = set()

    def emit(
        self,
        data: EventData,
        *,
        entity: str,
        incident: str | None = None,
        cause: str | None = None,
        id: str | None = None,
    ) -> str:
        """Record an event; returns its id. On disk when it returns. Raises SpoolFull, SpoolError.

        Without `incident` the event begins one.
        """
        draft = Draft(
            id=id or ids.uuid7(), data=data, entity=entity, incident=incident, cause=cause
        )
        return self.outbox.emit(draft).id

    def spawn(self, work: Coroutine[Any, Any, None], name: str) -> asyncio.Task[None]:
        """Run `work` beside main. If it raises, the service stops with exit code 1."""
        task = asyncio.create_task(work, name=name)
        self._tasks.add(task)
        task.add_done_callback(self._ended)
        return task

    def end(self) -> None:
        """The service is told to end; a second time: at once."""
        if self.before_stopping is None or self._asked_to_end:
            self.stopping.set()
            return
        self._asked_to_end = True
        self.spawn(self._end_after(self.before_stopping), "before the end")

    async def _end_after(self, last: Callable[[], Awaitable[None]]) -> None:
        try:
            await last()
        finally:
            self.stopping.set()

    def fail(self, error: BaseException) -> None:
        """Stop the service because of an error that must not be lived with."""
        if self.failure is None:
            self.failure = error
        self.stopping.set()

    def take(self, newer: InUse) -> None:
        """Go on with a newer configuration."""
        self.cluster, self.configuration = newer.cluster, newer.number
        self.config_text, self.overridden = newer.text, newer.overridden
        if self.telemetry:
            self.telemetry.configure(self.cluster)
        if self.reconfigured is not None:
            self.reconfigured()

    async def catch_up(self) -> None:
        """Have the newest configuration of this place: another service may know it already."""
        await self.following.once(self.take)

    async def cancel_tasks(self) -> None:
        """End everything spawned."""
        await end(*self._tasks)

    def _ended(self, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and (error := task.exception()) is not None:
            _log.critical("task %s failed", task.get_name(), exc_info=error)
            self.fail(error)

    def _report(self, rejected: MessageRejected) -> None:
        self.emit(rejected, entity=service_entity(self.place, self.service))


def run(
    service: str,
    main: Main,
    *,
    before_bus: bool = False,
    on_hosts: bool = False,
    writes_records: bool = False,
    rescued: standalone.Main | None = None,
) -> NoReturn:
    """Run a service to its end. Exit codes: 0 orderly, 1 crash, 2 configuration or environment.

    `before_bus`: main does not wait until the bus is connected (it awaits `rt.bus.ready` where it
    must), because something has to happen in time whether or not there is a bus.
    `on_hosts`: it has nothing to do on a witness.
    `writes_records`: it refuses an outdated key folder, with which its peers keep the records
    elsewhere. The other services start, so that running groups keep their lease and their checks.
    `rescued`: runs in place of `main` while the place has left its cluster for a rescue.
    A cluster file that cannot be used counts only if there never was one that could.
    """
    gc.freeze()  # what was imported stays, so no collection needs to scan it
    lock_used_pages()
    settings = arguments(service)
    log_to_stderr(settings)
    try:
        with StateFolder(settings.state / service) as folder:
            program_logs.keep_in(folder.path)
            if rescued and (mark := standalone.mark_of(settings)):
                with asyncio.Runner(loop_factory=Loop) as runner:
                    sys.exit(runner.run(standalone.serve(settings, mark, rescued)))
            if writes_records:
                # A damaged list is reported by the running service.
                with contextlib.suppress(OperatorsUnreadable, PinsUnreadable):
                    outdated.refuse(settings.secrets)
            config = in_use(
                settings.config,
                settings.place,
                folder.path,
                on_hosts=on_hosts,
                home=home_of(settings),
            )
            with asyncio.Runner(loop_factory=Loop) as runner:
                code = runner.run(
                    _serve(
                        settings, config, folder, main, before_bus=before_bus, leaves=bool(rescued)
                    )
                )
    except HoldfastError as error:
        _log.critical("cannot start: %s", error)
        code = 2
    sys.exit(code)


async def _serve(
    settings: Settings,
    config: InUse,
    folder: StateFolder,
    main: Main,
    *,
    before_bus: bool,
    leaves: bool = False,
) -> int:
    rt = Runtime(settings, config, folder)
    Heartbeat(rt.timing.frozen_after).start()
    loop = asyncio.get_running_loop()
    for signum in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(signum, rt.end)
    if leaves:
        marked = rt.spawn(standalone.until_changed(settings, None), "rescue")
        marked.add_done_callback(lambda _: rt.stopping.set())
    outbox = rt.spawn(rt.outbox.run(), "outbox")
    rt.spawn(rt.bus.leader_changes.follow(), "leaders of streams")
    dial = functools.partial(bus_of, rt.cluster, rt.place, rt.service, rt.secrets)
    places, voters = server_places(rt.cluster, rt.place), rt.cluster.cluster.all_voters()
    rt.spawn(own_server.prefer(rt.bus, dial, places, voters), "own server")
    try:
        if before_bus:
            rt.spawn(rt.bus.connect(), "connect")
        if before_bus or await unless_stopping(rt.stopping, rt.bus.connect(), "connect"):
            try:
                _announce(rt)
            except SpoolError as error:
                # A service whose events find no room must still stop groups, and still vote.
                _log.critical("the start of this service is not on record: %s", error)
            rt.spawn(_keep_alive_file(rt), "alive")
            rt.spawn(_follow(rt), "configuration")
            failure = await until_stopped(rt.stopping, _whole(main, rt), "main", STOP_DEADLINE)
            if failure is not None:
                rt.fail(failure)
            with contextlib.suppress(HoldfastError):
                _publish_stopped(rt)
            await rt.outbox.flush(FLUSH_DEADLINE)
    finally:
        await rt.cancel_tasks()
        await asyncio.gather(outbox, return_exceptions=True)
        (rt.state / ALIVE).unlink(missing_ok=True)
        await rt.bus.close()
        rt.outbox.close()
        if rt.telemetry:
            rt.telemetry.shutdown()
    if rt.failure is None:
        return 0
    _log.critical("stopped by a failure: %r", rt.failure, exc_info=rt.failure)
    return 1


def home_of(settings: Settings) -> Home:
    """Where this place keeps the cluster's configuration."""
    return Home(state=settings.state, secrets=settings.secrets)


async def _follow(rt: Runtime) -> None:
    await rt.following.run(rt.take)
    rt.stopping.set()  # for a restart: the supervisor starts the service again


async def _whole(main: Main, rt: Runtime) -> None:
    await main(rt)


def _telemetry_of(cluster: ClusterFile, place: str, service: str) -> Telemetry | None:
    """Telemetry if `[telemetry]` or OpenTelemetry's variables name a collector, else None."""
    to = collectors(cluster.telemetry.endpoint, os.environ)
    for reason in to.refused:
        _log.error("%s", reason)
    if not to:
        return None
    # Loading the SDK takes half a second, which a restarted service without a collector saves.
    try:
        telemetry = Telemetry(to, cluster=cluster.cluster.name, place=place, service=service)
    except (ValueError, OSError) as error:
        _log.error("nothing is sent to the collector: %s. Cure: correct the OTEL_ variables", error)
        return None
    telemetry.configure(cluster)
    telemetry.send_now()  # the zeros, before the first event is counted
    return telemetry


def _announce(rt: Runtime) -> None:
    entity = service_entity(rt.place, rt.service)
    started = ServiceStarted(
        service=rt.service,
        place=rt.place,
        version=version("holdfast"),
        pid=os.getpid(),
        config_problem=rt.config_problem,
    )
    rt.emit(started, entity=entity)
    for aside in rt.outbox.set_aside:
        _log.error("spool file set aside as %s: %s", aside.file, aside.reason)
        for old in aside.deleted:
            _log.error("%s, set aside earlier, was deleted: only the newest are kept", old)
        data = SpoolSetAside(
            service=rt.service,
            place=rt.place,
            file=str(aside.file)[-400:],
            reason=aside.reason,
            events_kept=aside.kept,
            deleted=[old.name for old in aside.deleted[:16]],
        )
        rt.emit(data, entity=entity)


def _publish_stopped(rt: Runtime) -> None:
    reason = f"failure: {rt.failure!r}" if rt.failure else "asked to"
    code = Code.SERVICE_FAILED if rt.failure else UNSET
    stopped = ServiceStopped(service=rt.service, place=rt.place, reason=reason, code=code)
    rt.emit(stopped, entity=service_entity(rt.place, rt.service))


async def _keep_alive_file(rt: Runtime) -> None:
    while True:
        if rt.bus.connected:
            (rt.state / ALIVE).touch()
        await asyncio.sleep(ticks.until(ALIVE_EVERY))
