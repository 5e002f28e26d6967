"""A web service as a process beside one nats-server, and a simulated cluster that answers it."""

import asyncio
import contextlib
import http.client
import json
import os
import ssl
import sys
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.config.load import load
from holdfast.console.provision import credentials
from holdfast.failover_decider.core.state import State
from holdfast.wire.web import PageReply, PageRequest
from tests.support.cluster import eventually
from tests.support.decider_world import World
from tests.support.nats import NatsServer

PASSWORD = "correct horse battery"


@dataclass
class Answer:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def json(self) -> Any:
        return json.loads(self.body.removeprefix(b"data: "))


def request(
    url: str, path: str, body: Any = None, *, ca: Path | None = None, **headers: str
) -> Answer:
    """Of a stream, only the first event is read. `_` in a header's name stands for `-`."""
    scheme, _, address = url.partition("://")
    link = (
        http.client.HTTPSConnection(
            address, timeout=60, context=ssl.create_default_context(cafile=ca)
        )
        if scheme == "https"
        else http.client.HTTPConnection(address, timeout=60)
    )
    sent = {"content-type": "application/json"} if body is not None else {}
    sent |= {name.replace("_", "-"): value for name, value in headers.items()}
    raw = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
    with contextlib.closing(link):
        link.request(sent.pop("method", "GET" if body is None else "POST"), path, raw, sent)
        with link.getresponse() as answer:
            streams = answer.headers.get_content_type() == "text/event-stream"
            return Answer(
                answer.status, answer.headers, answer.readline() if streams else answer.read()
            )


class WebService:
    """`python -m holdfast.web` at one place."""

    def __init__(
        self, place: str, process: asyncio.subprocess.Process, bus: Bus, log: Path
    ) -> None:
        self.place, self.process, self.bus, self.log = place, process, bus, log
        self.reply = PageReply()

    async def says(self, problem: str = "") -> PageReply:
        """Wait until it serves the page, or names this problem."""

        async def told() -> bool:
            assert self.process.returncode is None, self.log.read_text()
            with contextlib.suppress(BusError):
                subject = subjects.admin(f"web-{self.place}")
                self.reply = await self.bus.request(subject, PageRequest(), PageReply, timeout=5)
                return problem in self.reply.problem if problem else not self.reply.problem
            return False

        await eventually(told, f"the web service says {problem or 'that it serves'}")
        return self.reply


@contextlib.asynccontextmanager
async def web_service(
    config: Path, place: str, server: NatsServer, **variables: str
) -> AsyncIterator[WebService]:
    """Keys are made in `secrets` beside the cluster file. It must end in order."""
    folder = config.parent
    credentials.initialise(load(config), folder / "secrets")
    log, bus = folder / f"web-{place}.log", Bus([server.url], name="test")
    await bus.connect()
    with log.open("wb") as errors:
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "holdfast.web", "--config", config, "--place", place),
            *("--state", folder / place, "--secrets", folder / "secrets" / place),
            stderr=errors,
            env=os.environ | variables,
        )
    try:
        yield WebService(place, process, bus, log)
        process.terminate()
        assert await asyncio.wait_for(process.wait(), 60) == 0, log.read_text()
        assert "Traceback" not in log.read_text()
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.wait()
        await bus.close()


def leading(world: World) -> State:
    """The state of the decider that leads."""
    state = world.deciders[world.leader() or ""]
    assert state is not None
    return state
