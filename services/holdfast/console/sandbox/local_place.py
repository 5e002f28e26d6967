"""Starts, stops and kills one place on this machine, from outside its session.

The cluster's own fence agent kills the place, and reports whether it still runs.
"""

import asyncio
import contextlib
import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

import msgspec

from holdfast.console.provision.files import folder, unwritable
from holdfast.console.sandbox.host import BOOT_FILE, SERVICES_FILE, ServiceState
from holdfast.console.sandbox.preflight import LaunchError
from holdfast.local import cgroup, pidfds, proctable, programs

AGENT_TIMEOUT = 15.0
_OFF = 2
MAX_LINE = 16 * 1024
START_TIMEOUT = 20.0
STOP_TIMEOUT = 25.0


async def _is_on(run_dir: Path, place: str) -> bool:
    """Whether any process of the place lives, workloads included. Raises LaunchError."""
    code, problem = await _run_agent("status", run_dir, place)
    if code not in (0, _OFF):
        raise _failed("status", place, problem)
    return code == 0


async def _switch_off(run_dir: Path, place: str) -> None:
    """SIGKILL for every process of the place; returns once none lives. Raises LaunchError."""
    code, problem = await _run_agent("off", run_dir, place)
    if code != 0:
        raise _failed("off", place, problem)


async def _run_agent(action: str, run_dir: Path, place: str) -> tuple[int, str]:
    order = f"action={action}\nplug={place}\nrun_dir={run_dir}\ntimeout={AGENT_TIMEOUT}\n"
    agent = [sys.executable, "-m", "holdfast.fence_host"]
    ended = await programs.run(agent, AGENT_TIMEOUT + 5, given=order.encode(), merged=False)
    if ended.code is None:
        return 1, ended.diagnosis
    return ended.code, ended.errors.decode(errors="replace").strip()


def _failed(action: str, place: str, problem: str) -> LaunchError:
    return LaunchError(
        f"the fence agent could not do `{action}`: {problem}",
        place=f"place {place}",
        cure="look for its processes with `ps -eo pid,sess,stat,args`, and end them by hand",
    )


class Session:
    """The session leader of a place. `ended` is done once it is gone, and reaped if it is ours."""

    def __init__(self, pid: int) -> None:
        self.pid = pid
        loop = asyncio.get_running_loop()
        self.ended: asyncio.Future[None] = loop.create_future()
        self._pidfd = pidfds.of(pid)
        loop.add_reader(self._pidfd, self._end)

    def close(self) -> None:
        """Stop watching; the process goes on."""
        if self._pidfd >= 0:
            asyncio.get_running_loop().remove_reader(self._pidfd)
            os.close(self._pidfd)
            self._pidfd = -1

    def _end(self) -> None:
        self.close()
        with contextlib.suppress(ChildProcessError):  # another process started it
            os.waitpid(self.pid, 0)
        if not self.ended.done():
            self.ended.set_result(None)


class Lines:
    """Calls `heard` for every line that arrives on a pipe."""

    def __init__(self, descriptor: int, heard: Callable[[str], None]) -> None:
        self._descriptor, self._heard = descriptor, heard
        self._partial = b""
        os.set_blocking(descriptor, False)
        asyncio.get_running_loop().add_reader(descriptor, self._read)

    def close(self) -> None:
        """Listen no more."""
        if self._descriptor >= 0:
            asyncio.get_running_loop().remove_reader(self._descriptor)
            os.close(self._descriptor)
            self._descriptor = -1

    def _read(self) -> None:
        data = os.read(self._descriptor, 65536)
        *lines, self._partial = (self._partial + data).split(b"\n")
        self._partial = self._partial[:MAX_LINE]
        for line in lines:
            self._heard(line.decode(errors="replace"))
        if not data:
            self.close()


def _start_session(argv: Sequence[str], log: Path) -> tuple[Session, int]:
    """Start this Python with `argv` in a new session. Returns it, and the end of its output.

    A place may outlive its starter.
    """
    read, write = os.pipe()
    try:
        with open(log, "ab", opener=lambda path, flags: os.open(path, flags, 0o600)) as errors:
            process = subprocess.Popen(
                [sys.executable, *argv],
                stdin=subprocess.DEVNULL,
                stdout=write,
                stderr=errors,
                start_new_session=True,
            )
    except OSError:
        os.close(read)
        raise
    finally:
        os.close(write)
    process.returncode = 0  # the Session reaps it: Popen must neither do that nor warn
    return Session(process.pid), read


