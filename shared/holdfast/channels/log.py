"""The log channel: appends one JSON line per notification to a file or to standard output."""

import asyncio
import sys
from pathlib import Path

import msgspec

from holdfast.channels.base import SendFailed
from holdfast.channels.section import ChannelSection
from holdfast.events import Envelope
from holdfast.events.sentences import describe
from holdfast.events.severity import command
from holdfast.local.disk_reserve import require_near_state

# Lazy, because it imports the cluster file's types, which import the channels.
lazy from holdfast.events.registry import read

MEANINGS = {"path": "a file, or `-`"}
DEADLINE = 5.0


class LogChannel(ChannelSection, frozen=True, kw_only=True, tag="log"):
    """Appends one JSON line per notification to a file; `-` is standard output."""

    path: str = "-"

    def described(self) -> str:
        """The file."""
        return f"into {self.path}"

    def open(self, secrets: Path) -> Log:
        """The sender."""
        return Log(self)


class Line(msgspec.Struct, frozen=True, kw_only=True):
    """A notification as one line of JSON. `id` is the event's: the same id is the same news."""

    time: str
    event: str
    text: str
    entity: str
    incident: str
    source: str
    id: str
    severity: str = "info"
    command: str = ""
    """What a person has to type; empty: nobody is needed."""


def line(envelope: Envelope) -> Line:
    """The notification in words."""
    return Line(
        time=envelope.time,
        event=envelope.type.split(".")[1],
        text=describe(envelope),
        entity=envelope.subject,
        incident=envelope.correlationid,
        source=envelope.source,
        id=envelope.id,
        severity=envelope.severitytext or "info",
        command=command(read(envelope)),
    )


class Log:
    """The file is opened for each line, so it may be rotated at any time."""

    attempts: int | None = 3

    def __init__(self, settings: LogChannel) -> None:
        self._path = settings.path

    async def send(self, envelope: Envelope) -> str:
        """Append the line. Raises SendFailed."""
        text = msgspec.json.encode(line(envelope)) + b"\n"
        try:
            async with asyncio.timeout(DEADLINE):
                await asyncio.to_thread(self._append, text)
        except TimeoutError as error:
            raise SendFailed(f"{self._path} took no line within {DEADLINE:g} s") from error
        except OSError as error:
            raise SendFailed(f"{self._path}: {error.strerror}") from error
        return f"written to {self._path}"

    def _append(self, text: bytes) -> None:
        if self._path == "-":
            sys.stdout.buffer.write(text)
            sys.stdout.buffer.flush()
            return
        # Unbuffered: one write, so that lines of two writers never mix.
        with Path(self._path).open("ab", buffering=0) as file:
            require_near_state(Path(self._path), len(text))
            file.write(text)
