"""The question about a guest's open requests, put to a real QEMU with a vhost-user disk.

The guest is a boot sector that reads its disk in a loop, and writes a dot after each read.
"""

import asyncio
import json
from contextlib import AsyncExitStack
from types import SimpleNamespace

import pytest

from holdfast.kinds.vm.watch import VmWatcher
from tests.support.waiting import until
from tests.system.volumes.tools import need

READER = bytes.fromhex(
    "31c0 8ed8 8ec0 fb"  # segments at 0, interrupts on
    "b80102 b90100 ba8000 bb0080 cd13"  # BIOS: read the first sector
    "b02e e6e9 f4 ebeb"  # a dot to the debug console, wait for the timer, again
)
QEMU = (
    "qemu-system-x86_64 -nodefaults -display none -m 32 -machine memory-backend=m "
    "-object memory-backend-memfd,id=m,size=32M,share=on -debugcon file:dots "
    "-qmp unix:qmp,server=on,wait=off "
)
BACK_END = (
    "qemu-storage-daemon --blockdev driver=file,node-name=f,filename=disk --pidfile ready "
    "--export vhost-user-blk,id=e,node-name=f,addr.type=unix,addr.path=vhost,writable=on"
)
DISKS = {
    "vhost-user": "-chardev socket,id=c,path=vhost -device vhost-user-blk-pci,chardev=c",
    "virtio-blk": "-drive if=none,id=d,format=raw,file=disk -device virtio-blk-pci,drive=d",
}


@pytest.mark.parametrize("disk", DISKS)
async def test_only_qemus_own_queues_are_examined_and_the_disk_goes_on(tmp_path, monkeypatch, disk):
    need("qemu-system-x86_64", "qemu-storage-daemon")
    monkeypatch.chdir(tmp_path)  # the path of a socket must be short
    (tmp_path / "disk").write_bytes((READER.ljust(510, b"\0") + b"\x55\xaa").ljust(8 << 20, b"\0"))
    dots, answered = tmp_path / "dots", set()
    dots.touch()

    async def start(command):
        process = await asyncio.create_subprocess_exec(*command.split())
        stack.push_async_callback(process.wait)
        stack.callback(process.kill)

    async def reads():
        before = dots.stat().st_size
        await until(lambda: dots.stat().st_size > before + 3, what="reads of the guest")

    async def ask(_verb, _domain, question):
        writer.write(f"{question}\n".encode())
        while "event" in (answer := json.loads(await reader.readline())):
            pass
        if "return" in answer:
            answered.add(json.loads(question)["execute"])
        return json.dumps(answer)

    async with AsyncExitStack() as stack:
        if disk == "vhost-user":
            await start(BACK_END)
            await until((tmp_path / "ready").exists)
        await start(QEMU + DISKS[disk])
        await reads()
        reader, writer = await asyncio.open_unix_connection("qmp")
        stack.callback(writer.close)
        await reader.readline()
        await ask("", "", '{"execute": "qmp_capabilities"}')
        watcher = VmWatcher(SimpleNamespace(domain="guest", start_timeout=60))
        await watcher._in_flight(SimpleNamespace(ask=ask))
        await reads()
    if "x-query-virtio" not in answered:
        pytest.skip("needs QEMU 7.2")
    assert ("x-query-virtio-queue-status" in answered) == (disk == "virtio-blk")