class LocalPlace:
    """A host or witness as a session of processes; `on_report` hears what happens to it."""

    def __init__(
        self,
        name: str,
        *,
        config: Path,
        run_dir: Path,
        secrets: Path,
        on_report: Callable[[str], None],
        groups_stop_within: float = 0.0,
    ) -> None:
        """`groups_stop_within`: seconds that its groups may take to stop."""
        self.name = name
        self._stop_timeout = STOP_TIMEOUT + groups_stop_within
        self.state = run_dir / name
        self._config, self._run_dir, self._secrets = config, run_dir, secrets
        self._on_report = on_report
        self._session: Session | None = None
        self._lines: Lines | None = None
        self._first: asyncio.Future[str] | None = None

    async def start(self) -> None:
        """Boot it: a new boot id, new processes. Raises LaunchError when it does not come up."""
        if await self.is_on():
            cure = f"nothing to do; `holdfast host kill {self.name}` ends it"
            raise LaunchError("is running already", place=f"place {self.name}", cure=cure)
        log = folder(self.state / "log") / "place.log"
        try:
            self._session, output = self._spawn(log)
        except OSError as error:
            raise unwritable(log, error) from error
        first = self._first = asyncio.get_running_loop().create_future()
        self._lines = Lines(output, self._heard)
        self._session.ended.add_done_callback(lambda _: self._ended())
        try:
            async with asyncio.timeout(START_TIMEOUT):
                line = await first
        except TimeoutError:
            line = ""
        if line != "ready":
            raise self._refused(line, log)

    async def stop(self) -> None:
        """Shut it down: its groups, services and bus end in order, then whatever else runs there.
        Raises LaunchError."""
        leader = self._session or self._attach()
        if leader is not None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(leader.pid, signal.SIGTERM)
            await asyncio.wait([leader.ended], timeout=self._stop_timeout)
        await self.kill()

    async def kill(self) -> None:
        """SIGKILL for every process of the host, workloads too, as a loss of power would."""
        if (self.state / BOOT_FILE).exists():
            await _switch_off(self._run_dir, self.name)
            cgroup.sweep()
        if self._session is not None:
            await asyncio.wait([self._session.ended], timeout=STOP_TIMEOUT)

    async def is_on(self) -> bool:
        """Whether any process of the host lives. Raises LaunchError."""
        return (self.state / BOOT_FILE).exists() and await _is_on(self._run_dir, self.name)

    def last_boot(self) -> dict[str, str | int]:
        """Its last boot: boot_id, session, leader_start_ticks."""
        boot: dict[str, str | int] = json.loads((self.state / BOOT_FILE).read_bytes())
        return boot

    def services(self) -> dict[str, ServiceState]:
        """What its supervisor said last of each program. Empty before the first start."""
        try:
            raw = (self.state / SERVICES_FILE).read_bytes()
        except FileNotFoundError:
            return {}
        return {one.name: one for one in msgspec.json.decode(raw, type=list[ServiceState])}

    def close(self) -> None:
        """Let it run on its own."""
        for watched in (self._session, self._lines):
            if watched is not None:
                watched.close()
        self._session = self._lines = None

    def _spawn(self, log: Path) -> tuple[Session, int]:
        argv = ["-m", "holdfast.console.place", "--config", self._config, "--place", self.name]
        argv += ["--state", self.state, "--secrets", self._secrets]
        return _start_session([str(one) for one in argv], log)

    def _attach(self) -> Session | None:
        """The session leader of a place that another process started, if it still lives."""
        try:
            boot = self.last_boot()
            pid = int(boot["session"])
            watched = Session(pid)
            if proctable.start_ticks(pid) == boot["leader_start_ticks"]:
                self._session = watched
                return watched
            watched.close()
        except FileNotFoundError, ProcessLookupError:
            pass
        return None

    def _heard(self, line: str) -> None:
        if self._first is not None and not self._first.done():
            self._first.set_result(line)
        else:
            self._on_report(f"{self.name}: {line}")

    def _ended(self) -> None:
        self._session = None
        if self._first is not None and not self._first.done():
            self._first.set_result("")
        else:
            self._on_report(f"{self.name}: is off")

    def _refused(self, line: str, log: Path) -> LaunchError:
        if line.startswith("error "):
            error = json.loads(line.removeprefix("error "))
            return LaunchError(error["problem"], place=error["place"], cure=error["cure"])
        return LaunchError("did not start", place=f"place {self.name}", cure=f"see {log}")
