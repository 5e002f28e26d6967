"""Flushes through the kernel's io_uring, and in a thread where that does not work."""

import asyncio
import ctypes
import errno
import os
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from holdfast.storage_replication.blocks import ring
from holdfast.storage_replication.blocks.threads import Flusher

DEADLINE = 60.0
NO_SUCH_CALL = ctypes.c_long(-1)


@pytest.fixture
def fd(tmp_path: Path) -> Iterator[int]:
    with (tmp_path / "data").open("wb") as file:
        yield file.fileno()


@pytest.fixture
def in_thread(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The descriptors that a thread has flushed."""
    calls, real = list[int](), os.fdatasync
    monkeypatch.setattr(os, "fdatasync", lambda fd: (calls.append(fd), real(fd)))
    return calls


@pytest.fixture
async def flusher(fd: int) -> AsyncIterator[Flusher]:
    try:
        ring.Ring(fd, lambda _: None).close()
    except OSError as error:
        pytest.skip(f"no io_uring here ({error.strerror}): set kernel.io_uring_disabled=0")
    made = Flusher(fd, "data")
    made.prefer_ring()
    yield made
    made.close()


async def flushed(flusher: Flusher) -> int:
    ended: asyncio.Future[int] = asyncio.get_running_loop().create_future()
    flusher.sync(ended.set_result)
    return await asyncio.wait_for(ended, DEADLINE)


async def test_flushes_need_no_thread(flusher: Flusher, fd: int, in_thread: list[int]) -> None:
    for _ in range(3):  # more than the ring has entries
        os.write(fd, b"data")
        assert await asyncio.gather(*(flushed(flusher) for _ in range(5))) == [0] * 5
    assert (flusher.rounds, in_thread) == (6, [])


async def test_an_error_of_the_kernel_is_final(
    flusher: Flusher, fd: int, in_thread: list[int]
) -> None:
    """The descriptor leads to something that cannot be flushed, and then to the file again."""
    assert await flushed(flusher) == 0
    file, null = os.dup(fd), os.open(os.devnull, os.O_WRONLY)
    os.dup2(null, fd)
    os.close(null)
    assert await flushed(flusher) == errno.EINVAL
    os.dup2(file, fd)
    os.close(file)
    assert (await flushed(flusher), in_thread) == (errno.EINVAL, [])


async def test_without_io_uring_a_thread_flushes(
    fd: int, in_thread: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ring, "_SETUP", NO_SUCH_CALL)
    flusher = Flusher(fd, "data")
    flusher.prefer_ring()
    assert (await flushed(flusher), in_thread) == (0, [fd])
    flusher.close()


async def test_a_thread_takes_over_when_the_ring_refuses(
    flusher: Flusher, fd: int, in_thread: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as refusing:
        refusing.setattr(ring, "_ENTER", NO_SUCH_CALL)
        assert await flushed(flusher) == 0
    assert (await flushed(flusher), in_thread) == (0, [fd, fd])


async def test_a_flush_that_the_kernel_cancelled_is_repeated_in_a_thread(
    flusher: Flusher, fd: int, in_thread: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    """As when it cannot start a worker."""
    soon = asyncio.get_running_loop().call_soon
    monkeypatch.setattr(ring.Ring, "start", lambda self: soon(self._ended, errno.ECANCELED))
    assert (await flushed(flusher), in_thread) == (0, [fd])
