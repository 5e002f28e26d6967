"""Collects the parts of `holdfast report`, removes their secrets, and packs them."""

import asyncio
import io
import tarfile
import time
from collections import deque
from importlib.metadata import version
from pathlib import Path
from typing import Any

import msgspec
import tomlkit

from holdfast import ids
from holdfast.clock import monotonic, wall_time
from holdfast.config import ClusterFile
from holdfast.config.redaction import Redactor
from holdfast.console.doctor import checks
from holdfast.console.doctor.access import PAUSE, Access, Asker
from holdfast.console.doctor.evidence import Evidence
from holdfast.console.provision.files import replacing
from holdfast.errors import HoldfastError
from holdfast.excerpts import MADE_WITHIN, Excerpt, learn_local_secrets, make_excerpt
from holdfast.history.event_log import Extent, extent, read_stream
from holdfast.wire import Refused
from holdfast.wire.inspections import MOST_EXCERPT_BYTES, ExcerptReply, ExcerptRequest

FOLDER = "holdfast-report"
MOST_EVENTS, RECORD_BYTES, PLACES_BYTES = 50_000, 48 << 20, 72 << 20
RECORD_WITHIN, PIECE_WITHIN, EXCERPT_WITHIN = 120.0, 10.0, MADE_WITHIN + 180.0
_UNANSWERED = 3
"""Requests in a row after which a place is given up."""


class Contents(msgspec.Struct, frozen=True, kw_only=True):
    """report.json. The fields are also the keys of `--json`."""

    cluster: str
    made_at: str
    version: str
    events: int
    events_changed: int
    """Those from which something was removed. Their hashes no longer hold."""
    files: list[str]
    missing: list[str]
    """What could not be had, and why."""
    complete: bool
    """Whether the status, the record and every place answered."""


