"""Active checks against real sockets and programs."""

import asyncio
import os
import ssl
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from holdfast import checks, http_client
from holdfast.config.model import CommandCheck, HttpCheck, TcpCheck
from holdfast.local import programs
from tests.support.waiting import advance_loop, gone, until

PATIENCE = 20.0
"""Seconds after which a test gives up; nothing here takes one."""


@asynccontextmanager
async def serving(
    answer: bytes, *, hang: bool = False, tls: ssl.SSLContext | None = None
) -> AsyncIterator[tuple[int, list[bytes]]]:
    """A server that gives one answer to every connection and then closes it, or hangs."""
    requests: list[bytes] = []
    release = asyncio.Event()

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            requests.append(await reader.readuntil(b"\r\n\r\n"))
            writer.write(answer)
            await writer.drain()
            if hang:
                await release.wait()
        except ConnectionError, asyncio.IncompleteReadError:
            pass
        finally:
            writer.close()

    server = await asyncio.start_server(handle, "127.0.0.1", 0, ssl=tls)
    try:
        yield server.sockets[0].getsockname()[1], requests
    finally:
        release.set()
        server.close()
        await server.wait_closed()


async def get(port: int, path: str = "/", deadline: float = PATIENCE) -> checks.CheckResult:
    return await checks.run(HttpCheck(url=f"http://127.0.0.1:{port}{path}", deadline=deadline))


