"""Machines with real kernels, wired by several networks, whose power can be cut.

Each is a user-mode Linux (Debian: user-mode-linux, iproute2; root) with this machine's own root.
"""

import contextlib
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from tests.support import lab
from tests.support.uml import MODULES, Guest, launch
from tests.system.lab.agent import PORT
from tests.system.whole.kernels import Kernel

HERE = Path(__file__).parent
LAN, SAN, OTHER_SAN, OUT = NETWORKS = range(4)
"""The cluster's network, two of the storage, and the way in, which is never cut."""
HERE_OCTET = 254
OBSERVER = f"10.9.{OUT}.{HERE_OCTET}"
"""Of this machine."""
MEMORY = 640 << 20
"""Bytes. What a machine writes outside of its disk counts, too."""
DISK = 512 << 20
"""Bytes of what a machine keeps without power."""
BOOTS_WITHIN = 60.0


def need(*tools: str) -> None:
    """Skip by name what is missing."""
    missing = [one for one in ("linux.uml", "mkfs.ext4", *tools) if shutil.which(one) is None]
    why = f"not installed: {', '.join(missing)}" if missing else lab.unusable()
    if not why and not MODULES.exists():
        why = f"no modules of user-mode-linux in {MODULES}"
    if why:
        pytest.skip(why)


class Machine:
    """One of them: off, until it is booted. Set `memory`, `disk` (bytes) and `systemd` before."""

    board_works = True
    """Whether its fence device answers."""
    kernel: Kernel | None = None
    """The kernel to boot in place of the one that is installed here."""

    def __init__(self, folder: Path, namespace: str, name: str, octet: int) -> None:
        self.name, self.octet = name, octet
        self.memory, self.disk, self.systemd = MEMORY, DISK, False
        self._folder, self.namespace = folder, namespace
        self._disk = folder / f"{name}.img"
        self._guest: Guest | None = None
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def powered(self) -> bool:
        return self._guest is not None

    def address(self, network: int = LAN) -> str:
        """Of this machine."""
        return f"10.9.{network}.{self.octet}"

    def boot(self) -> None:
        """Power on; it takes commands when this returns."""
        if not self._disk.exists():
            with self._disk.open("wb") as made:
                made.truncate(self.disk)
            subprocess.run(["mkfs.ext4", "-q", "-F", self._disk], check=True, timeout=60)
        console = self._folder / f"{self.name}.console"
        given = {"name": self.name, "octet": self.octet, "folder": self._folder, "here": HERE}
        given["PATH"] = f"{os.environ['PATH']}:/usr/sbin:/sbin"  # what `need` found, it finds
        given["environment"] = sys.prefix
        given["first"] = "systemd_init.py" if self.systemd else "agent.py"
        program = "linux.uml"
        if self.kernel is not None:
            program, given["modules"] = self.kernel.program, self.kernel.modules
        argv = [f"mem={self.memory >> 20}M", "ro", f"umid={self.name}", f"ubda={self._disk}"]
        # With hardware addresses of their own: a machine that boots again is found at once.
        wires = [(net, f"fe:fd:0:0:{net}:{self.octet}") for net in NETWORKS]
        argv += [f"eth{net}=tuntap,{self._tap(net)},{address}" for net, address in wires]
        argv += [f"lab.{key}={value}" for key, value in given.items()]
        # The kernel and its processes take turns, which is twice as fast on one processor.
        processors = sorted(os.sched_getaffinity(0))
        processor = processors[self.octet % len(processors)]
        with lab.inside(self.namespace):
            self._process = launch(
                HERE / "boot", console, *argv, processor=processor, program=program
            )
        self._guest = Guest(self._process, console)
        self._guest.seen("ready", within=BOOTS_WITHIN)

    def run(self, command: str, *, within: float = 60.0) -> str:
        """What a shell command says. It must succeed."""
        code, said = self.does(command, within=within)
        assert code == 0, f"{self.name}: {command}: {code}\n{said}"
        return said

    def does(self, command: str, *, within: float = 60.0) -> tuple[int, str]:
        """Exit code, and what it said."""
        with lab.inside(self.namespace):
            link = socket.create_connection((self.address(OUT), PORT), timeout=within)
        with link, link.makefile("rwb") as file:
            link.settimeout(within + 5)
            file.write(json.dumps({"command": command, "within": within}).encode() + b"\n")
            file.flush()
            code, said = json.loads(file.readline())
        return code, said

    def tail(self, files: str) -> str:
        """The ends of files, if it runs."""
        return f"{self.name}:\n{self.does(f'tail -n 15 {files}')[1]}" if self._guest else ""

    def locks_memory(self, unit: str) -> bool:
        """Whether the main process of `unit` has locked pages."""
        pid = f"$(systemctl show --value --property MainPID {unit})"
        return int(self.run(f"grep VmLck /proc/{pid}/status").split()[1]) > 0

    def cut_power(self) -> None:
        """Off, at once, in the middle of everything."""
        if guest := self._guest:  # the power switch calls this from other threads
            guest.end()
            self._guest = None

    def panic(self) -> None:
        """Its kernel does, because process 1 ends."""
        with contextlib.suppress(OSError, ValueError):  # the answer may never come
            self.does("kill -INT 1", within=1)
        self.panics()

    def panics(self) -> None:
        """Wait for that. It is off afterwards."""
        assert self._process is not None
        self._process.wait(BOOTS_WITHIN)
        assert b"Kernel panic" in (self._folder / f"{self.name}.console").read_bytes()
        self.cut_power()

    def freeze(self) -> None:
        """It stands still, as a virtual machine whose host is overloaded, until `thaw`."""
        self._signal(signal.SIGSTOP)

    def thaw(self) -> None:
        """It goes on where it was."""
        self._signal(signal.SIGCONT)

    def unplug(self, *networks: int) -> None:
        """Nothing to it and nothing from it on these."""
        for net in networks:
            lab.run("ip", "-n", self.namespace, "link", "set", self._tap(net), "nomaster")

    @contextlib.contextmanager
    def receiving_at(self, network: int, rate: str) -> Iterator[None]:
        """Its port of the switch has this rate, and a buffer of 200 ms."""
        tc, port = ("tc", "-n", self.namespace, "qdisc"), ("dev", self._tap(network), "root")
        lab.run(*tc, "add", *port, "tbf", "rate", rate, "burst", "128k", "latency", "200ms")
        try:
            yield
        finally:
            lab.run(*tc, "del", *port)

    def plug_in(self, *networks: int) -> None:
        """Again."""
        for net in networks:
            bridge = ("master", f"net{net}")
            lab.run("ip", "-n", self.namespace, "link", "set", self._tap(net), *bridge)

    def _signal(self, which: signal.Signals) -> None:
        assert self._process is not None
        # The kernel alone: it traces its processes, which stand still without it.
        os.kill(self._process.pid, which)

    def _tap(self, network: int) -> str:
        return f"tap{self.octet}-{network}"


