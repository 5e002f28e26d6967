"""For each kind the real thing that its resource is, as seen and touched beside Holdfast."""

import contextlib
import json
import os
import signal
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from holdfast.kinds.address.network import where
from holdfast.kinds.ocf.section import ROOT
from holdfast.local import block_device, mounts
from tests.support.loop_device import loop_device
from tests.support.mounting import cleared, need_mounts
from tests.support.network_namespace import neighbours
from tests.support.recovery_host import kill_workloads, workloads
from tests.support.waiting import gone
from tests.system.volumes.tools import need, run

ADDRESS = "10.77.0.10"


@dataclass(frozen=True)
class Deception:
    """`begin` makes the manager of a running resource lose sight of it. It returns a function that
    says whether the kernel still has something of the resource."""

    begin: Callable[[], Callable[[], bool]]
    section: str = ""
    """If it needs another one than the part's."""
    ready: Callable[[], bool] = lambda: True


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
    deception: Deception | None = None


def _program(pid: Path) -> str:
    """When it was started, if it lives: of /proc/PID/stat what stands behind the name."""
    with contextlib.suppress(OSError, ValueError):
        fields = Path(f"/proc/{int(pid.read_text())}/stat").read_text().rpartition(")")[2].split()
        return "" if fields[0] == "Z" else fields[19]
    return ""


def _kill(pid: Path) -> None:
    os.kill(int(pid.read_text()), signal.SIGKILL)


def forgotten(pid: Path) -> Callable[[], bool]:
    """Delete a pid file; whether its process lives."""
    number = int(pid.read_text())
    pid.unlink()
    return lambda: not gone(number)


@contextlib.contextmanager
def process(folder: Path) -> Iterator[Part]:
    """A program in the foreground."""
    pid = folder / "pid"
    marked = f'environment = {{ TEST_FOLDER = "{folder}" }}'
    script = f"env -i setsid sleep 1000 & echo $! > {folder}/worker; echo $$ > {pid}"

    def orphaned() -> Callable[[], bool]:
        _kill(pid)
        return forgotten(folder / "worker")

    yield Part(
        f'command = ["/bin/sleep", "1000"]\n{marked}',
        lambda: " ".join(map(str, workloads(folder))),
        lambda: kill_workloads(folder),
        absent='command = "nothing"',
        deception=Deception(
            orphaned,
            f'command = ["/bin/sh", "-c", "{script}; exec sleep 1000"]',
            lambda: bool(_program(pid)),
        ),
    )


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
            Deception(lambda: forgotten(pid)),
        )
    finally:
        if _program(pid):
            _kill(pid)


@contextlib.contextmanager
def ocf(folder: Path) -> Iterator[Part]:
    """The agent that comes with resource-agents to try things with. It runs where its file is."""
    need(str(ROOT / "resource.d/heartbeat/Dummy"))
    state, pid = folder / "dummy.state", folder / "pid"
    daemon = f'binfile = "/bin/sleep", cmdline_options = "1000", pidfile = "{pid}"'
    yield Part(
        f'agent = "Dummy"\nparameters = {{ state = "{state}" }}',
        lambda: str(state.stat().st_ctime_ns) if state.exists() else "",
        state.unlink,
        state.touch,
        'agent = "Dummy"\nparameters = { nothing = 1 }',
        Deception(lambda: forgotten(pid), f'agent = "anything"\nparameters = {{ {daemon} }}'),
    )


@contextlib.contextmanager
def address(folder: Path) -> Iterator[Part]:
    """On a network with one more machine."""
    need("ip")
    put = f"{ADDRESS}/24", "dev", "lan0"

    def moved() -> Callable[[], bool]:
        run("ip", "address", "add", f"{ADDRESS}/32", "dev", "lo")
        run("ip", "address", "del", *put)
        return lambda: bool(where(ADDRESS))

    with neighbours(["10.77.0.1/24"], ["10.77.0.2/24"]):
        yield Part(
            f'address = "{ADDRESS}"',
            lambda: "here" if where(ADDRESS) else "",
            lambda: run("ip", "address", "del", *put),
            lambda: run("ip", "address", "add", *put),
            f'address = "{ADDRESS}"\ninterface = "nothing"',
            Deception(moved),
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

    def detached() -> Callable[[], bool]:
        """Somebody unmounts it lazily, while a program has a file open."""
        with (point / "file").open("w") as file:
            writer = subprocess.Popen(["sleep", "1000"], stdout=file)
        stack.callback(writer.wait)
        stack.callback(writer.kill)
        run("umount", "--lazy", point)
        return lambda: block_device.held(block_device.number(str(device)))

    with loop_device(image) as device, cleared(folder), contextlib.ExitStack() as stack:
        yield Part(
            f'device = "{device}"\nmountpoint = "{point}"',
            mounted,
            lambda: run("umount", point),
            lambda: run("mount", device, point),
            f'device = "/dev/nothing"\nmountpoint = "{point}"',
            Deception(detached),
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

    def unmarked() -> Callable[[], bool]:
        (data / ".holdfast-epoch").write_text("")
        return lambda: bool(active())

    yield Part(section, active, unmarked, deception=Deception(unmarked))


PARTS = {part.__name__: part for part in (process, command, ocf, address, filesystem, volume)}
