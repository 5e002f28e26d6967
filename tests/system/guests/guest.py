"""The guest of guest.s: its disk, its domain, and the other end of its serial port."""

import contextlib
import re
import socket
import subprocess
import threading
import time
from pathlib import Path

from tests.system.storage.ear import PORT, Ear, Told

HERE = Path(__file__).parent
ROOT = HERE.parents[2]
EXAMPLES = ROOT / "docs/examples"
LIBVIRTD = str(HERE / "libvirtd")
TOOLS = ("libvirtd", "virsh", "qemu-system-x86_64", "as", "ld")
WORDS = {b"B": "began", b"W": "wrote", b"H": "halted", b"D": "deaf"}


def make_disk(image: Path) -> None:
    """16 MiB, blank but for the boot sector."""
    code = image.with_suffix(".o")
    subprocess.run(["as", "-o", code, HERE / "guest.s"], check=True, timeout=60)
    link = ["ld", "-Ttext=0x7c00", "--entry=0x7c00", "--oformat=binary", "-o", str(image)]
    subprocess.run([*link, code], check=True, timeout=60)
    with image.open("r+b") as file:
        file.truncate(16 << 20)


def domain(console: str) -> str:
    """The example, emulated and small, with its serial port connected to that address."""
    source = f'<source mode="connect" host="{console}" service="{PORT}"/>'
    text = (EXAMPLES / "vm.xml").read_text().replace('"kvm"', '"qemu"').replace(">4096<", ">16<")
    return text.replace('<serial type="pty"/>', f'<serial type="tcp">{source}</serial>')


class Console(Ear):
    """Hosts are named by their addresses. `links` has one entry for each QEMU so far."""

    def __init__(self, server: socket.socket) -> None:
        super().__init__()
        self.links: list[socket.socket] = []
        self._server = server
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        """Listen no more."""
        self._server.shutdown(socket.SHUT_RDWR)
        self._server.close()

    def press(self, key: bytes) -> None:
        """A command for the newest guest."""
        self.links[-1].sendall(key)

    def story(self, after: int = 0) -> list[str]:
        """All that it said, but for the writes."""
        return [one.what for one in self.told[after:] if one.what != "wrote"]

    def hear(self, link: socket.socket) -> None:
        """One QEMU. It may begin and end in the middle of a line."""
        with contextlib.suppress(OSError), link, link.makefile("rb") as lines:
            host = link.getpeername()[0]
            for line in lines:
                if said := re.search(rb"([BWHD])([0-9a-f]{4})\n", line):
                    self.told.append(Told(time.monotonic(), host, WORDS[said[1]], int(said[2], 16)))

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                self.links.append(self._server.accept()[0])
                threading.Thread(target=self.hear, args=[self.links[-1]], daemon=True).start()
