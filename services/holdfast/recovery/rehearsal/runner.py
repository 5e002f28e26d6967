"""Runs inside the sandbox, without bus or keys: starts and checks resources by their kinds."""

import asyncio
import math
import os
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any, cast

import msgspec

from holdfast import checks
from holdfast.config.model import Resource
from holdfast.kinds import registry
from holdfast.kinds.base import ActionFailed, ResourceState, RunAction, Running
from holdfast.kinds.site import Site
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local import program_logs, programs
from holdfast.local.boot import boot_id
from holdfast.local.environment import of_resource
from holdfast.local.rehearsing import FOLDER
from holdfast.recovery import behaviour
from holdfast.recovery.rehearsal import traces, units
from holdfast.recovery.rehearsal.plan import Reply, Request
from holdfast.structs import replace
from holdfast.workloads.deadman import DeadMan

LOGS = FOLDER / "logs"
"""A log's path marks a resource's processes, so it must differ from the real one's."""
MOST_OUTPUT = 32 * 1024
"""More than a result holds, so that the result shows where it was cut."""
TIMED_OUT = 124


@dataclass(frozen=True, slots=True)
class _Started:
    kind: object
    """Kept, since its tasks end with it."""
    running: Running
    invocations: dict[str, str]


class Runner:
    """Answers one request at a time."""

    def __init__(self) -> None:
        self._started: dict[str, _Started] = {}
        self._dead_man = DeadMan()
        self._dead_man.arm(math.inf)  # there is no lease

    async def answer(self, request: Request) -> Reply:
        """Within the request's time."""
        if request.verb == "run":
            return await _run(request)
        try:
            async with asyncio.timeout(request.within):
                return await self._answer(request)
        except TimeoutError:
            return Reply(problem=f"it took longer than {request.within:.0f} s")
        except (ActionFailed, OSError) as error:
            # The node's journal has nothing of a rehearsal.
            return Reply(problem=str(error).partition(": see `journalctl")[0])

    async def _answer(self, request: Request) -> Reply:
        if request.verb == "boot":
            await units.booted()
            return Reply()
        if request.verb == "identify":
            return Reply(openings=await behaviour.identify(request.endpoints))
        config: Resource = msgspec.json.decode(request.config, type=Resource)
        match request.verb:
            case "start":
                await self._start(request, config)
            case "alive":
                await self._alive(request, config)
            case "check":
                return await _check(request, config)
            case "compare" if behaviour.is_service(config):
                found = await behaviour.compare_ports(config, request.surroundings, request.ports)
                return Reply(problem=found[0], lines=found[1])
            case "named" if behaviour.is_service(config):
                return Reply(lines=await behaviour.named(config, request.surroundings))
            case _:
                own = traces.tail(_log(request))
                if not units.RUNTIME.is_dir():
                    return Reply(lines=own)
                journal = await units.journal(request.since, request.within)
                return Reply(lines=[*journal[-traces.MOST_LINES :], *own])
        return Reply()

    async def _start(self, request: Request, config: Resource) -> None:
        LOGS.mkdir(parents=True, exist_ok=True)
        site = Site(
            node=request.node,
            boot=boot_id(),
            log=_log(request),
            dead_man=self._dead_man,
            spawned=lambda _: None,
            bus=cast(Any, None),
            volumes={},
        )
        action = RunAction(
            number=request.number,
            verb="start",
            group=request.group,
            resource=request.resource,
            epoch=request.epoch,
            known=ResourceState(state="starting", token=os.urandom(16).hex(), starts=1),
            timeout=config.start_timeout,
            incident="",
            cause="",
            patience=max(0.0, request.within - config.start_timeout),
        )
        kind = registry.make(config, site)
        running = await kind.start(action)
        self._started[request.resource] = _Started(kind, running, await _invocations(config))

    async def _alive(self, request: Request, config: Resource) -> None:
        started = self._started[request.resource]
        running = started.running
        if (running.died and running.died.is_set()) or (
            running.lives and not await running.lives()
        ):
            raise ActionFailed(running.how() or "it does not run any more")
        if await _invocations(config) != started.invocations:
            raise ActionFailed("it ended, and systemd started it again")


async def _invocations(config: Resource) -> dict[str, str]:
    return await units.invocations(config.name) if isinstance(config, SystemdResource) else {}


def _log(request: Request) -> Path:
    return LOGS / f"{request.group}.{request.resource}.log"


async def _check(request: Request, config: Resource) -> Reply:
    setting = checks.Setting.of(
        config, request.group, request.resource, request.epoch, request.node
    )
    for name, check in checks.active(config).items():
        result = await checks.run(check, setting)
        if not result.ok:
            cannot = f"the check {name} of {request.resource} cannot tell" * result.unknown
            return Reply(problem=f"{name}: {result.reason}", cannot=cannot)
    return Reply()


async def _run(request: Request) -> Reply:
    environment = of_resource(request.group, "", request.epoch, request.node)
    command = ["/bin/sh", "-c", request.command]
    ended = await programs.run(command, request.within, environment, most=MOST_OUTPUT)
    if ended.code is None:
        return Reply(code=TIMED_OUT, lines=[ended.text, f"{ended.how}\n"])
    return Reply(code=ended.code if ended.code >= 0 else 128 - ended.code, lines=[ended.text])


async def serve() -> None:
    """Until recovery hangs up."""
    program_logs.quote_in_reasons()  # a problem becomes the `detail`, which is not recorded
    runner, replies = Runner(), os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)
    while line := await asyncio.to_thread(sys.stdin.buffer.readline):
        request = msgspec.json.decode(line, type=Request)
        reply = replace(await runner.answer(request), number=request.number)
        replies.write(msgspec.json.encode(reply) + b"\n")
        replies.flush()
