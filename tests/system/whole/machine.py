"""A host that boots its own kernel from its own disk, with udev, modules and a watchdog."""

import contextlib
import os
import re
import shutil
import signal
import struct
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from tests.support import lab
from tests.support.cache import cached, run
from tests.support.debian import SUITE
from tests.support.waiting import wait_for
from tests.system.apps.debian_system import WITHIN, DebianSystem
from tests.system.lab.container_host import read_journal
from tests.system.lab.machines import LAN, OUT
from tests.system.whole import firewall
from tests.system.whole.kernels import kernel

MEMORY_MIB = 2048
WITNESS_NICENESS = 5
"""On two cores the witness shares one with a host, and gets a quarter of it when both are busy."""
_COMMAND_LINE = (
    f"mem={MEMORY_MIB}M root=/dev/ubda ro quiet net.ifnames=0 con=null con0=null,fd:1 "
    # This driver needs a helper outside the machine. Without it, softdog is /dev/watchdog.
    "initcall_blacklist=harddog_miscdev_init"
)
_RESTART = re.compile("reboot: Restarting system|softdog: Initiating system reboot")


class WholeMachine(DebianSystem):
    """A user-mode Linux. Use `new_disk` before the first boot, and `discard` at the end."""

    def __init__(self, folder: Path, namespace: str, name: str, octet: int) -> None:
        super().__init__(folder, namespace, name, octet)
        self.pid_file = self._room / "pid"
        """Holds the number of the kernel's process group."""
        self._console = folder / f"{name}.console"
        self._paused_for = self._room / "paused"
        self._switch = threading.RLock()

    @property
    def powered(self) -> bool:
        return self._process is not None and self._process.poll() is None

    @property
    def console(self) -> str:
        """What the kernel has printed in all boots."""
        return self._console.read_text(errors="replace")

    @property
    def restarts(self) -> int:
        """How often the kernel has restarted the machine, by an order or by its watchdog."""
        return len(_RESTART.findall(self.console))

    def new_disk(self, base: Path) -> None:
        self.discard()
        (self._room / "root").mkdir(parents=True)
        self._paused_for.write_bytes(bytes(8))
        subprocess.run(["cp", "--sparse=always", base, self._image], check=True, timeout=WITHIN)
        lab.run("tune2fs", "-U", "random", str(self._image))
        with self._disk_mounted() as root:
            self._set_up(root)
            way_in = f"[Match]\nName=eth{OUT}\n[Network]\nAddress={self.address(OUT)}/24\n"
            (root / "etc/systemd/network/out.network").write_text(way_in)
            (root / firewall.RULES).write_text(firewall.rules())

    def discard(self) -> None:
        self.cut_power()
        shutil.rmtree(self._room, ignore_errors=True)

    def admit_clients(self) -> None:
        for line in self.run("ss --no-header --numeric --listening --tcp --udp").splitlines():
            protocol, _, _, _, local, *_ = line.split()
            address, _, port = local.rpartition(":")
            if address in ("0.0.0.0", "*") and port not in firewall.ports_of_manual():
                self.run(firewall.opening(port, protocol))

    def boot(self) -> None:
        """Switch the machine on unless it is restarting by itself, and wait until it has booted."""
        with self._switch:
            self._log_out()
            if not self.powered:
                self.cut_power()  # a kernel that has crashed leaves processes behind
                self._switch_on()
        self._log_in()
        self.does("systemctl is-system-running --wait")

    def shut_down(self, *, within: float) -> None:
        """Type `reboot`, and wait until the kernel starts anew. The machine keeps its power."""
        before = self.restarts
        self.does("reboot")
        wait_for(lambda: self.restarts > before, f"{self.name} restarts", within)

    def cut_power(self) -> None:
        """The machine loses its memory, with all that it has not written to its disk."""
        with self._switch:
            if self._process is not None:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(self._process.pid, signal.SIGKILL)
                self._process.wait(WITHIN)
                self._process = None
            self._log_out()

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """The machine and its clocks stand still, as those of a suspended KVM guest do."""
        process = self._process
        process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WNOWAIT)
        began = time.monotonic_ns()
        try:
            yield
        finally:
            with self._paused_for.open("r+b", buffering=0) as file:
                (earlier,) = struct.unpack("q", file.read())
                os.pwrite(file.fileno(), struct.pack("q", earlier + time.monotonic_ns() - began), 0)
            process.send_signal(signal.SIGCONT)

    def journal(self) -> str:
        if self.powered:
            with contextlib.suppress(subprocess.TimeoutExpired):
                done = self._over_ssh("journalctl --output=short-precise", 60)
                if done.returncode == 0:
                    return done.stdout.decode(errors="replace")
            self.cut_power()
        with self._disk_mounted() as root:
            return read_journal(root)

    def _switch_on(self) -> None:
        # The kernel and its processes take turns, which is twice as fast on one processor.
        processors = sorted(os.sched_getaffinity(0))
        argv = ["taskset", "--cpu-list", str(processors[self.octet % len(processors)])]
        niceness = WITNESS_NICENESS if self.name == "witness" else 0
        argv += ["nice", f"--adjustment={niceness}"]
        argv += ["env", f"LD_PRELOAD={_paused_clock()}", f"PAUSED_FOR={self._paused_for}"]
        argv += [kernel(SUITE).program, *_COMMAND_LINE.split()]
        argv += [f"umid={self.name}", f"ubda={self._image}"]
        for net in (LAN, OUT):
            argv.append(f"eth{net}=tuntap,{self._tap(net)},fe:fd:0:0:{net}:{self.octet}")
        with lab.inside(self.namespace), self._console.open("ab") as console:
            self._process = subprocess.Popen(
                argv,
                stdin=subprocess.DEVNULL,
                stdout=console,
                stderr=console,
                # Its memory is a file in TMPDIR, which must not be on a disk.
                env={"PATH": os.environ["PATH"], "TMPDIR": "/dev/shm", "HOME": str(self._room)},
                start_new_session=True,
            )
        self.pid_file.write_text(str(self._process.pid))
        # Where each session has its own share of the processor, `nice` counts only within it.
        with contextlib.suppress(FileNotFoundError):
            Path(f"/proc/{self._process.pid}/autogroup").write_text(str(niceness))


def _paused_clock() -> Path:
    source = Path(__file__).with_name("paused_clock.c")
    with cached("paused-clock", source.read_text()) as (folder, missing):
        if missing:
            run("gcc", "-O2", "-shared", "-fPIC", "-Wl,-z,now", "-o", folder / "clock.so", source)
    return folder / "clock.so"
