"""What the scenario needs to know of an application, and what the clients have in common."""

import contextlib
import hashlib
import os
import select
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator

ADDRESS = "10.0.0.10/24"
"""The service address as the manual writes it. The scenario puts a free one in its place."""
PASSWORD = "correct-horse-battery"
ANSWERS_WITHIN = 5.0
"""Seconds after which a client gives a write up, and connects again."""
READS_WITHIN = 90.0


class NoAnswer(Exception):
    """The application has refused a request, or has not answered it."""


def payload(number: int) -> str:
    """The content of a write, so that an empty or a mixed-up one is not taken for it."""
    return hashlib.sha256(str(number).encode()).hexdigest() * 4


class Application(ABC):
    """One application: how it is installed and protected, and its client."""

    title: str
    packages: tuple[str, ...]
    units: tuple[str, ...]
    """The units that serve, as an administrator starts them."""
    user: str | None
    """Who owns the data. None if that is no user of the host."""
    folders: tuple[str, ...]
    """Where the data is, before `protect` and after `unprotect`."""
    configure: str
    """A script for both hosts, which leaves the application running."""
    populate: str = "true"
    """A script for the first host alone: databases, accounts and the like."""
    standby: str
    """The manual's commands for the second host."""
    command: str
    """The manual's command that protects the application."""
    promise: str
    """The answer that the client takes as a promise to keep a write."""
    unsaved = 0
    """How many of the last acknowledged writes the application may lose with the power."""
    pause = 0.1
    """Seconds from one write to the next, which leave the hosts some processor time."""

    def __init__(self) -> None:
        self.faults: list[str] = []
        """What the client has seen go wrong, other than a lost write."""
        self._session: Session | None = None

    @contextlib.contextmanager
    def surroundings(self, site) -> Iterator[None]:
        """What the application needs beside its hosts, from before `configure` on."""
        yield

    def once_protected(self, owner) -> None:  # noqa: B027
        """What an administrator changes later."""

    @abstractmethod
    def write(self, address: str, number: int) -> None:
        """Returns if the application has promised to keep the write. Raises NoAnswer, OSError."""

    @abstractmethod
    def read(self, address: str, owner, promised: set[int]) -> dict[int, str]:
        """Every write that the application has. Raises NoAnswer, OSError."""

    def start_by_hand(self) -> str:
        """A script that starts the application without Holdfast, and fails unless it runs."""
        checks = "".join(f"; systemctl is-active {unit}" for unit in self.units)
        return f"set -e; systemctl start {' '.join(self.units)}{checks}"

    def ask(self, argv: list[str], request: str) -> str:
        """One line to a client program that stays connected, and its one line of answer."""
        self._session = self._session or Session(argv)
        return self._session.ask(request)

    def disconnect(self) -> None:
        """The next write connects again."""
        if self._session is not None:
            self._session.end()
            self._session = None


class Session:
    """A client program that reads requests from a pipe."""

    def __init__(self, argv: list[str]) -> None:
        pipe = subprocess.PIPE
        self._process = subprocess.Popen(
            argv, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, bufsize=0
        )

    def ask(self, request: str) -> str:
        self._process.stdin.write(f"{request}\n".encode())
        deadline, answer, out = time.monotonic() + ANSWERS_WITHIN, b"", self._process.stdout
        while not answer.endswith(b"\n"):
            ready, _, _ = select.select([out], [], [], max(0, deadline - time.monotonic()))
            if not ready or not (more := os.read(out.fileno(), 4096)):
                raise NoAnswer(answer.decode(errors="replace") or "no answer")
            answer += more
        return answer.decode(errors="replace").strip()

    def end(self) -> None:
        with self._process:
            self._process.kill()


def output(argv: list[str], within: float = READS_WITHIN, given: bytes = b"") -> bytes:
    """What a client program prints. Raises NoAnswer."""
    try:
        done = subprocess.run(argv, input=given, capture_output=True, timeout=within)
    except subprocess.TimeoutExpired as error:
        raise NoAnswer(f"{argv[0]} has not ended within {within:g} s") from error
    if done.returncode:
        raise NoAnswer((done.stderr or done.stdout)[-500:].decode(errors="replace"))
    return done.stdout


def expect(answer: str, promise: str) -> None:
    """Raises NoAnswer unless the answer is the promise."""
    if answer != promise:
        raise NoAnswer(answer)


def rows(text: bytes) -> dict[int, str]:
    """Of words that are a number and its content in turn."""
    words = text.decode().split()
    return dict(zip(map(int, words[::2]), words[1::2], strict=True))
