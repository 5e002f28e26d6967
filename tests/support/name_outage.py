"""Checks during an outage of a real name server. Run in network and mount namespaces of its own."""

import asyncio
import os
import socket
import subprocess
import sys
import threading
from pathlib import Path

from holdfast import checks
from holdfast.checks import names
from holdfast.config.model import HttpCheck, TcpCheck
from holdfast.events import Health
from holdfast.local.threads import MAX_THREADS, Loop

PATIENCE = 20.0
silent = threading.Event()


def serve_names(server):
    """Every name has the address 127.0.0.1."""
    while True:
        asked, who = server.recvfrom(512)
        question = asked[12 : asked.index(0, 12) + 5]
        record = b"\xc0\x0c\0\1\0\1\0\0\0\0\0\4\x7f\0\0\1" if question[-3] == 1 else b""
        head = asked[:2] + b"\x81\x80\0\1\0" + bytes([bool(record)]) + b"\0\0\0\0"
        if not silent.is_set():
            server.sendto(head + question + record, who)


async def answer(reader, writer):
    await reader.readline()
    writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
    writer.close()


async def main():
    loop = asyncio.get_running_loop()
    server = await asyncio.start_server(answer, "127.0.0.1", 80)
    known = [
        TcpCheck(host="shop.test", port=80, deadline=PATIENCE),
        HttpCheck(url="http://shop.test/", deadline=PATIENCE),
    ]
    unseen = TcpCheck(host="new.test", port=80, deadline=PATIENCE)
    assert (await names.resolve("shop.test", PATIENCE))[1] == []

    silent.set()
    stuck = [loop.create_task(loop.getaddrinfo("bus.test", 1)) for _ in range(3 * MAX_THREADS)]
    for check in known * 20:
        result = await checks.run(check, prepare_within=0.1)
        assert (result.health, result.alive) == (Health.UNKNOWN, True), result
        assert "shop.test cannot be resolved" in result.reason
    result = await checks.run(unseen, prepare_within=0.1)
    assert (result.health, result.alive) == (Health.UNKNOWN, False), result
    assert len(os.listdir("/proc/self/task")) <= MAX_THREADS + 5
    async with asyncio.timeout(PATIENCE):
        await asyncio.to_thread(int)
        await loop.getaddrinfo("localhost", 1)
        assert (await checks.run(TcpCheck(host="localhost", port=80, deadline=PATIENCE))).ok
    assert not any(task.done() for task in stuck)

    server.close()
    for check in known:
        assert (await checks.run(check, prepare_within=0.1)).health is Health.FAILED


def own_resolver(folder):
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    for name, text in {
        "resolv.conf": "nameserver 127.0.0.53\noptions timeout:30 attempts:5\n",
        "hosts": "127.0.0.1 localhost\n",
        "nsswitch.conf": "hosts: files dns\n",
    }.items():
        (folder / name).write_text(text)
        subprocess.run(["mount", "--bind", folder / name, f"/etc/{name}"], check=True)
    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    server.bind(("127.0.0.53", 53))
    threading.Thread(target=serve_names, args=[server], daemon=True).start()


if __name__ == "__main__":
    own_resolver(Path(sys.argv[1]))
    with asyncio.Runner(loop_factory=Loop) as runner:
        runner.run(main())
