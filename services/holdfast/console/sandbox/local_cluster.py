"""A whole cluster on this machine, for `holdfast up`, the demonstration and the tests."""

import asyncio
import os
import signal
from collections.abc import Callable
from pathlib import Path
from types import TracebackType

import msgspec

from holdfast.bus.bus import Bus
from holdfast.client.connection import CLUSTER_FILE, LocalState, connect, read_local_state
from holdfast.clock import monotonic
from holdfast.config.load import load, size_problems
from holdfast.config.problem import ConfigError
from holdfast.console.config import copies
from holdfast.console.config.validation import refuse_claims
from holdfast.console.provision import conversion, credentials, key_list
from holdfast.console.provision.encryption import needs_tls
from holdfast.console.provision.files import write
from holdfast.console.sandbox import local_place, preflight, web_pages
from holdfast.console.sandbox.bus_health import healthy
from holdfast.console.sandbox.host import groups_stop_within
from holdfast.console.sandbox.local_place import LocalPlace
from holdfast.console.sandbox.preflight import LaunchError
from holdfast.local import proctable
from holdfast.local.state_folder import locked

POLL = 0.1
LAUNCHER_STOP = 10.0
STARTING_FILE = "starting"
"""Locked while the places are being started."""
STARTED_WITHIN = local_place.AGENT_TIMEOUT + local_place.START_TIMEOUT