@contextlib.contextmanager
def machines(folder: Path, *names: str, kind: type[Machine] = Machine) -> Iterator[list[Machine]]:
    """They are off. Whatever runs in the end loses its power."""
    namespace = f"hf{os.getpid()}-lab"
    ip = ("ip", "-n", namespace)
    lab.run("ip", "netns", "add", namespace)
    made = [kind(folder, namespace, name, octet) for octet, name in enumerate(names, 1)]
    try:
        for net in NETWORKS:
            # Else a bridge takes a port's address, and changes it when that port goes.
            address = f"02:00:00:00:{net:02x}:{HERE_OCTET:02x}"
            lab.run(*ip, "link", "add", f"net{net}", "address", address, "type", "bridge")
            lab.run(*ip, "link", "set", f"net{net}", "up")
            for one in made:
                tap = f"tap{one.octet}-{net}"
                lab.run(*ip, "tuntap", "add", "dev", tap, "mode", "tap")
                lab.run(*ip, "link", "set", tap, "master", f"net{net}", "up")
        for net in (LAN, OUT):
            lab.run(*ip, "address", "add", f"10.9.{net}.{HERE_OCTET}/24", "dev", f"net{net}")
        lab.run(*ip, "link", "set", "lo", "up")
        yield made
    finally:
        for one in made:
            one.cut_power()
        lab.run("ip", "netns", "del", namespace)


@contextlib.contextmanager
def http_server(port: int, handler: type[BaseHTTPRequestHandler]) -> Iterator[None]:
    """A server that the machines reach at OBSERVER. The calling thread must be in their network."""
    with ThreadingHTTPServer((OBSERVER, port), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()