class Report:
    """The files of one report, none of which has a secret once it is added."""

    def __init__(self, access: Access, evidence: Evidence, earlier: list[ClusterFile]) -> None:
        assert evidence.cluster is not None
        self._access, self._evidence, self._cluster = access, evidence, evidence.cluster
        self._redactor, self._files = Redactor(), dict[str, bytes]()
        self._missing, self._complete = list[str](), True
        self._events = self._events_changed = 0
        for one in (access.cluster, *earlier):
            self._redactor.configuration(msgspec.to_builtins(one))
        safe = self._redactor.configuration(msgspec.to_builtins(self._cluster))
        learn_local_secrets(self._redactor, access.secrets)
        self._files["cluster.toml"] = tomlkit.dumps(_without_none(safe)).encode()

    async def collect(self, asker: Asker | HoldfastError) -> None:
        """Add all that can be had."""
        found = self._redactor.tree(msgspec.to_builtins(checks.lines(self._evidence)))
        text = checks.as_text(msgspec.convert(found, list[checks.Line]), 100)
        self._files["doctor.txt"] = f"{text}\n".encode()
        self._add_json("doctor.json", {"lines": found, "places": self._evidence.examined})
        if self._evidence.running is not None:
            self._add_json("status.json", self._evidence.running.status)
        else:
            self._lacks("the status: no leader answers; cluster.toml is that of this machine")
        places = [self._add_place(asker, place) for place in self._cluster.places()]
        await asyncio.gather(self._add_record(asker), *places)

    def save(self, path: Path) -> Contents:
        """For its owner alone. Raises HoldfastError."""
        contents = Contents(
            cluster=self._cluster.cluster.name,
            made_at=wall_time(),
            version=version("holdfast"),
            events=self._events,
            events_changed=self._events_changed,
            files=sorted(self._files),
            missing=sorted(map(self._redactor.text, self._missing)),
            complete=self._complete,
        )
        self._add_json("report.json", contents)
        with replacing(path) as file, tarfile.open(fileobj=file, mode="w:gz") as tar:
            for name, content in sorted(self._files.items()):
                entry = tarfile.TarInfo(f"{FOLDER}/{name}")
                entry.size, entry.mode, entry.mtime = len(content), 0o600, int(time.time())
                tar.addfile(entry, io.BytesIO(content))
        return contents

    def _add_json(self, name: str, value: object) -> None:
        safe = self._redactor.tree(msgspec.to_builtins(value))
        self._files[name] = msgspec.json.format(msgspec.json.encode(safe)) + b"\n"

    def _lacks(self, what: str) -> None:
        self._missing.append(what)
        self._complete = False

    async def _add_record(self, asker: Asker | HoldfastError) -> None:
        """The newest events; those that were read count even if the reading fails."""
        if isinstance(asker, HoldfastError):
            self._lacks("the record: the bus cannot be reached")
            return
        kept: deque[tuple[bytes, bool]] = deque()
        size = 0
        try:
            async with asyncio.timeout(RECORD_WITHIN):
                whole = await extent(asker.bus)
                span = Extent(max(whole.first, whole.last - MOST_EVENTS + 1), whole.last)
                async for stored in read_stream(asker.bus, span, lambda _read, _all: None):
                    kept.append(self._event(stored.raw))
                    size += len(kept[-1][0])
                    while size > RECORD_BYTES:
                        size -= len(kept.popleft()[0])
            if (left := whole.last - whole.first + 1 - len(kept)) > 0 and kept:
                self._missing.append(f"the {left} oldest events: there is no room for them")
        except TimeoutError:
            self._lacks(f"the end of the record: not read within {RECORD_WITHIN:.0f} s")
        except HoldfastError as error:
            self._lacks(f"the record, or its end: {error.problem}")
        self._files["events.jsonl"] = b"".join(raw + b"\n" for raw, _ in kept)
        self._events, self._events_changed = len(kept), sum(changed for _, changed in kept)

    def _event(self, raw: bytes) -> tuple[bytes, bool]:
        """The event, and whether something was removed from it."""
        if b"\\" not in raw and not self._redactor.may_hold(raw):  # an escape would hide a secret
            return raw, False
        try:
            event = msgspec.json.decode(raw)
        except ValueError, RecursionError:
            return b'"not an event"', True
        safe = self._redactor.tree(event)
        return (raw, False) if safe == event else (msgspec.json.encode(safe), True)

    async def _add_place(self, asker: Asker | HoldfastError, place: str) -> None:
        size = min(MOST_EXCERPT_BYTES, PLACES_BYTES // len(self._cluster.places()))
        try:
            excerpt = msgspec.msgpack.decode(await self._excerpt(asker, place, size), type=Excerpt)
        except HoldfastError as error:
            self._lacks(f"logs and inputs of {place}: {error.problem}; {error.cure}")
        except msgspec.DecodeError as error:
            self._lacks(f"logs and inputs of {place}: {error}; run the report again")
        else:
            # A place does not know the secrets of earlier configurations that its inputs lack.
            for name, text in excerpt.logs.items():
                self._files[f"places/{place}/logs/{name}"] = self._redactor.text(text).encode()
            for name, content in excerpt.inputs.items():
                self._files[f"places/{place}/inputs/{name}"] = content
            self._missing += [f"{place}: {one}" for one in excerpt.missing]

    async def _excerpt(self, asker: Asker | HoldfastError, place: str, size: int) -> bytes:
        silent = self._evidence.unexamined.get(place)
        if isinstance(asker, Asker) and (silent is None or silent.answers):
            return await _fetch(asker, place, size)
        if place in self._access.states:
            own = tomlkit.dumps(_without_none(msgspec.to_builtins(self._cluster))).encode()
            return await make_excerpt(self._access.states[place], self._access.secrets, own, size)
        raise _silent(place)


async def _fetch(asker: Asker, place: str, size: int) -> bytes:
    """Piece by piece. Raises HoldfastError."""
    report, found, unanswered = ids.uuid7(), bytearray(), 0
    deadline = monotonic() + EXCERPT_WITHIN
    while unanswered < _UNANSWERED and monotonic() < deadline and len(found) <= 2 * size:
        request = ExcerptRequest(place=place, report=report, size=size, offset=len(found))
        reply = await asker.ask(request, ExcerptReply, PIECE_WITHIN)
        unanswered = unanswered + 1 if reply is None else 0
        if isinstance(reply, ExcerptReply):
            found += reply.piece
            if len(found) >= reply.total:
                return bytes(found)
        elif isinstance(reply, Refused) and not reply.transient:
            raise HoldfastError(reply.reason, place=place, cure="run the report again")
        else:
            await asyncio.sleep(PAUSE)
    raise _silent(place)


def _silent(place: str) -> HoldfastError:
    return HoldfastError("it does not answer", place=place, cure="run `holdfast report` there too")


def _without_none(tree: Any) -> Any:
    """TOML has no such value."""
    if isinstance(tree, dict):
        return {key: _without_none(one) for key, one in tree.items() if one is not None}
    return [_without_none(one) for one in tree] if isinstance(tree, list | tuple) else tree
