"""Puts a running host behind a link of 40 ms and 50 Mbit/s. Not every kernel has netem."""

import contextlib
import fcntl
import os
import struct
import subprocess
from pathlib import Path

from tests.hosts.network import LAN
from tests.support import lab

ROUND_TRIP_MS, MBIT = 40, 50
_TUNSETIFF, _TAP_WITHOUT_HEADER = 0x400454CA, 0x1002


class Link:
    def __init__(self, namespace):
        self._namespace = namespace

    def ip(self, words):
        lab.run("ip", "-n", self._namespace, "link", *words.split())

    def shape(self, tap, mbit):
        queue = f"qdisc replace dev {tap} root tbf rate {mbit}mbit burst 32k latency 100ms"
        lab.run("tc", "-n", self._namespace, *queue.split())

    @contextlib.contextmanager
    def limited(self, mbit):
        self.shape("near", mbit)
        yield
        self.shape("near", MBIT)

    def cut(self):
        self.ip("set near nomaster")

    def mend(self):
        self.ip(f"set near master net{LAN}")

    def sent(self):
        """Bytes that went to the host."""
        with lab.inside(self._namespace):
            table = Path("/proc/thread-self/net/dev").read_text()
        return int(table.partition("near:")[2].split()[8])


@contextlib.contextmanager
def behind_link(host, folder):
    program, link, taps = folder / "delay", Link(host.namespace), []
    lab.run("gcc", "-O2", "-w", "-o", str(program), str(Path(__file__).with_name("delay.c")))
    with contextlib.ExitStack() as stack, lab.inside(host.namespace):
        link.ip("add there up type bridge")
        stack.callback(link.ip, "del there")
        for name, bridge in (("near", f"net{LAN}"), ("far", "there")):
            taps.append(os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK))
            stack.callback(os.close, taps[-1])
            fcntl.ioctl(
                taps[-1], _TUNSETIFF, struct.pack("16sH", name.encode(), _TAP_WITHOUT_HEADER)
            )
            link.ip(f"set {name} master {bridge} up")
            link.shape(name, MBIT)
        argv = [program, *map(str, taps), str(ROUND_TRIP_MS * 500)]
        delay = stack.enter_context(subprocess.Popen(argv, pass_fds=taps))
        stack.callback(delay.kill)
        link.ip(f"set tap{host.octet}-{LAN} master there")
        yield link
