"""The demonstration in the containers of compose.yaml, and its docker and Compose commands."""

import asyncio
import contextlib
import os
import shutil
import socket
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import orjson

from holdfast.console.sandbox.demo.processes import DemoFailed, ask, run
from holdfast.errors import HoldfastError
from holdfast.local import programs

ASK_TIMEOUT = 15.0
MAX_OUTPUT_LINES = 15
"""Last lines of a failed command that go into the error."""
Inspected = dict[str, Any]
FILE = Path("compose.yaml")
DEFAULT_PROJECT = "holdfast-demo"
CONSOLE = "console"
RUN_ONCE = ("setup", "reader-folder")
PORTS = {"ALPHA": 14222, "BETA": 14223, "WITNESS": 14224, "WEB": 8470, "WEB_BETA": 8471}
"""The defaults of compose.yaml's variables `HOLDFAST_PORT_*`."""
PORT_STEP, PORT_TRIES = 10, 50
URLS = ("http://alpha:8080", "http://beta:8080")
UP_TIMEOUT = 900.0
"""Images may have to be pulled and built first."""
READY_TIMEOUT = 90.0
DOWN_TIMEOUT = 120.0
KILL_TIMEOUT = 10.0
START_TIMEOUT = 30.0
POLL = 0.5
LOG_LINES = 5


class EngineError(HoldfastError):
    """The engine is missing, refuses us, or a command of it failed."""


class Engine:
    """The containers of one Compose project."""

    def __init__(self, file: Path, project: str) -> None:
        """Raises EngineError unless an engine and Compose answer."""
        self.project = project
        _ask("docker", "version", "--format", "{{.Server.Version}}")
        self._label = f"label=com.docker.compose.project={project}"
        self._compose = [*_compose_command(), "-f", str(file), "-p", project]

    def leftovers(self) -> str:
        """Containers and volumes of the project that exist already; empty: none."""
        containers = _ask("docker", "ps", "-a", "-q", "--filter", self._label)
        volumes = _ask("docker", "volume", "ls", "-q", "--filter", self._label)
        return f"{containers}{volumes}"

    def restart(self, containers: Sequence[str]) -> None:
        """End them at once and start them again."""
        _ask("docker", "restart", "-t", "0", *containers)

    def command_line(self, *arguments: str) -> str:
        """A Compose command for people to type."""
        *command, _file_flag, _file, _flag, project = self._compose
        return " ".join([*(Path(part).name for part in command), "-p", project, *arguments])

    async def compose(self, *arguments: str, timeout: float) -> None:
        """Run a Compose command of the project to its end. Raises EngineError."""
        code, output = await run([*self._compose, *arguments], timeout=timeout)
        if code != 0:
            raise _failed([*self._compose, *arguments], output)

    async def docker(self, *arguments: str, timeout: float = ASK_TIMEOUT) -> str:
        """Run a docker command to its end; its output. Raises EngineError."""
        output = await ask(["docker", *arguments], timeout=timeout)
        if output.code != 0:
            raise _failed(["docker", *arguments], output.output + output.remarks)
        return output.output

    async def remove(self) -> None:
        """Remove the project's containers and volumes, and the networks that the engine releases.

        Not `down`, which ends before the volumes if a network is refused. Docker before 28.1 can
        miscount a network's endpoints, and then refuses it until a restart. `up` reuses it.
        """
        await self._remove(["ps", "--all"], ["rm", "--force", "--volumes"])
        await self._remove(["volume", "ls"], ["volume", "rm"])
        try:
            await self._remove(["network", "ls"], ["network", "rm"])
        except EngineError as error:
            if "has active endpoints" not in str(error):
                raise

    async def _remove(self, listing: list[str], removal: list[str]) -> None:
        if found := (await self.docker(*listing, "--quiet", "--filter", self._label)).split():
            await self.docker(*removal, *found, timeout=DOWN_TIMEOUT)

    async def containers(self) -> dict[str, Inspected]:
        """`docker inspect` of every container of the project, by the name of its service."""
        ids = (await self.docker("ps", "-a", "-q", "--filter", self._label)).split()
        if not ids:
            return {}
        inspected: list[Inspected] = orjson.loads(await self.docker("inspect", *ids))
        return {one["Config"]["Labels"]["com.docker.compose.service"]: one for one in inspected}


