"""Puts a place of the lab behind a long link with jitter and loss. Not every kernel has netem."""

import contextlib
import fcntl
import os
import socket
import struct
import subprocess
from collections.abc import Iterator
from pathlib import Path

from holdfast.clock import monotonic
from tests.support.lab import LAN, Lab, inside, run

ONE_WAY, JITTER, LOSS = 0.020, 0.010, 0.01
"""Seconds, seconds more or less, and the share of frames that is lost; each in both directions."""
_SOURCE = Path(__file__).parents[1] / "apps" / "delay.c"
_TUNSETIFF, _TAP_WITHOUT_HEADER = 0x400454CA, 0x1002
_ECHO_PORT, _LOST_AFTER = 7, 0.5


@contextlib.contextmanager
def far_away(lab: Lab, place: str, folder: Path) -> Iterator[None]:
    """Meanwhile, every frame between the place and the switch crosses the link."""
    switch, port = lab.switch_port(place)
    program, taps = folder / "delay", []
    if not program.exists():
        run("gcc", "-O2", "-w", "-o", str(program), str(_SOURCE))

    def link(words: str) -> None:
        run("ip", "-n", switch, "link", *words.split())

    with contextlib.ExitStack() as stack:
        link("add there up type bridge")
        stack.callback(link, "del there")
        for name, bridge in (("near", LAN), ("far", "there")):
            with inside(switch):
                taps.append(os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK))
            stack.callback(os.close, taps[-1])
            request = struct.pack("16sH", name.encode(), _TAP_WITHOUT_HEADER)
            fcntl.ioctl(taps[-1], _TUNSETIFF, request)
            link(f"set {name} master {bridge} up")
        settings = (*taps, int(ONE_WAY * 1e6), int(JITTER * 1e6), LOSS)
        argv = [program, *map(str, settings)]
        delay = stack.enter_context(subprocess.Popen(argv, pass_fds=taps, start_new_session=True))
        stack.callback(delay.kill)
        link(f"set {port} master there")
        stack.callback(link, f"set {port} master {LAN}")
        yield
        assert delay.poll() is None, "the link ended early"


def round_trips(lab: Lab, source: str, target: str, count: int) -> list[float]:
    """Send `count` datagrams there and back, and return the seconds of those that arrived."""
    with inside(lab.namespace(source)):
        here = socket.socket(type=socket.SOCK_DGRAM)
    with inside(lab.namespace(target)):
        there = socket.socket(type=socket.SOCK_DGRAM)
    times = []
    with here, there:
        there.bind((lab.address(target), _ECHO_PORT))
        here.settimeout(_LOST_AFTER)
        there.settimeout(_LOST_AFTER)
        for _ in range(count):
            began = monotonic()
            with contextlib.suppress(TimeoutError):
                here.sendto(b"?", there.getsockname())
                there.sendto(*there.recvfrom(1))
                here.recv(1)
                times.append(monotonic() - began)
    return times


def traffic(lab: Lab, place: str) -> tuple[int, int]:
    """Return the bytes of all frames that a place has received and sent on `lan`."""
    with inside(lab.namespace(place)):
        table = Path("/proc/thread-self/net/dev").read_text()
    counts = table.partition(f" {LAN}:")[2].split()
    return int(counts[0]), int(counts[8])
