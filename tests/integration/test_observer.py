"""The kernel's reports of what a control group writes and reads, and how servers open."""

import asyncio
import os
import ssl
import struct
import subprocess
import tempfile
from pathlib import Path

import pytest
from hypothesis import given, seed
from hypothesis import strategies as st

from holdfast import checks
from holdfast.checks import handshake
from holdfast.kinds.section import HandshakeCheck
from holdfast.local import cgroup, fanotify
from holdfast.local.observer import Observer, Watch
from holdfast.wire.behaviour import Opening
from tests.integration.test_database_checks import certificate
from tests.support.waiting import until

EVENTS = st.builds(
    fanotify.Event,
    st.integers(0, 2**64 - 1),
    st.integers(0, 2**22),
    st.integers(0, 2**64 - 1),
    st.binary(max_size=24).map(lambda handle: struct.pack("=Ii", len(handle), 1) + handle),
    st.binary(max_size=12).map(lambda name: name.replace(b"\0", b"")),
)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_only_the_services_own_writes_are_data():
    # Only the shell itself uses the files: a child may have ended before its event is read.
    script = """read _; read _ <app.conf; echo >volume/a; echo >cache/a
    echo >state; exec setpriv --reuid 4711 sh -c 'echo >home/letter; read _'"""
    with tempfile.TemporaryDirectory(dir="/srv") as folder:
        prepare = "chmod 755 .; mkdir -m 777 home volume cache; echo >app.conf"
        subprocess.run(["sh", "-c", prepare], cwd=folder, check=True)
        group, observer, found = cgroup.of(folder, "service"), Observer(), set()
        observer.watches["", ""] = watch = Watch([group], [f"{folder}/volume"], starting=True)
        observer.refresh()
        assert not observer.problem
        Path(folder, "of-others").touch()
        with subprocess.Popen(["sh", "-c", script], cwd=folder, stdin=subprocess.PIPE) as service:
            group.enter(service.pid)
            os.write(service.stdin.fileno(), b"\n")
            letter = Path(folder, "home/letter")
            asyncio.run(until(lambda: found.update(watch.take_data()) or str(letter) in found))
        observer.watches.clear()
        observer.refresh()
        group.remove()
    assert found == {f"{folder}/state", str(letter)}
    assert {one for one in watch.read if one.startswith(folder)} == {f"{folder}/app.conf"}


@seed(1)
@given(st.lists(EVENTS | st.just(fanotify.Event(fanotify.OVERFLOW, 0))))
def test_events_are_read_as_the_kernel_packs_them(events):
    data = b""
    for one in events:
        body = struct.pack("=2I", one.disk % 2**32, one.disk >> 32) + one.folder + one.name
        body += bytes(4 - len(body) % 4)
        info = struct.pack("=BxH", 2, 4 + len(body)) + body if one.folder else b""
        data += struct.pack("=IBxHQii", 24 + len(info), 3, 24, one.mask, -1, one.pid) + info
    assert list(fanotify.parse(data)) == events


@pytest.mark.slow
@pytest.mark.parametrize("tls", [False, True])
@pytest.mark.parametrize(
    ("greeting", "reply", "expected"),
    [
        (b"220 alpha ESMTP\r\n", b"", {"greeting": "220"}),
        (b"J\0\0\0\n5.5.5", b"", {"greeting": ""}),
        (b"", b"HTTP/1.1 403 Forbidden\r\n\r\n", {"status": 403}),
        (b"", b"AMQP\0\0\t\1", {}),
    ],
    ids=["smtp", "binary", "http", "other"],
)
async def test_a_port_is_known_by_how_it_opens(tmp_path, tls, greeting, reply, expected):
    context, heard = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER) if tls else None, []
    if context:
        context.load_cert_chain(*reversed(certificate(tmp_path)))

    class Server(asyncio.Protocol):
        def connection_made(self, transport):
            self.transport = transport
            transport.write(greeting)

        def data_received(self, data):
            heard.append(data)
            self.transport.write(reply)
            self.transport.close()

    loop = asyncio.get_running_loop()
    async with await loop.create_server(Server, "127.0.0.1", 0, ssl=context) as server:
        host, port = server.sockets[0].getsockname()
        assert await handshake.discover(host, port) == Opening(tls=tls, **expected)
        deadline = 20 if greeting else 0.2
        result = await checks.run(HandshakeCheck(host=host, port=port, tls=tls, deadline=deadline))
    assert (result.ok, result.slow) == (bool(greeting), not greeting)
    assert not (greeting and heard)
