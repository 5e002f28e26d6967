"""Takes the steps of `holdfast group sync` from an operator, and runs the program `sync.steps`."""

import asyncio
import contextlib
import hashlib
import logging
import os
import sys
from collections import Counter
from collections.abc import Callable, Iterator, Mapping

import msgspec

from holdfast.events import Draft
from holdfast.events.fields import node_entity
from holdfast.ids import uuid7
from holdfast.local import image, programs
from holdfast.local.environment import clean_environment
from holdfast.recovery import behaviour
from holdfast.recovery.shell.groups.actor import Actor
from holdfast.recovery.shell.readiness import reader, settings
from holdfast.recovery.sync.job import Done, Job, journal_file
from holdfast.service import Runtime
from holdfast.wire import Acknowledged, Refused
from holdfast.wire.audit import CommandRequest
from holdfast.wire.changes import request_event
from holdfast.wire.file_sync import (
    COMMAND,
    MOST_BYTES,
    PIECE_BYTES,
    STEP_WITHIN,
    Failed,
    Fetch,
    Piece,
)

Request = Piece | Fetch | CommandRequest
MOST_KEPT, KEPT_FOR = 16, 120.0
"""Of the steps that wait for their request, and of the results; and their seconds."""
_PROGRAM = "holdfast.recovery.sync.steps"
_ANY_GROUP = ""
_log = logging.getLogger("holdfast.recovery")


class _Buffers:
    """Holds bytes by digest for a short time, and MOST_BYTES of them at most."""

    def __init__(self) -> None:
        self._kept: dict[str, bytearray] = {}
        self._timer: asyncio.TimerHandle | None = None

    def add(self, digest: str, offset: int, content: bytes) -> None:
        """Write at an offset. The oldest buffers make room."""
        buffer = self._kept[digest] = self._kept.pop(digest, bytearray())
        buffer[offset:] = content
        while len(self._kept) > MOST_KEPT or sum(map(len, self._kept.values())) > MOST_BYTES:
            del self._kept[next(iter(self._kept))]
        if self._timer is not None:
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(KEPT_FOR, self._kept.clear)

    def get(self, digest: str) -> bytearray | None:
        return self._kept.get(digest)


class FileSync:
    """Serves the command on one node."""

    def __init__(
        self, rt: Runtime, actors: Mapping[str, Actor], emit: Callable[[Draft], None]
    ) -> None:
        self._rt, self._actors, self._emit = rt, actors, emit
        self._secret = os.urandom(32)  # an X25519 key, without the import of `sealing`
        self._steps, self._results = _Buffers(), _Buffers()
        self._changing = Counter[str]()

    def is_changing(self, group: str) -> bool:
        """Return whether a start of the group now could read some old files and some new ones."""
        actor = self._actors.get(group)
        reads_files = actor and not actor.plan.follows and settings.comparable(actor.plan)
        return bool(reads_files and (self._changing[group] or self._changing[_ANY_GROUP]))

    async def undo_unfinished(self) -> None:
        """Put the old files back if a change was interrupted, as by a power cut."""
        if await asyncio.to_thread(os.path.lexists, journal_file()):
            with self._holding(_ANY_GROUP):
                result = await _run(b"")
            if isinstance(result, Failed):
                _log.error("%s: %s", result.problem, result.cure)
            else:
                _log.warning("an interrupted `%s` was undone", COMMAND)

    async def serve(self, request: Request) -> Acknowledged | Piece | Failed | Refused:
        """Answer a request. The gate has put the proof in, if it has verified a signature."""
        if isinstance(request, Piece):
            self._steps.add(request.digest, request.offset, request.content)
            return Acknowledged(ok=True)
        if isinstance(request, Fetch):
            if (result := self._results.get(request.digest)) is None:
                return Refused(reason="the result is gone")
            content = bytes(result[request.offset : request.offset + PIECE_BYTES])
            return Piece(digest=request.digest, offset=request.offset, content=content)
        if request.command != COMMAND:
            return Refused(reason=f"this takes an operator's signature of `{COMMAND}`")
        return await self._carry_out(request)

    async def _carry_out(self, request: CommandRequest) -> Acknowledged | Failed | Refused:
        group, name, digest = (
            request.arguments.get(key, "") for key in ("group", "step", "digest")
        )
        step = bytes(self._steps.get(digest) or b"")
        if not step or (await asyncio.to_thread(hashlib.sha256, step)).hexdigest() != digest:
            return Refused(reason="the signed step has not arrived")
        if group not in self._actors or group not in self._rt.cluster.groups:
            return Refused(reason=f"it does not run the group {group}")
        self._emit(
            Draft(id=uuid7(), data=request_event(request), entity=node_entity(self._rt.place))
        )
        actor = self._actors[group]
        job = msgspec.msgpack.encode(self._job(actor, name, step))
        if name == "replace":
            with self._holding(group):
                result = await _run(job)
                await self.undo_unfinished()
            actor.readiness.instance.files_changed()
        else:
            result = await _run(job)
        if isinstance(result, Failed):
            return result
        self._results.add(digest, 0, result.content)
        return Acknowledged(ok=True)

    @contextlib.contextmanager
    def _holding(self, group: str) -> Iterator[None]:
        self._changing[group] += 1
        try:
            yield
        finally:
            self._changing[group] -= 1

    def _job(self, actor: Actor, name: str, step: bytes) -> Job:
        rt, plan = self._rt, actor.plan
        return Job(
            step=step,
            name=name,
            group=plan.group,
            cluster=rt.cluster.cluster.name,
            node=rt.place,
            nodes=[*rt.cluster.groups[plan.group].nodes],
            secrets=str(rt.secrets),
            secret=self._secret,
            services=settings.comparable(plan),
            follows=plan.follows,
            is_owner=actor.state.phase != "stopped",
            read=actor.readiness.written.read(),
            moving=[*(plan.moving or ())],
            own=reader.own_paths(plan),
            addresses=[*behaviour.surroundings(plan.resources.values(), ()).addresses],
        )


async def _run(job: bytes) -> Done | Failed:
    environment = clean_environment() | ({image.OUTLIVED: "1"} if image.host_root() else {})
    command = [sys.executable, "-I", "-m", _PROGRAM]
    ended = await programs.run(
        command, STEP_WITHIN, environment, given=job, merged=False, most=MOST_BYTES
    )
    if ended.ok:
        with contextlib.suppress(msgspec.DecodeError):
            result: Done | Failed = msgspec.msgpack.decode(ended.output, type=Done | Failed)
            return result
    _log.error("%s has failed: %s", _PROGRAM, ended.diagnosis)
    return Failed(problem=f"its step has failed: {ended.how}", cure="see the log of recovery there")