def _compose_command() -> list[str]:
    for command in (["docker", "compose"], ["docker-compose"]):
        if programs.run_blocking([*command, "version"], ASK_TIMEOUT).ok:
            return command
    raise EngineError(
        "neither `docker compose` nor `docker-compose` can be run",
        place="docker",
        cure="install the Compose plugin, or docker-compose 1.29",
    )


def _ask(*command: str) -> str:
    """The output of a short command. Raises EngineError with the cure that fits."""
    done = programs.run_blocking(command, ASK_TIMEOUT, merged=False)
    if done.ok:
        return done.text
    if done.code == programs.NOT_FOUND:
        cure = "install Docker, or run `holdfast demo`, which needs no containers"
        raise EngineError("is not installed", place=command[0], cure=cure)
    if done.late:
        problem = f"the engine did not answer within {ASK_TIMEOUT:.0f} s"
        raise EngineError(problem, place="docker", cure="restart it")
    output = done.errors.decode(errors="replace").strip() or done.how
    if "permission denied" in output:
        cure = "run this as root or as a member of the group that owns the engine's socket"
        raise EngineError("this user may not use the engine", place="docker", cure=cure)
    if "Cannot connect" in output or "error during connect" in output:
        cure = "start the Docker engine (for example `systemctl start docker`)"
        raise EngineError("no engine answers", place="docker", cure=cure)
    raise _failed(list(command), output)


def _failed(command: list[str], output: str) -> EngineError:
    last = "\n".join(output.strip().splitlines()[-MAX_OUTPUT_LINES:])
    return EngineError(
        f"the command failed: {last or 'it said nothing'}",
        place=" ".join(command),
        cure="remove what the message names, or free it, and try again",
    )


