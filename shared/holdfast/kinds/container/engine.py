"""A client for the calls of the Engine API that Holdfast needs, on docker and podman."""

import asyncio
import contextlib
import re
import shlex
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode

import msgspec

from holdfast.http_client import NoAnswer
from holdfast.kinds.base import Unable
from holdfast.kinds.container.connection import Refused, Unsure, call, opened
from holdfast.kinds.container.models import PROJECT, Container, Image, Volume, log_lines

SOCKETS = ("/run/docker.sock", "/var/run/docker.sock", "/run/podman/podman.sock")
ANSWER_WITHIN = 10.0
"""Seconds. An engine answers within milliseconds, and now and then is busy for seconds."""
STOPPING_TAKES = 10.0
"""Seconds beyond its time-out for which the engine is waited for with a stop."""
NOT_FOUND = 404
_OF_A_CHECK = re.compile(rb'"(?:Action|status)": ?"exec')
"""An event of a program that is run within a container, as each health check is."""


class Engine:
    """One engine, by its socket. Every call is bounded, and raises what connection.py names."""

    def __init__(self, socket: str) -> None:
        self.socket = socket

    async def ping(self) -> None:
        """Return if it answers."""
        await self._call("GET", "/_ping")

    async def container(self, name: str) -> Container | None:
        """The one of that id, or that the engine takes a name for; None if it has none."""
        try:
            body = await self._call("GET", f"/containers/{quote(name)}/json")
        except Refused as error:
            if error.status == NOT_FOUND:
                return None
            raise
        found: Container = _read(body, Container)
        return found

    async def of_project(self, project: str) -> list[Container]:
        """All containers of a Compose project, in the order of their names."""
        found = await self.labelled(f"{PROJECT}={project}")
        return [one for one in found if one.made_by_compose or not await self._inherits(one)]

    async def labelled(self, label: str) -> list[Container]:
        """All containers with a label, `key` or `key=value`, in the order of their names."""
        return await self._listed({"label": [label]})

    async def running(self) -> list[Container]:
        """All containers that run, in the order of their names."""
        return await self._listed({"status": ["running"]})

    async def _listed(self, wanted: dict[str, list[str]]) -> list[Container]:
        filters = msgspec.json.encode(wanted).decode()
        listed = await self._call("GET", "/containers/json", all=1, filters=filters)
        found = [await self.container(one["Id"]) for one in _read(listed, list[dict[str, Any]])]
        return sorted((one for one in found if one is not None), key=lambda one: one.name)

    async def image(self, name: str) -> Image | None:
        """What is here of that name."""
        try:
            found: Image = _read(await self._call("GET", f"/images/{quote(name)}/json"), Image)
            return found
        except Refused as error:
            if error.status == NOT_FOUND:
                return None
            raise

    async def volume(self, name: str) -> Volume | None:
        """The volume of that name; None if the engine has none yet."""
        try:
            found: Volume = _read(await self._call("GET", f"/volumes/{quote(name)}"), Volume)
            return found
        except Refused as error:
            if error.status == NOT_FOUND:
                return None
            raise

    async def named(self, name: str) -> Container | None:
        """The one with exactly that name, or whole id; None if the engine has none.

        Engines take a name that no container has for the beginning of an id.
        """
        try:
            found = await self.container(name)
        except Refused:
            # The error may be that several ids begin with the name.
            listed = _read(await self._call("GET", "/containers/json", all=1), list[dict[str, Any]])
            if any(name in (one["Id"], *_names(one)) for one in listed):
                raise
            return None
        return found if found is not None and name in (found.called, found.id) else None

    async def _inherits(self, one: Container) -> bool:
        """Whether its project's label is the image's: Compose labels the images that it builds."""
        image = await self.image(one.image) if one.image else None
        labels = image.config.labels if image and image.config else None
        return (labels or {}).get(PROJECT) == one.labels.get(PROJECT)

    async def create(self, name: str, body: dict[str, Any]) -> None:
        """Make a container; nothing runs yet. It may take as long as the caller has time."""
        check = body.get("Healthcheck") or {}
        form, *words = check.get("Test") or [""]
        # podman splits the arguments again at each space (its issue 26519).
        if form == "CMD" and " ".join(words).split() != words and await self.is_podman():
            body = {**body, "Healthcheck": {**check, "Test": ["CMD-SHELL", shlex.join(words)]}}
        await call(self.socket, "POST", f"/containers/create?{urlencode({'name': name})}", body)

    async def start(self, one: str) -> None:
        """Start it; nothing if it runs. It may take as long as the caller has time."""
        await call(self.socket, "POST", f"/containers/{quote(one)}/start")

    async def unpause(self, one: str) -> None:
        """Let it go on."""
        await self._call("POST", f"/containers/{quote(one)}/unpause")

    async def stop(self, one: str, seconds: float) -> None:
        """Ask it to end, kill it after `seconds`; return when the engine says that it has ended."""
        grace = max(1, int(seconds))
        async with _in_time(self.socket, grace + STOPPING_TAKES):
            with contextlib.suppress(Refused):  # it has ended, or is gone: the caller looks
                await call(self.socket, "POST", f"/containers/{quote(one)}/stop?t={grace}")

    async def kill(self, one: str) -> None:
        """SIGKILL."""
        with contextlib.suppress(Refused):  # it does not run: the caller looks
            await self._call("POST", f"/containers/{quote(one)}/kill")

    async def remove(self, one: str) -> None:
        """Remove what has ended. Its volumes stay."""
        await self._call("DELETE", f"/containers/{quote(one)}")

    async def never_restart(self, one: str) -> None:
        """From now on the engine starts it only when it is told to."""
        await self.set_restart_policy(one, "no")

    async def set_restart_policy(self, one: str, name: str, retries: int = 0) -> None:
        """As `docker update --restart=NAME:RETRIES`."""
        policy = {"RestartPolicy": {"Name": name, "MaximumRetryCount": retries}}
        await self._call("POST", f"/containers/{quote(one)}/update", policy)

    async def changes_policies(self) -> bool:
        """Whether `never_restart` has an effect: podman has learned it with 5.1."""
        body = _read(await self._call("GET", "/version"), dict[str, Any])
        version = [int(part) for part in re.findall(r"[0-9]+", body.get("Version", ""))]
        return not _is_podman(body) or version >= [5, 1]

    async def is_podman(self) -> bool:
        """Whether podman answers at the socket."""
        return _is_podman(await self.described("/version"))

    async def execute(self, one: str, command: list[str]) -> int | None:
        """Run a program within it to its end; its exit code. The caller limits the time."""
        request = {"Cmd": command, "AttachStdout": True, "AttachStderr": True}
        made = _read(
            await self._call("POST", f"/containers/{quote(one)}/exec", request), dict[str, Any]
        )
        at = f"/exec/{quote(made['Id'])}"
        async with opened(self.socket, "POST", f"{at}/start", {"Detach": False}) as output:
            async for _ in output:
                pass
        code: int | None = _read(await self._call("GET", f"{at}/json"), dict[str, Any])["ExitCode"]
        return code

    async def changed_paths(self, one: str) -> list[str]:
        """The paths that differ from its image, as `docker diff` lists them."""
        changes = await self._call("GET", f"/containers/{quote(one)}/changes")
        return [change["Path"] for change in _read(changes, object) or []]  # null: none

    async def output(self, one: str, lines: int) -> list[str]:
        """The last lines that a container wrote; none if its log cannot be read."""
        try:
            path = f"/containers/{quote(one)}/logs"
            return log_lines(await self._call("GET", path, stdout=1, stderr=1, tail=lines))
        except Refused, Unsure:
            return []

    async def described(self, path: str) -> dict[str, Any]:
        """All that the engine says at a path of its API, such as `/info`."""
        found: dict[str, Any] = _read(await self._call("GET", quote(path)), dict[str, Any])
        return found

    async def create_volume(self, body: dict[str, Any]) -> None:
        """Make a volume, unless one has that name."""
        await self._call("POST", "/volumes/create", body)

    async def discard(self, label: str) -> None:
        """Remove all containers with a label in the order of their names, with their anonymous
        volumes, and then all volumes with the label."""
        filters = msgspec.json.encode({"label": [label]}).decode()
        listed = await self._call("GET", "/containers/json", all=1, filters=filters)
        for one in sorted(_read(listed, list[dict[str, Any]]), key=_names):
            await self._call("DELETE", f"/containers/{one['Id']}", force=1, v=1)
        volumes = _read(await self._call("GET", "/volumes", filters=filters), dict[str, Any])
        for one in volumes.get("Volumes") or []:
            await self._call("DELETE", f"/volumes/{quote(one['Name'])}")

    @asynccontextmanager
    async def events(self, filters: dict[str, list[str]]) -> AsyncIterator[EventStream]:
        """From here on nothing that happens to these containers is missed."""
        wanted = msgspec.json.encode({"type": ["container"], **filters}).decode()
        target = f"/events?{urlencode({'filters': wanted})}"
        async with contextlib.AsyncExitStack() as stack:
            async with _in_time(self.socket, ANSWER_WITHIN):
                parts = await stack.enter_async_context(opened(self.socket, "GET", target))
            events = EventStream(parts)
            stack.push_async_callback(events.close)
            yield events

    async def _call(self, method: str, path: str, body: object = None, **query: object) -> bytes:
        target = f"{path}?{urlencode(query)}" if query else path
        async with _in_time(self.socket, ANSWER_WITHIN):
            return await call(self.socket, method, target, body)


