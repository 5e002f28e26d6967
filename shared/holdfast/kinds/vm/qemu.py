"""The QEMU process of a domain, seen and ended through the kernel: libvirt may be away or hang."""

import asyncio
import contextlib
import os
import select
import signal
import weakref
from pathlib import Path

from holdfast import clock
from holdfast.kinds.vm.judgement import Thread
from holdfast.local import pidfds, proctable
from holdfast.workloads import processes
from holdfast.workloads.footprint import Footprint

PID_FILES = Path("/run/libvirt/qemu")
MAX_THREADS = 1024


class Qemu:
    """Held by a pidfd, so a signal never reaches a later process with the same number."""

    def __init__(self, pid: int) -> None:
        self._fd = pidfds.of(pid)
        weakref.finalize(self, os.close, self._fd)
        self.process = processes.identify(pid)

    @property
    def ended(self) -> bool:
        """Whether all of its threads are gone."""
        poll = select.poll()
        poll.register(self._fd, select.POLLIN)
        return bool(poll.poll(0))

    def threads(self, *, only_main: bool = False) -> list[Thread]:
        """Its threads, the main one first; none if it has ended. None of these files can hang."""
        pid, found = self.process.pid, []
        with contextlib.suppress(OSError):
            others = [] if only_main else os.listdir(f"/proc/{pid}/task")[:MAX_THREADS]
            for number in dict.fromkeys([str(pid), *others]):
                with contextlib.suppress(OSError, ValueError):
                    found.append(_thread(f"/proc/{pid}/task/{number}"))
        return [] if self.ended else found

    async def stays_stopped(self, seconds: float) -> bool:
        """Whether it is stopped for so long. Returns as soon as it is not."""
        deadline = clock.monotonic() + seconds
        while any(main.stopped for main in self.threads(only_main=True)):
            if clock.monotonic() >= deadline:
                return True
            await self.ends(0.5)
        return False

    def send(self, number: signal.Signals) -> None:
        """Never waits; any thread may call it."""
        with contextlib.suppress(ProcessLookupError):
            pidfds.send_signal(self._fd, number)

    async def ends(self, within: float) -> bool:
        """Wait for its end; whether it came."""
        loop, ended = asyncio.get_running_loop(), asyncio.Event()
        own = os.dup(self._fd)  # the loop has only one reader for each descriptor
        try:
            loop.add_reader(own, ended.set)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(within):
                    await ended.wait()
        finally:
            loop.remove_reader(own)
            os.close(own)
        return self.ended


def _thread(folder: str) -> Thread:
    def read(name: str) -> str:
        with contextlib.suppress(FileNotFoundError), open(f"{folder}/{name}", "rb", 0) as file:
            return file.read(4096).decode(errors="replace")
        return ""  # not every kernel has `wchan` and `schedstat`

    name, _, rest = read("stat").partition(" (")[2].rpartition(") ")
    ran, queued = (read("schedstat") or "0 0").split()[:2]
    return Thread(name, rest[:1], read("wchan"), int(ran) / 1e9, int(queued) / 1e9)


def find(domain: str) -> Qemu | None:
    """None if none runs. Raises OSError if that cannot be told."""
    try:
        pid = int((PID_FILES / f"{domain}.pid").read_text())
        qemu = Qemu(pid)
        arguments = proctable.arguments(pid)
        program = proctable.name(pid)
    except FileNotFoundError, ProcessLookupError, ValueError:
        return None
    # The file outlives QEMU while libvirt is away, and the number may have been reused.
    names = (one.partition(",")[0] for one in arguments)
    named = f"guest={domain}" in names
    # One that is exiting has no arguments any more, but may still have writes in flight.
    exiting = not arguments and (program.startswith("qemu") or program == "kvm")
    return qemu if (named or exiting) and not qemu.ended else None


def qemu_footprint(domain: str) -> Footprint:
    """The domain's QEMU, if one runs. Raises OSError if that cannot be told."""
    qemu = find(domain)
    return Footprint(processes=frozenset([qemu.process] if qemu else []))
