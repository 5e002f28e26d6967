"""The whole machine: a kernel of its own under user-mode Linux, with modules and a watchdog."""

import contextlib
import json
import os
import re
import signal
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from tests.hosts import agent, firewall, images
from tests.hosts.host import WITHIN, Host
from tests.hosts.network import LAN, NETWORKS, OUT
from tests.support import lab
from tests.support.cache import cached, run
from tests.support.debian import SUITE
from tests.support.waiting import wait_for

WITNESS_NICENESS = 5
"""On two cores the witness shares one with a host, and gets a quarter of it when both are busy."""
_HERE = Path(__file__).parent
_RESTART = re.compile("reboot: Restarting system|softdog: Initiating system reboot")


class WholeMachine(Host):
    """After `new_disk`, it boots Debian from that disk, with udev and a firewall.

    Without `new_disk`, it boots within seconds on this machine's root, under an overlay in memory.
    Then it keeps only /var/lib/machine without power, sees the test's folder, and takes commands
    from an agent, which runs `bash` without `-e`.
    """

    programs = (*Host.programs, "linux.uml")
    memory = 640 << 20
    """Bytes. On this machine's root, all that it writes outside of /var/lib/machine counts too."""
    disk = 512 << 20
    """The size of /var/lib/machine in bytes."""
    systemd = False
    """Whether systemd is process 1 on this machine's root."""
    kernel: images.Kernel | None = None
    """The kernel to boot in place of the one that is installed here."""

    def __init__(self, folder: Path, namespace: str, name: str, octet: int) -> None:
        super().__init__(folder, namespace, name, octet)
        self.pid_file = self._room / "pid"
        """Holds the number of the kernel's process group."""
        self._paused_for = self._room / "paused"
        self._has_own_root = False
        self._earlier_output = 0
        for net in NETWORKS:
            lab.run("ip", "-n", namespace, "tuntap", "add", "dev", self._port(net), "mode", "tap")
            lab.run("ip", "-n", namespace, "link", "set", self._port(net), "up")
        self.plug_in(*NETWORKS)

    def new_disk(self, base: Path) -> None:
        super().new_disk(base)
        self._has_own_root, self.memory, self.kernel = True, 2 << 30, images.kernel(SUITE)
        self._paused_for.write_bytes(bytes(8))

    def _set_up(self, root: Path) -> None:
        super()._set_up(root)
        way_in = f"[Match]\nName=eth{OUT}\n[Network]\nAddress={self.address(OUT)}/24\n"
        (root / "etc/systemd/network/out.network").write_text(way_in)
        (root / firewall.RULES).write_text(firewall.rules())

    def admit_clients(self) -> None:
        for line in self.run("ss --no-header --numeric --listening --tcp --udp").splitlines():
            protocol, _, _, _, local, *_ = line.split()
            address, _, port = local.rpartition(":")
            if address in ("0.0.0.0", "*") and port not in firewall.ports_of_manual():
                self.run(firewall.opening(port, protocol))

    def boot(self) -> None:
        """Switch the machine on unless it is restarting by itself, and wait until it has booted."""
        with self._switch:
            if not self.powered:
                self.cut_power()  # a kernel that has crashed leaves processes behind
                self._switch_on()
        if self._has_own_root:
            self._log_in()
            self.does("systemctl is-system-running --wait")
        else:
            self._await_output(agent.READY)

    def does(self, command: str, *, within: float = WITHIN) -> tuple[int, str]:
        if self._has_own_root:
            return super().does(command, within=within)
        with lab.inside(self.namespace):
            link = socket.create_connection((self.address(OUT), agent.PORT), timeout=within)
        with link, link.makefile("rwb") as file:
            link.settimeout(within + 5)
            file.write(json.dumps({"command": command, "within": within}).encode() + b"\n")
            file.flush()
            code, said = json.loads(file.readline())
        return code, said

    def journal(self) -> str:
        if self.powered:
            with contextlib.suppress(subprocess.TimeoutExpired):
                done = self._over_ssh("journalctl --output=short-precise", 60)
                if done.returncode == 0:
                    return done.stdout.decode(errors="replace")
        self.cut_power()
        return super().journal()

    @property
    def restarts(self) -> int:
        """How often the kernel has restarted the machine, by an order or by its watchdog."""
        return len(_RESTART.findall(self.console))

    def shut_down(self, *, within: float) -> None:
        """Type `reboot`, and wait until the kernel starts anew. The machine keeps its power."""
        before = self.restarts
        self.does("reboot")
        wait_for(lambda: self.restarts > before, f"{self.name} restarts", within)

    def panic(self) -> None:
        """End process 1, so that the kernel panics. The machine is off afterwards."""
        with contextlib.suppress(OSError, ValueError):  # the answer may never come
            self.does("kill -INT 1", within=1)
        self._process.wait(WITHIN)
        self._await_output("Kernel panic")
        self.cut_power()

    def freeze(self) -> None:
        """Stop the kernel until `thaw`. Its processes stand still without it; its clock goes on."""
        self._process.send_signal(signal.SIGSTOP)

    def thaw(self) -> None:
        self._process.send_signal(signal.SIGCONT)

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """A machine with its own root stands still with its clocks, as a suspended guest does."""
        process = self._process
        self.freeze()
        os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WNOWAIT)
        began = time.monotonic_ns()
        try:
            yield
        finally:
            with self._paused_for.open("r+b", buffering=0) as file:
                (earlier,) = struct.unpack("q", file.read())
                os.pwrite(file.fileno(), struct.pack("q", earlier + time.monotonic_ns() - began), 0)
            process.send_signal(signal.SIGCONT)

    def _await_output(self, text: str) -> None:
        def printed() -> bool:
            ended = not self.powered
            found = text in self.console[self._earlier_output :]
            assert found or not ended, f"{self.name} has ended:\n{self.console}"
            return found

        wait_for(
            printed, lambda: f"{self.name} prints {text!r}:\n{self.console}", WITHIN, every=0.05
        )

    def _switch_on(self) -> None:
        # The kernel and its processes take turns, which is twice as fast on one processor.
        processors = sorted(os.sched_getaffinity(0))
        argv = ["taskset", "--cpu-list", str(processors[self.octet % len(processors)])]
        niceness = WITNESS_NICENESS if self.name == "witness" else 0
        argv += ["nice", f"--adjustment={niceness}"]
        if self._has_own_root:
            argv += ["env", f"LD_PRELOAD={_paused_clock()}", f"PAUSED_FOR={self._paused_for}"]
            # harddog needs a helper outside the machine. Without it, softdog is /dev/watchdog.
            options = ["root=/dev/ubda", "initcall_blacklist=harddog_miscdev_init"]
            options += ["net.ifnames=0", "con0=null,fd:1"]
        else:
            options = self._share_root()
        argv += [self.kernel.program if self.kernel else "linux.uml", "ro", "quiet", "con=null"]
        argv += [*options, f"mem={self.memory >> 20}M", f"umid={self.name}", f"ubda={self._image}"]
        # With fixed hardware addresses, a machine that boots again is found at once.
        for net in (LAN, OUT) if self._has_own_root else NETWORKS:
            argv.append(f"eth{net}=tuntap,{self._port(net)},fe:fd:0:0:{net}:{self.octet}")
        self._earlier_output = len(self.console) if self._console.exists() else 0
        # Its memory is a file in TMPDIR, which must not be on a disk.
        variables = {"PATH": os.environ["PATH"], "TMPDIR": "/dev/shm", "HOME": str(self._folder)}
        self._launch(argv, self.namespace, env=variables)
        self.pid_file.write_text(str(self._process.pid))
        # Where each session has its own share of the processor, `nice` counts only within it.
        with contextlib.suppress(FileNotFoundError):
            Path(f"/proc/{self._process.pid}/autogroup").write_text(str(niceness))

    def _share_root(self) -> list[str]:
        """Return the kernel's options for the script `boot`, and create the disk if need be."""
        if not self._image.exists():
            self._room.mkdir(exist_ok=True)
            with self._image.open("wb") as made:
                made.truncate(self.disk)
            lab.run("mkfs.ext4", "-q", "-F", str(self._image))
        given = {"name": self.name, "octet": self.octet, "folder": self._folder, "here": _HERE}
        given["PATH"] = f"{os.environ['PATH']}:/usr/sbin:/sbin"  # what `need` found, it finds
        given["environment"] = sys.prefix
        given["first"] = "systemd_init.py" if self.systemd else "agent.py"
        if self.kernel is not None:
            given["modules"] = self.kernel.modules
        root = ["root=/dev/root", "rootfstype=hostfs", "rootflags=/", f"init={_HERE}/boot"]
        return [*root, "con0=fd:0,fd:1", *(f"lab.{key}={value}" for key, value in given.items())]


def _paused_clock() -> Path:
    source = _HERE / "paused_clock.c"
    with cached("paused-clock", source.read_text()) as (folder, missing):
        if missing:
            run("gcc", "-O2", "-shared", "-fPIC", "-Wl,-z,now", "-o", folder / "clock.so", source)
    return folder / "clock.so"