class EventStream:
    """The stream of events that the engine pushes."""

    def __init__(self, parts: AsyncIterator[bytes]) -> None:
        self._parts = parts
        self._next: asyncio.Future[bytes] | None = None
        """Kept when a wait is over: to give it up would end the stream."""

    async def next(self, timeout: float) -> None:
        """Return when something happened, or after `timeout` seconds. Raises Unsure."""
        end = asyncio.get_running_loop().time() + timeout
        while (left := end - asyncio.get_running_loop().time()) > 0:
            if self._next is None:
                self._next = asyncio.ensure_future(self._read())
            await asyncio.wait({self._next}, timeout=left)
            if not self._next.done():
                return
            body, self._next = self._next.result(), None
            if not body:
                raise Unsure("the container engine ended, or is restarted")
            if not all(map(_OF_A_CHECK.search, body.splitlines())):
                return

    async def close(self) -> None:
        """Hear no more."""
        if self._next is not None:
            self._next.cancel()
            with contextlib.suppress(asyncio.CancelledError, OSError, NoAnswer):
                await self._next

    async def _read(self) -> bytes:
        return await anext(self._parts, b"")


def find(socket: str | None) -> Engine:
    """The one that is named, else docker, else podman. Raises Unable where none is installed."""
    if socket is None:
        socket = next((one for one in SOCKETS if Path(one).exists()), None)
    if socket is None:
        raise Unable(
            "no container engine runs on this node: install and start docker or podman "
            "(`systemctl enable --now podman.socket`)"
        )
    return Engine(socket)


@asynccontextmanager
async def _in_time(socket: str, seconds: float) -> AsyncIterator[None]:
    """A time-out of our own is an engine that hangs; one of the caller's stays his."""
    try:
        async with asyncio.timeout(seconds):
            yield
    except TimeoutError as error:
        raise Unsure(
            f"the container engine at {socket} did not answer within {seconds:g} s: does it hang?"
        ) from error


def _is_podman(version: dict[str, Any]) -> bool:
    return any("Podman" in one.get("Name", "") for one in version.get("Components") or [])


def _names(listed: dict[str, Any]) -> list[str]:
    return [name.lstrip("/") for name in listed.get("Names") or []]


def _read(body: bytes, kind: type[Any]) -> Any:
    try:
        return msgspec.json.decode(body, type=kind)
    except msgspec.DecodeError as error:
        raise Unsure(f"what the container engine says cannot be read: {error}") from error
