"""Which containers a command line such as `docker run` or `docker compose up` runs.

The client is all that a service manager sees of them: the engine runs them elsewhere.
"""

import contextlib
import os
import re
import shlex
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime

from holdfast.kinds.base import Unable
from holdfast.kinds.container.connection import NoEngine
from holdfast.kinds.container.engine import Engine, find
from holdfast.kinds.container.models import PROJECT, Container

PROGRAMS = ("docker", "podman", "docker-compose", "podman-compose")
PODMAN = "/run/podman/podman.sock"
WORKING_DIR = "com.docker.compose.project.working_dir"
_GENERATED_NAME = re.compile(r"[a-z]+_[a-z]+[0-9]?")
_VERBS = ("run", "start", "restart", "up")


@dataclass(frozen=True, slots=True)
class Client:
    """One command that runs containers. At most one of the ways to find them is set."""

    podman: bool = False
    names: tuple[str, ...] = ()
    label: str = ""
    """`key=value`, of the containers of a Compose project."""
    words: tuple[str, ...] = ()
    """Of a `run` without a name: its arguments, among them the image."""


def parse(argv: Sequence[str], directory: str) -> Iterator[Client]:
    """The clients in a command line that is run in `directory`, also within `sh -c`. Pure."""
    for command in _commands(argv):
        at = next((i for i, word in enumerate(command) if os.path.basename(word) in PROGRAMS), None)
        if at is not None and (client := _client(command[at:], directory)):
            yield client


def runs(argv: Sequence[str]) -> Iterator[tuple[bool, list[str]]]:
    """Of each `run` in a command line: whether it is podman's, and its arguments. Pure."""
    for command in _commands(argv):
        for client in parse(command, "/"):
            if "run" in command and not client.label:
                yield client.podman, command[command.index("run") + 1 :]


async def containers(
    clients: Iterable[Client], since: float, *, stopped: bool = False
) -> list[tuple[Engine, Container]]:
    """Their containers that are up, or also the `stopped` ones.

    `since` is the wall time at which the service began to start.
    Raises ActionFailed if an engine does not answer.
    """
    found = []
    for client in set(clients):
        with contextlib.suppress(Unable, NoEngine):  # podman runs containers without its socket
            engine = find(PODMAN if client.podman else None)
            made = await _of(client, engine, since)
            found += [(engine, one) for one in made if one.up or stopped]
    return found


async def _of(client: Client, engine: Engine, since: float) -> list[Container]:
    if client.label:
        members = await engine.labelled(client.label)
        return [one for one in members if not one.one_off]
    if client.names:
        named = [(name, await engine.container(name)) for name in client.names]
        return [one for name, one in named if one is not None and one.called == name]
    alike = [one for one in await engine.running() if _made_by(client, one, since)]
    return alike if len(alike) == 1 else []


def _made_by(client: Client, container: Container, since: float) -> bool:
    """Whether all that the engine knows of a container fits a `run` without a name."""
    image, words = container.config.image, client.words
    if image not in words or not _GENERATED_NAME.fullmatch(container.called):
        return False
    command = list(words[words.index(image) + 1 :])
    new = datetime.fromisoformat(container.created).timestamp() >= since
    return new and command in ([], container.config.cmd)


def _commands(argv: Sequence[str]) -> Iterator[list[str]]:
    if len(argv) < 3 or not argv[0].endswith("sh") or not re.fullmatch("-[a-z]*c", argv[1]):
        yield list(argv)
        return
    for part in re.split(r"[;&|\n]+", argv[2]):
        with contextlib.suppress(ValueError):
            yield shlex.split(part)


def _client(command: list[str], directory: str) -> Client | None:
    program = os.path.basename(command[0])
    at = next((i for i, word in enumerate(command) if word in _VERBS), None)
    if at is None:
        return None
    podman, before, after = program.startswith("podman"), command[1:at], command[at + 1 :]
    if _option(before, "-H", "--host", "--context", "--url") or "exec" in before:
        return None  # another engine's container, or a program within somebody else's
    if program.endswith("compose") or "compose" in before:
        # With services named, other units may run the rest of the project.
        whole = command[at] != "run" and not _operands(after)
        return Client(podman, label=_project(before, directory)) if whole else None
    if command[at] != "run":
        return Client(podman, names=names) if (names := _operands(after)) else None
    name = _option(after, "--name")
    return Client(podman, names=(name,)) if name else Client(podman, words=tuple(after))


def _project(options: list[str], directory: str) -> str:
    if name := _option(options, "-p", "--project-name"):
        return f"{PROJECT}={name}"
    file = _option(options, "-f", "--file")
    folder = _option(options, "--project-directory") or os.path.dirname(file)
    return f"{WORKING_DIR}={os.path.normpath(os.path.join(directory, folder))}"


def _option(words: list[str], *names: str) -> str:
    """The value of the first of these options; "" if there is none."""
    for word, following in zip(words, [*words[1:], ""], strict=False):
        name, equals, value = word.partition("=")
        if name in names:
            return value if equals else following
    return ""


def _operands(words: list[str]) -> tuple[str, ...]:
    valued = ("-t", "--time", "--timeout", "--wait-timeout", "--pull", "--scale", "--detach-keys")
    return tuple(
        word
        for previous, word in zip(["", *words], words, strict=False)
        if not word.startswith("-") and previous not in valued
    )