class ComposeStage:
    """The project $COMPOSE_PROJECT_NAME, else `holdfast-demo`, of the compose.yaml here."""

    def __init__(self) -> None:
        """Raises HoldfastError if it cannot work here, or if the project exists already."""
        if not FILE.is_file():
            raise HoldfastError(
                "no compose.yaml here",
                place=str(Path.cwd()),
                cure="run it in a checkout of Holdfast, or without --compose",
            )
        project = os.environ.get("COMPOSE_PROJECT_NAME") or DEFAULT_PROJECT
        self._engine = Engine(FILE.absolute(), project)
        self._containers: dict[str, str] = {}
        if self._engine.leftovers():
            raise HoldfastError(
                "a demonstration was left running, or volumes of it are left",
                place=f"the containers and volumes of {project}",
                cure=f"remove them with `{self._engine.command_line('down', '--volumes')}`",
            )
        # A cluster of `docker compose up` may run beside this one, and keeps its ports and keys.
        self._reader = Path(f"reader-{project}").absolute()
        os.environ.update(free_ports(), HOLDFAST_READER_FOLDER=str(self._reader))
        inside = self._engine.command_line("exec", CONSOLE, "holdfast")
        self.ideas = [
            f"{inside} status --watch",
            f"{inside} events --follow",
            f"{inside} why",
            self._engine.command_line("kill", *_of_host("beta")),
            self._engine.command_line("start", *_of_host("beta")),
            self._engine.command_line("down", "--volumes"),
        ]

    async def start(self) -> None:
        """Bring everything up. Raises HoldfastError unless all of it is healthy in time."""
        await self._engine.compose("up", "--detach", timeout=UP_TIMEOUT)
        deadline = time.monotonic() + READY_TIMEOUT
        while True:
            # Compose's own `service_healthy` also passes for what has ended since.
            found = await self._engine.containers()
            bad = {name: why for name, one in found.items() if (why := _not_ready(name, one))}
            if found and not bad:
                break
            if time.monotonic() > deadline:
                raise await self._never_ready(bad)
            await asyncio.sleep(POLL)
        self._containers = {name: one["Id"] for name, one in found.items()}

    async def stop(self) -> None:
        """Remove containers, volumes and the network."""
        await self._engine.remove()
        shutil.rmtree(self._reader, ignore_errors=True)

    def leave(self) -> None:
        """Let it run on, without the commands of this demonstration that still run in it."""
        if CONSOLE in self._containers:
            self._engine.restart([self._containers[CONSOLE]])

    def page(self) -> str | None:
        """The address of the witness's web page."""
        return f"http://127.0.0.1:{os.environ['HOLDFAST_PORT_WEB']}"

    def holdfast(self, *arguments: str) -> list[str]:
        """The command that runs `holdfast` in the operator's container. Raises DemoFailed."""
        console = self._containers.get(CONSOLE)
        if console is None:
            raise DemoFailed("the containers did not start")
        return ["docker", "exec", console, "python", "-m", "holdfast.console", *arguments]

    def observer(self) -> list[str]:
        """The command that runs the ledger's client in the operator's container."""
        urls = [word for url in URLS for word in ("--url", url)]
        program = ["python", "-m", "holdfast.ledger.client", "--until-stdin-closes", "--json"]
        return ["docker", "exec", "--interactive", self._containers[CONSOLE], *program, *urls]

    def neighbour(self, host: str, pid: int) -> list[str]:
        """The command that starves the ledger in its own container; `pid` is one of that host."""
        (url,) = (one for one in URLS if f"//{host}:" in one)
        program = ["python", "-m", "holdfast.ledger.neighbour", "--pid", str(pid), "--url", url]
        return ["docker", "exec", "--interactive", self._containers[host], *program]

    async def kill_ledger(self, pid: int) -> bool:
        """SIGKILL; `pid` is one of alpha's PID namespace. Raises HoldfastError."""
        kill = ["sh", "-c", 'kill -KILL "$1" && echo killed || [ ! -e "/proc/$1" ]', "sh", str(pid)]
        return "killed" in await self._engine.docker("exec", self._containers["alpha"], *kill)

    async def kill_host(self, name: str) -> None:
        """All containers of the host at once. Raises DemoFailed if one lives on."""
        ids = self._ids(name)
        with contextlib.suppress(EngineError):  # some end by themselves when their owner does
            await self._engine.docker("kill", *ids)
        await self._engine.docker("wait", *ids, timeout=KILL_TIMEOUT)
        found = await self._engine.containers()
        if alive := [one for one in _of_host(name) if found[one]["State"]["Running"]]:
            raise DemoFailed(f"{', '.join(alive)} could not be killed")

    async def start_host(self, name: str) -> None:
        """The containers again."""
        await self._engine.docker("start", *self._ids(name), timeout=START_TIMEOUT)

    def _ids(self, host: str) -> list[str]:
        return [self._containers[service] for service in _of_host(host)]

    async def _never_ready(self, bad: dict[str, str]) -> HoldfastError:
        service = next(iter(bad), "")
        logs = ""
        if service:
            container = (await self._engine.containers())[service]["Id"]
            logs = await self._engine.docker("logs", "--tail", str(LOG_LINES), container)
        states = ", ".join(f"{name} {why}" for name, why in bad.items()) or "nothing was started"
        return HoldfastError(
            f"not healthy within {READY_TIMEOUT:.0f} s: {states}; {service} said last: {logs}",
            place=f"the containers of {self._engine.project}",
            cure="a busy machine may need a second try; else the log above says what is wrong",
        )


def free_ports() -> dict[str, str]:
    """A port for each variable of compose.yaml that is not set: its default, or a free one above.

    Not one that the kernel picks: an outgoing connection could take that while a host is off.
    """
    chosen = {}
    for name, default in PORTS.items():
        tried = range(default, default + PORT_STEP * PORT_TRIES, PORT_STEP)
        variable = f"HOLDFAST_PORT_{name}"
        chosen[variable] = os.environ.get(variable) or str(next(filter(_is_free, tried), default))
    return chosen


def _is_free(port: int) -> bool:
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True


def _of_host(host: str) -> tuple[str, ...]:
    """The services of a host."""
    return (f"nats-{host}", host, f"{host}-monitor", f"{host}-storage", f"{host}-decider")


def _not_ready(service: str, container: Inspected) -> str:
    """Why a container is not as it should be; empty: it is. Pure."""
    state = container["State"]
    if service in RUN_ONCE:
        done = state["Status"] == "exited" and state["ExitCode"] == 0
        return "" if done else f"{state['Status']} ({state['ExitCode']})"
    health = state.get("Health", {}).get("Status", "healthy")
    if state["Status"] != "running":
        return f"is {state['Status']}"
    return "" if health == "healthy" else f"is {health}"