class LocalCluster:
    """A cluster file, run on this machine; state, secrets and logs under `state`.

    `on_report` gets a line when a service ends or a place goes off. Use as an async context
    manager, which stops it, or call `start` and `stop`.
    """

    def __init__(
        self,
        config: Path,
        state: Path,
        *,
        on_report: Callable[[str], None] = lambda _: None,
        waits: bool = False,
        web: bool = False,
    ) -> None:
        """`waits`: this process is there for the cluster only, and ends when it is told to.
        `web`: the page is served, at `web_urls` by place once the cluster is started."""
        self._waits, self._web = waits, web
        self.web_urls: dict[str, str] = {}
        self.config, self.state = config.absolute(), state.absolute()
        self.cluster = load(self.config, verify_files=True)
        self.secrets = self.state / "secrets"
        self.run_dir = self.state / "places"
        self._lock = -1
        self.places = {
            name: LocalPlace(
                name,
                config=self.config,
                run_dir=self.run_dir,
                secrets=self.secrets / name,
                on_report=on_report,
                groups_stop_within=groups_stop_within(self.cluster, name),
            )
            for name in self.cluster.places()
        }

    @classmethod
    def of(cls, state: Path) -> LocalCluster:
        """The cluster that was started from a state folder. Raises HoldfastError."""
        return cls(Path(read_local_state(state).config), state)

    def place(self, name: str) -> LocalPlace:
        """One place. Raises LaunchError."""
        if name not in self.places:
            cure = f"one of: {', '.join(self.places)}"
            raise LaunchError("there is no such place", place=name, cure=cure)
        return self.places[name]

    async def start(self) -> None:
        """Start every place. Raises HoldfastError, and leaves nothing running then."""
        preflight.check_state(self.state)
        if not self.run_dir.exists():
            if too_large := size_problems(await asyncio.to_thread(self.config.read_bytes)):
                raise ConfigError(str(self.config), too_large)
            await asyncio.to_thread(refuse_claims, self.cluster, str(self.config))
        cure = "`holdfast down` stops that cluster; or choose another folder with --state"
        self._lock = preflight.lock(self.state / "lock", cure)
        starting = -1
        try:
            starting = preflight.lock(self.state / STARTING_FILE, cure)
            await self._refuse_second()
            preflight.check_ports(self.cluster)
            preflight.find_nats_server()
            conversion.convert_folder(self.secrets)  # all its places start together
            credentials.initialise(self.cluster, self.secrets, tls=needs_tls(self.cluster))
            copies.note_seen(self.secrets, self.config.read_bytes())
            self.web_urls = web_pages.prepare(self.cluster, self.run_dir, wanted=self._web)
            local = LocalState(
                config=str(self.config),
                secrets=str(self.secrets),
                launcher=os.getpid() if self._waits else 0,
                launcher_ticks=proctable.start_ticks(os.getpid()),
            )
            write(self.state / CLUSTER_FILE, msgspec.json.encode(local))
            await self._start_places()
        except BaseException:
            self._unlock()
            raise
        finally:
            if starting >= 0:
                os.close(starting)

    async def started(self) -> None:
        """Wait for a `start` in another process: a stop would miss the places that it has yet to
        boot. One that is suspended is waited for no longer than a start may take."""
        deadline = monotonic() + STARTED_WITHIN
        while locked(self.state / STARTING_FILE):
            if monotonic() > deadline:
                return
            await asyncio.sleep(POLL)

    async def ready(self, timeout: float) -> None:
        """Wait until every nats-server is healthy, JetStream included. Raises LaunchError."""
        deadline = monotonic() + timeout
        shut_out = key_list.shut_out(self.secrets)
        waiting = {n: one for n, one in self.cluster.places().items() if n not in shut_out}
        while waiting:
            for name in [name for name, place in waiting.items() if await healthy(place)]:
                del waiting[name]
            if waiting and monotonic() > deadline:
                name = next(iter(waiting))
                log = self.places[name].state / "log" / "nats-server.log"
                problem = f"its nats-server is not healthy after {timeout:.0f} s"
                raise LaunchError(problem, place=f"place {name}", cure=f"see {log}")
            if waiting:
                await asyncio.sleep(POLL)

    async def stop(self) -> None:
        """Orderly end of everything, workloads included. Raises LaunchError if something lives."""
        try:
            results = await asyncio.gather(
                *(place.stop() for place in self.places.values()), return_exceptions=True
            )
            for result in results:
                if isinstance(result, BaseException):
                    raise result
            (self.state / CLUSTER_FILE).unlink(missing_ok=True)
        finally:
            self._unlock()

    async def dismiss_launcher(self, local: LocalState) -> None:
        """End the `up` that waits for this cluster, so that the folder is free; it has nothing left
        to stop. Raises LaunchError if it does not end."""
        try:
            watched = local_place.Session(local.launcher)
        except OSError, OverflowError, ValueError:
            return  # it is gone
        try:
            if proctable.start_ticks(local.launcher) != local.launcher_ticks:
                return
            os.kill(local.launcher, signal.SIGTERM)
            _, waiting = await asyncio.wait([watched.ended], timeout=LAUNCHER_STOP)
        except ProcessLookupError, FileNotFoundError:
            return
        finally:
            watched.close()
        if waiting:
            raise LaunchError(
                f"the cluster is stopped, but the `holdfast up` that started it (process "
                f"{local.launcher}) does not end",
                place=str(self.state),
                cure=f"end it: kill {local.launcher}",
            )

    def leave(self) -> None:
        """Let the cluster run on its own; `holdfast down` will stop it."""
        for place in self.places.values():
            place.close()
        self._unlock()

    async def connect(self, user: str, *, timeout: float = 10.0) -> Bus:
        """The bus as `operator`, `reader` or `<service>@<place>`. Raises HoldfastError."""
        return await connect(self.cluster, self.secrets, user, timeout=timeout)

    async def __aenter__(self) -> LocalCluster:
        await self.start()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, _: TracebackType | None
    ) -> None:
        await self.stop()

    async def _refuse_second(self) -> None:
        running = [
            f"{name} (session {place.last_boot()['session']})"
            for name, place in self.places.items()
            if await place.is_on()
        ]
        if running:
            raise LaunchError(
                f"a cluster runs from this folder already: {', '.join(running)}",
                place=str(self.state),
                cure=f"stop it with `holdfast down --state {self.state}`",
            )

    async def _start_places(self) -> None:
        results = await asyncio.gather(
            *(place.start() for place in self.places.values()), return_exceptions=True
        )
        for result in results:
            if isinstance(result, BaseException):
                await self.stop()
                raise result

    def _unlock(self) -> None:
        if self._lock >= 0:
            os.close(self._lock)
            self._lock = -1
