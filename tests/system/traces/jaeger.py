"""Jaeger, in one process with its store in memory, and pictures of its page.

conda-forge's is from before Jaeger took OTLP. So what came by OTLP is handed on as Zipkin's JSON,
as a collector in front of it would do.
"""

import asyncio
import json
import os
import shutil
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from tests.support.collector import Received
from tests.support.nats import free_ports
from tests.support.waiting import until

READY_WITHIN = 30.0
ANSWER_WITHIN = 5.0
PICTURE_WITHIN = 60.0
ERROR = 2
"""OTLP's code for a span that failed."""


class Jaeger:
    """Runs while the context lasts."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        spans, page, *others = free_ports(8)
        self._takes, self._page = f"http://127.0.0.1:{spans}", f"http://127.0.0.1:{page}"
        names = ("admin.http", "collector.grpc-server", "collector.http-server", "http-server")
        ports = dict(zip(names, others, strict=False))
        self._options = [f"--{name}.host-port=127.0.0.1:{port}" for name, port in ports.items()]
        self._options += [
            f"--collector.zipkin.host-port=127.0.0.1:{spans}",
            f"--query.http-server.host-port=127.0.0.1:{page}",
            f"--query.grpc-server.host-port=127.0.0.1:{others[4]}",
            f"--reporter.grpc.host-port=127.0.0.1:{others[1]}",
        ]

    async def __aenter__(self) -> Jaeger:
        binary = shutil.which("jaeger-all-in-one")
        assert binary, (
            "there is no jaeger-all-in-one on the PATH: `make trace-backends` installs it"
        )
        with (self._folder / "jaeger.log").open("wb") as log:
            self._process = await asyncio.create_subprocess_exec(
                binary, *self._options, stdout=log, stderr=log
            )
        await until(self._answers, within=READY_WITHIN, what="Jaeger answers")
        return self

    async def __aexit__(self, *_: object) -> None:
        self._process.terminate()
        await asyncio.wait_for(self._process.wait(), READY_WITHIN)

    def _answers(self) -> bool:
        try:
            return "data" in _ask(f"{self._page}/api/services")
        except OSError:
            return False

    def take(self, spans: Iterable[Received]) -> None:
        """Store these."""
        body = json.dumps([_zipkin(one) for one in spans]).encode()
        headers = {"Content-Type": "application/json"}
        request = urllib.request.Request(f"{self._takes}/api/v2/spans", body, headers)
        with urllib.request.urlopen(request, timeout=ANSWER_WITHIN) as answer:
            assert answer.status == 202

    def spans(self, trace: str) -> list[dict[str, Any]]:
        """What it has of a trace, as it ended; nothing, if it does not know it."""
        try:
            found = _ask(f"{self._page}/api/traces/{trace}")["data"][0]["spans"]
        except urllib.error.HTTPError as error:
            error.close()
            return []
        return sorted(found, key=end)

    def picture(self, trace: str, to: Path) -> None:
        """Its page on a trace, as Firefox shows it. Blocks."""
        browser = shutil.which("firefox")
        assert browser, "there is no firefox on the PATH: `make trace-backends` installs it"
        libraries = str(Path(browser).parents[1] / "lib")
        mine = {"HOME": str(self._folder), "LD_LIBRARY_PATH": libraries}
        page = f"{self._page}/trace/{trace}?uiEmbed=v0"
        shot = ["--screenshot", str(to.absolute())]
        command = [browser, "--headless", "--window-size=1400,450", *shot, page]
        subprocess.run(command, env=os.environ | mine, check=True, timeout=PICTURE_WITHIN)


def end(span: dict[str, Any]) -> int:
    """When a span of Jaeger's ended, in microseconds."""
    return int(span["startTime"] + span["duration"])


def _ask(url: str) -> dict[str, Any]:
    with urllib.request.urlopen(url, timeout=ANSWER_WITHIN) as answer:
        found: dict[str, Any] = json.load(answer)
        return found


def _zipkin(received: Received) -> dict[str, Any]:
    span, tags = received.span, dict(received.attributes)
    if span.status.code == ERROR:
        tags["error"] = span.status.message
    began, ended = span.start_time_unix_nano // 1000, span.end_time_unix_nano // 1000
    told = {
        "traceId": span.trace_id.hex(),
        "id": span.span_id.hex(),
        "name": span.name,
        "timestamp": began,
        "duration": max(1, ended - began),
        "localEndpoint": {"serviceName": received.resource["service.name"]},
        "tags": tags,
        "annotations": [
            {"timestamp": event.time_unix_nano // 1000, "value": event.name}
            for event in span.events
        ],
    }
    return told | ({"parentId": span.parent_span_id.hex()} if span.parent_span_id else {})