async def test_a_2xx_answer_is_ok() -> None:
    async with serving(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi") as (port, requests):
        result = await get(port, "/health?deep=1 x\N{SNOWMAN}")
    assert result.ok
    assert result.measurements["status"] == 200
    assert requests[0].startswith(b"GET /health?deep=1%20x%E2%98%83 HTTP/1.1\r\nHost: 127.0.0.1:")


async def test_a_user_and_password_sign_in_and_are_not_told() -> None:
    async with serving(b"HTTP/1.1 401 Unauthorized\r\n\r\n") as (port, requests):
        url = f"http://mon:secret%40@127.0.0.1:{port}/"
        result = await checks.run(HttpCheck(url=url, deadline=PATIENCE))
    assert b"\r\nAuthorization: Basic bW9uOnNlY3JldEA=\r\n" in requests[0]
    assert "secret" not in result.reason


async def test_interim_answers_are_passed_over() -> None:
    interim = b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\n"
    async with serving(interim + b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi") as (port, _):
        assert (await get(port)).ok
    async with serving(interim + b"HTTP/1.1 500 Oops\r\n\r\n") as (port, _):
        assert "status 500" in (await get(port)).reason


@pytest.mark.parametrize(
    ("answer", "reason"),
    [
        (b"HTTP/1.1 101 Switching Protocols\r\n\r\n", "status 101"),
        (b"HTTP/1.1 102 Processing\r\n\r\n" * 99, "no final one"),
        (b"HTTP/1.1 503 Service Unavailable\r\n\r\n", "status 503"),
        (b"HTTP/1.1 404 Not Found\r\n\r\n", "status 404"),
        (b"SSH-2.0-OpenSSH\r\n\r\n", "not HTTP"),
        (b"HTTP/1.1 2000 OK\r\n\r\n", "not HTTP"),
        (b"", "closed after 0 bytes"),
        (b"HTTP/1.1 200 OK\r\nContent-Le", "closed after 27 bytes"),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nhalf", "ended after 4 of 10 bytes"),
        (b"HTTP/1.1 200 OK\r\nX: " + b"x" * 2 * http_client.MAX_HEAD, "header is longer"),
    ],
)
async def test_anything_else_is_not(answer: bytes, reason: str) -> None:
    async with serving(answer) as (port, _):
        result = await get(port)
    assert not result.ok
    assert reason in result.reason


@pytest.mark.parametrize(
    "answer",
    [
        b"HTTP/1.0 200 OK\r\n\r\nready",
        b"HTTP/1.1 200\r\n\r\nready",
        b"HTTP/1.1 200 \x00\xff\r\n\r\nready",
        b"HTTP/1.1 200 OK\nContent-Length: 5\n\nready",
        b"HTTP/1.1 200 OK\r\nno header at all\r\n\r\nready",
        b"HTTP/1.1 200 OK\r\n indented: 1\r\nX Y : \x00\r\n\r\nready",
        b"HTTP/1.1 200 OK\r\nContent-Length: five\r\n\r\nready",
        b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\nContent-Length: 6\r\n\r\nready",
        b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nready, and more than was declared",
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: identity\r\n\r\nready",
        b"HTTP/1.1 200 OK\r\n" + b"Transfer-Encoding: chunked\r\n" * 2 + b"\r\n5 \r\nready",
    ],
)
async def test_a_healthy_server_passes_though_its_http_is_sloppy(answer: bytes) -> None:
    async with serving(answer, hang=True) as (port, _):
        check = HttpCheck(url=f"http://127.0.0.1:{port}/", contains="ready", deadline=PATIENCE)
        result = await checks.run(check)
    assert result.ok, result.reason


async def test_a_large_body_is_not_read_to_its_end() -> None:
    head = b"HTTP/1.1 200 OK\r\nContent-Length: 999999999\r\n\r\n"
    async with serving(head + b"x" * http_client.MAX_BODY, hang=True) as (port, _):
        assert (await get(port)).ok


@pytest.mark.parametrize(
    "answer", [b"", b"HTTP/1.1 200 OK\r\n", b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n"]
)
async def test_an_answer_that_hangs_is_a_failure_at_the_deadline(answer: bytes) -> None:
    async with serving(answer, hang=True) as (port, _):
        result = await get(port, deadline=0.2)
    assert not result.ok
    assert "within 0.2 s" in result.reason


@pytest.mark.parametrize(
    "url", ["http://", "http://x:99999/", "http://user:secret@:80/", "http://[::1/"]
)
async def test_an_unusable_url_is_a_failure_that_tells_no_secret(url: str) -> None:
    result = await checks.run(HttpCheck(url=url))
    assert not result.ok
    assert "secret" not in result.reason


async def test_tcp() -> None:
    async with serving(b"") as (port, _):
        assert (await checks.run(TcpCheck(host="127.0.0.1", port=port, deadline=PATIENCE))).ok
    refused = await checks.run(TcpCheck(host="127.0.0.1", port=port))
    assert not refused.ok
    assert str(port) in refused.reason


def python(code: str, *args: str) -> list[str]:
    return [sys.executable, "-c", code, *args]


async def run_command(command: list[str], deadline: float = PATIENCE) -> checks.CheckResult:
    return await checks.run(CommandCheck(command=command, deadline=deadline))


async def test_exit_zero_is_ok() -> None:
    result = await run_command(["true"])
    assert result.ok
    assert result.measurements["exit_code"] == 0


async def test_the_reason_is_the_exit_code_without_the_output() -> None:
    said = "print('x' * 10**6, flush=True); print('no quorum\\x1b', file=sys.stderr)"
    result = await run_command(python(f"import sys; {said}; exit(3)"))
    assert not result.ok
    assert result.reason == "exit 3"
    assert result.measurements["exit_code"] == 3


async def test_arguments_are_not_interpreted() -> None:
    script = "import sys; exit(sys.argv[1:] != ['$' + 'HOME', '; x'])"
    assert (await run_command(python(script, "$HOME", "; x"))).ok


async def test_a_program_that_is_not_there() -> None:
    result = await run_command(["/nowhere/check"])
    assert not result.ok
    assert "/nowhere/check" in result.reason


def family(pids: Path, then: str) -> list[str]:
    """A program that defies SIGTERM, has a child, tells both pids, and then does `then`."""
    script = f"""
        trap "" TERM
        sleep 1000 &
        echo "$$ $!" > "$1.new"
        mv "$1.new" "$1"
        {then}
    """
    return ["/bin/sh", "-c", script, "family", str(pids)]


async def test_a_hanging_program_is_killed_with_its_children(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    pids = tmp_path / "pids"
    running = asyncio.create_task(run_command(family(pids, "wait")))
    await until(pids.exists)
    members = [int(pid) for pid in pids.read_text().split()]
    assert not any(gone(pid) for pid in members)
    advance_loop(monkeypatch, PATIENCE)
    result = await running
    assert not result.ok
    assert "within 20 s" in result.reason
    await until(lambda: all(gone(pid) for pid in members))


async def test_children_left_behind_are_killed(tmp_path: Path) -> None:
    pids = tmp_path / "pids"
    result = await run_command(family(pids, "exit 0"))
    assert result.ok
    members = [int(pid) for pid in pids.read_text().split()]
    await until(lambda: all(gone(pid) for pid in members))


async def test_a_cancelled_check_leaves_nothing(tmp_path: Path) -> None:
    pids = tmp_path / "pids"
    running = asyncio.create_task(run_command(family(pids, "wait")))
    await until(pids.exists)
    descriptors = len(os.listdir("/proc/self/fd"))
    running.cancel()
    with pytest.raises(asyncio.CancelledError):
        await running
    members = [int(pid) for pid in pids.read_text().split()]
    await until(lambda: all(gone(pid) for pid in members))
    assert len(os.listdir("/proc/self/fd")) < descriptors


async def test_a_check_cancelled_twice_leaves_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As when a loop closes: nobody would end it afterwards."""
    monkeypatch.setattr(programs, "LAST_GRACE", PATIENCE)
    pids = tmp_path / "pids"
    running = asyncio.create_task(run_command(family(pids, "wait")))
    await until(pids.exists)
    descriptors = len(os.listdir("/proc/self/fd"))
    for _ in range(2):
        running.cancel()
        await asyncio.sleep(0)
    assert running.cancelled()
    leader = pids.read_text().split()[0]
    assert leader not in os.listdir("/proc")
    assert len(os.listdir("/proc/self/fd")) < descriptors
