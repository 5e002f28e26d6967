"""An example of the documentation, run as the user `reader` of a cluster."""

import asyncio
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable
from contextlib import AsyncExitStack, suppress
from pathlib import Path

import pytest

EXAMPLES = Path(__file__).parents[2] / "docs" / "examples"
NODE_PACKAGE = "@nats-io/transport-node@3"
INSTALL_WITHIN = 100.0
LINE_WITHIN = 45.0
"""Seconds. What was on its way through a server that died comes again after 30."""


class Subscriber:
    """While the context lasts; then it is killed."""

    def __init__(
        self, command: list[str], servers: list[str], key: Path | None, *, errors: bool = False
    ) -> None:
        """`errors`: what it says on standard error is kept for `ended`."""
        self._command = command
        self._errors = asyncio.subprocess.PIPE if errors else None
        path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"  # `holdfast` is there
        mine = {"NATS_URL": ",".join(servers), "HOLDFAST_NKEY": str(key or ""), "PATH": path}
        self._environment = {**os.environ, **mine}

    async def __aenter__(self) -> Subscriber:
        self._process = await asyncio.create_subprocess_exec(
            *self._command,
            env=self._environment,
            stdout=asyncio.subprocess.PIPE,
            stderr=self._errors,
            start_new_session=True,
        )
        return self

    async def __aexit__(self, *_: object) -> None:
        with suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGKILL)  # a shell has children
        await self._process.wait()
        self._process._transport.close()  # type: ignore[attr-defined]

    async def line(self) -> str:
        """What it prints next."""
        assert self._process.stdout is not None
        async with asyncio.timeout(LINE_WITHIN):
            line = await self._process.stdout.readline()
        assert line, "it has ended"
        return line.decode().rstrip("\n")

    async def prints(self, text: str) -> None:
        """Read on, up to a line with this text."""
        async with asyncio.timeout(3 * LINE_WITHIN):
            while text not in await self.line():
                pass

    async def ended(self) -> tuple[int, str]:
        """Its exit code, and what it said at last, once it ends by itself."""
        assert self._process.stderr is not None
        async with asyncio.timeout(LINE_WITHIN):
            said = await self._process.stderr.read()
            return await self._process.wait(), said.decode().rstrip().rpartition("\n")[2]


def _npm_install(folder: Path) -> None:
    """Install NATS' client for Node; where npm or its registry is missing, skip."""
    npm = shutil.which("npm")
    if npm is None or shutil.which("node") is None:
        pytest.skip("node or npm is not installed")
    quick = ["--prefer-offline", "--fetch-retries=1", "--fetch-retry-mintimeout=1000"]
    quiet = ["--no-audit", "--no-fund", "--ignore-scripts"]
    command = [npm, "install", *quick, *quiet, NODE_PACKAGE]
    try:
        done = subprocess.run(
            command, cwd=folder, capture_output=True, timeout=INSTALL_WITHIN, check=False
        )
        problem = "" if done.returncode == 0 else done.stderr.decode()[-300:]
    except subprocess.TimeoutExpired:
        problem = f"not within {INSTALL_WITHIN:.0f} s"
    if problem:
        pytest.skip(f"npm could not install {NODE_PACKAGE}: {problem}")


def node_example(parent: Path) -> list[str]:
    """The command that runs subscribe.mjs, from a new folder with its package."""
    folder = parent / "node"
    folder.mkdir()
    (folder / "package.json").write_text("{}")
    _npm_install(folder)
    return ["node", shutil.copy(EXAMPLES / "subscribe.mjs", str(folder))]


async def all_hear_of_a_failover(reader: Path, node: list[str], fail: Callable[[], object]) -> None:
    """Each example, given nothing but the folder `reader`, tells of the host that `fail` ends."""
    servers = (reader / "servers").read_text().split(",")
    assert all(url.startswith("tls://") for url in servers)
    shell = ["bash", "-c", 'bash "$@" 2>&1', "bash", str(EXAMPLES / "subscribe.sh")]
    examples = [
        ([sys.executable, str(EXAMPLES / "subscribe.py")], ["listening"], "incident_resolved"),
        ([sys.executable, str(EXAMPLES / "follow.py")], ["following"], "the failover took"),
        (node, ["listening"], "incident_resolved"),
        (shell, ["listening at"] * len(servers), "resolve {"),
    ]
    async with AsyncExitStack() as stack:
        running = []
        for command, first, last in examples:
            one = await stack.enter_async_context(Subscriber([*command, str(reader)], [], None))
            for text in first:
                await one.prints(text)
            running.append((one, last))
        await asyncio.to_thread(fail)
        for one, last in running:
            await one.prints(last)
