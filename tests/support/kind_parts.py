"""For each kind the real thing that its resource is, as seen and touched beside Holdfast."""

import contextlib
import json
import os
import signal
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from holdfast.kinds.address.network import anywhere
from holdfast.kinds.filesystem import mounts
from holdfast.kinds.ocf.section import ROOT
from tests.support.loop_device import loop_device
from tests.support.mounting import cleared, need_mounts
from tests.support.network_namespace import neighbours
from tests.volumes.tools import need, run

ADDRESS = "10.77.0.10"


@dataclass(frozen=True)
class Part:
    """`runs` is "" if it does not, else what changes whenever it is started anew."""

    section: str
    runs: Callable[[], str]
    kill: Callable[[], object]
    begin: Callable[[], object] | None = None
    """By hand; None for what nobody but Holdfast can start."""
    absent: str = ""
    """A section that names something which this node does not have."""


def _program(pid: Path) -> str:
    """When it was started, if it lives: of /proc/PID/stat what stands behind the name."""
    with contextlib.suppress(OSError, ValueError):
        fields = Path(f"/proc/{int(pid.read_text())}/stat").read_text().rpartition(")")[2].split()
        return "" if fields[0] == "Z" else fields[19]
    return ""


def _kill(pid: Path) -> None:
    os.kill(int(pid.read_text()), signal.SIGKILL)


@contextlib.contextmanager
def process(folder: Path) -> Iterator[Part]:
    """A program in the foreground."""
    pid = folder / "pid"
    section = f"""command = ["/bin/sh", "-c", "echo $$ > {pid}; exec sleep 1000"]"""
    yield Part(section, lambda: _program(pid), lambda: _kill(pid), absent='command = "nothing"')


@contextlib.contextmanager
def command(folder: Path) -> Iterator[Part]:
    """A daemon with scripts of its own."""
    pid = folder / "pid"
    alive = f"kill -0 $(cat {pid}) 2>/dev/null"
    start = f"{alive} || {{ setsid sleep 1000 >/dev/null 2>&1 & echo $! > {pid}; }}"
    stop = f"kill $(cat {pid}) 2>/dev/null; while {alive}; do sleep 0.05; done"
    section = f"""
start = ["/bin/sh", "-c", "{start}"]
stop = ["/bin/sh", "-c", "{stop}"]
probe = ["/bin/sh", "-c", "{alive} || exit 7"]
"""
    by_hand = ["/bin/sh", "-c", start]
    try:
        yield Part(
            section,
            lambda: _program(pid),
            lambda: _kill(pid),
            lambda: run(*by_hand),
            section.replace("/bin/sh", "nothing"),
        )
    finally:
        if _program(pid):
            _kill(pid)


@contextlib.contextmanager
def ocf(folder: Path) -> Iterator[Part]:
    """The agent that comes with resource-agents to try things with. It runs where its file is."""
    need(str(ROOT / "resource.d/heartbeat/Dummy"))
    state = folder / "dummy.state"
    yield Part(
        f'agent = "Dummy"\nparameters = {{ state = "{state}" }}',
        lambda: str(state.stat().st_ino) if state.exists() else "",
        state.unlink,
        state.touch,
        'agent = "Dummy"\nparameters = { nothing = 1 }',
    )


@contextlib.contextmanager
def address(folder: Path) -> Iterator[Part]:
    """On a network with one more machine."""
    need("ip")
    put = f"{ADDRESS}/24", "dev", "lan0"
    with neighbours(["10.77.0.1/24"], ["10.77.0.2/24"]):
        yield Part(
            f'address = "{ADDRESS}"',
            lambda: "here" if anywhere(ADDRESS) else "",
            lambda: run("ip", "address", "del", *put),
            lambda: run("ip", "address", "add", *put),
            f'address = "{ADDRESS}"\ninterface = "nothing"',
        )


@contextlib.contextmanager
def filesystem(folder: Path) -> Iterator[Part]:
    """ext4 on a disk."""
    need_mounts()
    image, point = folder / "disk.raw", folder / "root"
    image.touch()
    os.truncate(image, 16 << 20)
    run("mkfs.ext4", "-q", image)
    point.mkdir()

    def mounted() -> str:
        there = mounts.at(mounts.read(), str(point))
        return str(there.id) if there else ""

    with loop_device(image) as device, cleared(folder):
        yield Part(
            f'device = "{device}"\nmountpoint = "{point}"',
            mounted,
            lambda: run("umount", point),
            lambda: run("mount", device, point),
            f'device = "/dev/nothing"\nmountpoint = "{point}"',
        )


@contextlib.contextmanager
def volume(folder: Path) -> Iterator[Part]:
    """A shared folder. It runs while the node's storage service has it active."""
    data, memory = folder / "data", folder / "state/storage_replication/volumes.json"
    data.mkdir()

    def active() -> str:
        known = json.loads(memory.read_bytes()).get("data") if memory.exists() else None
        return str(known["mark"]) if known and known["active"] else ""

    section = f'volume = "data"\n[volumes.data]\ndriver = "directory"\npath = "{data}"'
    yield Part(section, active, lambda: (data / ".holdfast-epoch").write_text(""))


PARTS = {part.__name__: part for part in (process, command, ocf, address, filesystem, volume)}
