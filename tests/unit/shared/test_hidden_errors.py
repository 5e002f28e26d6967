"""Errors that the standard library hides are not taken for absent files or working connections."""

import asyncio
import errno
import os
import socket
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import urlparse

import pytest

from holdfast.bus.credentials import tls_context
from holdfast.bus.transport import AbortingTransport
from holdfast.kinds.filesystem import disk
from holdfast.kinds.folders import moving
from holdfast.kinds.volume.attaching import file
from holdfast.local import absent
from holdfast.storage_replication.data_path.admission import admission_of
from holdfast.storage_replication.shell.replicated.local_copy import LocalCopy


def failing(code):
    def call(*_, **__):
        raise OSError(code, os.strerror(code))

    return call


@pytest.mark.parametrize(
    "ask",
    [
        tls_context,
        admission_of,
        lambda folder: LocalCopy.of_another_record(SimpleNamespace(folder=folder), "uuid"),
        lambda _: moving._check_copyable(SimpleNamespace(paths=[])),
        file._mounted,
    ],
)
def test_a_file_that_cannot_be_examined_is_not_taken_for_absent(tmp_path, monkeypatch, ask):
    with monkeypatch.context() as patch:
        patch.setattr(os, "stat", failing(errno.EIO))
        with pytest.raises(OSError, match="Input/output"):
            ask(tmp_path)


def test_loop_devices_that_cannot_be_listed_are_not_taken_for_released(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(os, "listdir", failing(errno.EMFILE))
        patch.setattr(os, "scandir", failing(errno.EMFILE))
        with pytest.raises(OSError, match="Too many open files"):
            disk.release_loops("/volume")


@pytest.mark.parametrize("pattern", ["*", "loop*/loop/file", "*/*", "sda/*", "gone/*"])
def test_glob_finds_what_pathlib_finds(tmp_path, pattern):
    for name in ("loop1/loop/file", "loop0/loop/file", "loop2/size", "sda", ".hidden"):
        Path(tmp_path, name).parent.mkdir(parents=True, exist_ok=True)
        Path(tmp_path, name).touch()
    (tmp_path / "loop3").symlink_to("loop0")
    assert absent.glob(tmp_path, pattern) == sorted(tmp_path.glob(pattern))


@pytest.mark.parametrize("closed", [False, True])
async def test_a_write_on_a_lost_connection_does_not_harm_the_next_one(closed):
    transport = AbortingTransport(lambda: None)
    with socket.create_server(("127.0.0.1", 0)) as server:
        uri = urlparse(f"nats://127.0.0.1:{server.getsockname()[1]}")
        await transport.connect(uri, 1024, 10)
        transport.close()
        if closed:
            await transport.wait_closed()
        transport.writelines([b"PING", b"\r\n"])
        await asyncio.sleep(0)
        await transport.connect(uri, 1024, 10)
        transport.close()
        await transport.wait_closed()
