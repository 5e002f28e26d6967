"""A real Linux guest with the stock QEMU guest agent, under a libvirtd of the test's own.

    with hypervisor(tmp_path) as host:
        guest = host.define("erp", start_up=WEB, files={"/bin/systemctl": "#!/bin/sh\\n..."})
        guest.start()  # or let Holdfast start it, and then guest.wait_for_agent()
        guest.run("modprobe ext4; mke2fs /dev/vda; mount -t ext4 /dev/vda /mnt")
        urlopen(f"http://127.0.0.1:{guest.port}/")  # the guest's port 80
        host.virsh("suspend", "erp")

Inside the `with`, the calling thread is in a mount namespace with private folders for libvirt. So
are the threads and programs that it starts from then on: for them, `qemu:///system`, the hooks and
QEMU's pid files are those of this libvirtd. Start a cluster or an event loop inside the `with`.
A program that is started elsewhere gets there with the prefix `host.enter`.

The guest has busybox, qemu-ga, smartctl and mdadm (linux_image.py), and keeps nothing but its
disks across a boot. Without KVM a boot takes 4 s, and far longer under load.

| fault | how |
|---|---|
| the guest hangs | `guest.hang()` |
| it panics | `guest.spawn("echo c >/proc/sysrq-trigger")` |
| its watchdog fires | `guest.spawn("modprobe i6300esb heartbeat=2; echo >/dev/watchdog")` |
| its agent stops | `guest.spawn("killall qemu-ga; sleep 60; start-agent")` |
| QEMU freezes | `os.kill(guest.pid, signal.SIGSTOP)` |
| libvirt is away, or hangs | `host.stop()` and `host.start()`; SIGSTOP to `host.pid` |
| the NVMe disk warns | `guest.qmp("qom-set", path=NVME, property=..., value=4)` |
"""

import base64
import contextlib
import ctypes
import json
import os
import shutil
import signal
import socket
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import IO, Any

import pytest

from tests.support.waiting import gone, wait_for
from tests.system.guests import linux_image

TOOLS = ("libvirtd", "virsh", "qemu-system-x86_64", *linux_image.TOOLS)
WITHIN = 240.0
WEB = "mkdir -p /www; echo ok >/www/index.html; httpd -h /www"
"""Start-up commands for a web server at the forwarded port."""
NVME = "/machine/peripheral/nvme0"
SYSTEMCTL = """\
#!/bin/sh
[ "$2 $3" = "-- app.service" ] || exit 5
case $1 in
is-active) pidof httpd >/dev/null && echo active || { echo failed; exit 3; };;
start|restart)
    [ -e /mnt/broken ] && { echo "Job for $3 failed." >&2; exit 1; }
    [ $1 = restart ] && killall -q -9 httpd && sleep 1
    pidof httpd >/dev/null || httpd -h /www >/dev/null 2>&1;;
esac
"""
"""Stands in for `systemctl`, with the web server as app.service."""
OWN_RUN = """
mount -t tmpfs run /run; mkdir /run/libvirt; mount --bind "$1/run" /run/libvirt
ln -s libvirt/libvirtd.pid /run/libvirtd.pid
"""
"""Each host has its own /run, where recovery finds libvirtd and keeps the permit for a start."""
_CLONE_NEWNS, _CLONE_FS = 0x20000, 0x200
_PRIVATE = ("/etc", "/run", "/var/lib", "/var/log", "/var/cache")
_SETTINGS = {
    "qemu.conf": 'user = "root"\ngroup = "root"\ndynamic_ownership = 0\nremember_owner = 0\n'
    'security_driver = "none"\ncgroup_controllers = []\nnamespaces = []\nstdio_handler = "file"\n',
    "libvirtd.conf": 'auth_unix_ro = "none"\nauth_unix_rw = "none"\n',
}
_DOMAIN = """\
<domain type="qemu" xmlns:qemu="http://libvirt.org/schemas/domain/qemu/1.0">
  <name>{name}</name><memory unit="MiB">{memory}</memory><vcpu>1</vcpu>
  <os>
    <type arch="x86_64" machine="q35">hvm</type>
    <kernel>{kernel}</kernel><initrd>{folder}/initramfs</initrd>
    <cmdline>console=ttyS0 quiet mitigations=off tsc=reliable no_timer_check
      cryptomgr.notests</cmdline>
  </os>
  <features><acpi/><apic/></features>
  <on_crash>preserve</on_crash>
  <devices>
    {devices}
    <serial type="file"><source path="{folder}/console" append="on"/></serial>
    <watchdog model="i6300esb" action="pause"/><panic model="isa"/>
    <controller type="usb" model="none"/><memballoon model="none"/>
  </devices>
  <qemu:commandline>{arguments}</qemu:commandline>
</domain>
"""
_AGENT = '<channel type="unix"><target type="virtio" name="org.qemu.guest_agent.0"/></channel>'


def disk(source: Path, target: str = "vda", *, nbd: str = "", errors: str = "stop") -> str:
    """A virtio disk on a file; with `nbd`, on the export of that name at the socket `source`."""
    kind, where = "file", f'<source file="{source}"/>'
    if nbd:
        host = f'<host transport="unix" socket="{source}"/>'
        kind, where = "network", f'<source protocol="nbd" name="{nbd}">{host}</source>'
    driver = f'<driver name="qemu" type="raw" error_policy="{errors}" rerror_policy="{errors}"/>'
    return f'<disk type="{kind}">{driver}{where}<target dev="{target}" bus="virtio"/></disk>'


def blank(file: Path, size: int = 64 << 20) -> Path:
    """A sparse file for a disk."""
    with file.open("wb") as opened:
        opened.truncate(size)
    return file


class LinuxGuest:
    """A defined domain. `port` on 127.0.0.1 leads to its port 80; `xml` is its definition."""

    def __init__(self, host: Hypervisor, name: str, folder: Path, port: int) -> None:
        self.host, self.name, self.folder, self.port = host, name, folder, port
        self.xml = folder / "domain.xml"

    @property
    def pid(self) -> int:
        """Of its QEMU."""
        return int((self.host.folder / f"run/qemu/{self.name}.pid").read_text())

    @property
    def console(self) -> str:
        """All that it has printed, in every boot."""
        file = self.folder / "console"
        return file.read_text(errors="replace") if file.exists() else ""

    @property
    def boots(self) -> int:
        """How often it has come up."""
        return self.console.count("guest: up")

    def start(self) -> None:
        """Boot it, and wait for its agent."""
        self.host.virsh("start", self.name)
        self.wait_for_agent()

    def wait_for_agent(self, within: float = WITHIN) -> None:
        """The agent starts after the start-up commands."""
        ping = ("qemu-agent-command", self.name, '{"execute":"guest-ping"}')
        wait_for(lambda: self.host.virsh(*ping, check=False), lambda: self.console, within)

    def agent(self, command: str, **arguments: object) -> Any:
        """The result of a command of the guest agent."""
        return self._ask(("qemu-agent-command", "--timeout", "60"), command, arguments)

    def qmp(self, command: str, **arguments: object) -> Any:
        """The result of a command of QEMU's monitor."""
        return self._ask(("qemu-monitor-command",), command, arguments)

    def spawn(self, script: str) -> None:
        """Begin a shell script that may end the agent or the guest: it waits for a second first."""
        self.agent("guest-exec", path="/bin/setsid", arg=["sh", "-c", f"sleep 1; {script}"])

    def run(self, script: str, *, check: bool = True, within: float = WITHIN) -> str:
        """What a shell script prints. What it leaves running must redirect its output."""
        options = {"path": "/bin/sh", "arg": ["-c", f"exec 2>&1; {script}"], "capture-output": True}
        pid, status = self.agent("guest-exec", **options)["pid"], {}

        def exited() -> bool:
            status.update(self.agent("guest-exec-status", pid=pid))
            return status["exited"]

        wait_for(exited, lambda: script, within)
        said = base64.b64decode(status.get("out-data", "")).decode(errors="replace")
        assert not check or status.get("exitcode") == 0, f"{script}: {said}"
        return said

    def hang(self) -> None:
        """Its kernel stops for good, and tells no device: a panic without the panic driver."""
        before = self.console.count("Kernel panic")
        self.spawn("rmmod pvpanic_mmio pvpanic; echo c >/proc/sysrq-trigger")
        wait_for(lambda: self.console.count("Kernel panic") > before, lambda: self.console, WITHIN)

    def _ask(self, how: tuple[str, ...], command: str, arguments: Mapping[str, object]) -> Any:
        request = json.dumps({"execute": command, "arguments": arguments})
        answer = json.loads(self.host.virsh(*how, self.name, request))
        assert "return" in answer, answer
        return answer["return"]


class Hypervisor:
    """The libvirtd. Make it with `hypervisor`."""

    def __init__(self, folder: Path, namespace: str) -> None:
        self.folder = folder
        self.enter = ["nsenter", f"--mount={namespace}", f"--wd={os.getcwd()}"]
        self._daemon: subprocess.Popen[bytes] | None = None

    @property
    def pid(self) -> int:
        """Of libvirtd."""
        assert self._daemon is not None
        return self._daemon.pid

    def start(self) -> None:
        """Start libvirtd, and wait until it answers."""
        log = self.folder / "libvirtd.log"
        argv = [*self.enter, "libvirtd", "--pid-file", "/run/libvirt/libvirtd.pid"]
        with log.open("ab") as file:
            self._daemon = subprocess.Popen(argv, stdout=file, stderr=file)
        wait_for(lambda: self.virsh("uri", check=False), log.read_text, WITHIN)

    def stop(self) -> None:
        """Kill libvirtd. Its guests go on."""
        if self._daemon is not None:
            self._daemon.kill()
            self._daemon.wait(WITHIN)

    def virsh(self, *arguments: str, check: bool = True) -> str:
        """What it prints; with `check=False`, "" if it fails."""
        argv = [*self.enter, "virsh", "--quiet", "--connect", "qemu:///system", *arguments]
        done = subprocess.run(argv, capture_output=True, text=True, timeout=WITHIN, check=False)
        assert not (check and done.returncode), f"virsh {arguments}: {done.stderr}"
        return "" if done.returncode else done.stdout.strip()

    def define(
        self,
        name: str,
        *,
        files: Mapping[str, str | bytes] | None = None,
        start_up: str = "",
        disks: str | None = None,
        devices: str = "",
        nvme: bool = False,
        agent: bool = True,
        memory: int = 256,
    ) -> LinuxGuest:
        """Define a domain, without starting it.

        `files` become executables in the guest. `start_up` is a shell script for every boot, and
        must end. `disks` replaces the one blank disk (see `disk`); `devices` is more XML.
        With `nvme` it has /dev/nvme0. `memory` is in MiB.
        """
        image, folder = linux_image.built(), self.folder / "guests" / name
        folder.mkdir(parents=True, exist_ok=True)
        start_up = f"modprobe nvme\n{start_up}" if nvme else start_up
        with tempfile.TemporaryDirectory() as root:
            os.chmod(root, 0o755)
            added = linux_image.archive(Path(root), {**(files or {}), "etc/start-up": start_up})
        (folder / "initramfs").write_bytes((image / "initramfs").read_bytes() + added)
        with socket.create_server(("127.0.0.1", 0)) as free:
            guest = LinuxGuest(self, name, folder, free.getsockname()[1])
        arguments = ["-netdev", f"user,id=lan,restrict=on,hostfwd=tcp:127.0.0.1:{guest.port}-:80"]
        arguments += ["-device", "virtio-net-pci,netdev=lan,bus=pcie.0,addr=0x11,romfile="]
        if nvme:
            arguments += ["-drive", f"file={blank(folder / 'nvme.raw')},if=none,id=nv,format=raw"]
            arguments += ["-device", "nvme,id=nvme0,serial=lab1,drive=nv,bus=pcie.0,addr=0x10"]
        disks = disk(blank(folder / "disk.raw")) if disks is None else disks
        text = _DOMAIN.format(
            name=name,
            memory=memory,
            kernel=image / "kernel",
            folder=folder,
            devices=disks + devices + (_AGENT if agent else ""),
            arguments="".join(f'<qemu:arg value="{one}"/>' for one in arguments),
        )
        guest.xml.write_text(text)
        self.virsh("define", str(guest.xml))
        return guest

    def end(self) -> None:
        """Kill libvirtd and every QEMU that it has started."""
        self.stop()
        for file in self.folder.glob("run/qemu/*.pid"):
            with contextlib.suppress(OSError, ValueError):
                pid = int(file.read_text())
                if f"guest={file.stem}," in Path(f"/proc/{pid}/cmdline").read_text():
                    os.kill(pid, signal.SIGKILL)
                    wait_for(lambda pid=pid: gone(pid), lambda: "the end of QEMU", WITHIN)


@contextlib.contextmanager
def hypervisor(folder: Path) -> Iterator[Hypervisor]:
    """A running libvirtd with its files under `folder`. Skips the test without root or a tool."""
    missing = [one for one in TOOLS if shutil.which(one) is None]
    if missing or os.geteuid() != 0:
        why = f"not installed: {', '.join(missing)}" if missing else "needs root"
        pytest.skip(why)
    folder = folder / "libvirt"
    with _own_mounts() as namespace:
        for parent in map(Path, _PRIVATE):
            private, usual = folder / parent.name, parent / "libvirt"
            private.mkdir(parents=True)
            usual.mkdir(exist_ok=True)
            subprocess.run(["mount", "--bind", private, usual], check=True, timeout=60)
        for name, text in _SETTINGS.items():
            (folder / "etc" / name).write_text(text)
        (folder / "etc/hooks").mkdir()
        # Debian's libvirtd looks its default user up, which only libvirt-daemon-system creates.
        for name, entry in {"passwd": "x:0:0::/:/bin/false", "group": "x:0:"}.items():
            (folder / name).write_text(f"{Path('/etc', name).read_text()}libvirt-qemu:{entry}\n")
            subprocess.run(
                ["mount", "--bind", folder / name, f"/etc/{name}"], check=True, timeout=60
            )
        host = Hypervisor(folder, namespace)
        try:
            host.start()
            yield host
        finally:
            host.end()


def entering(host: Hypervisor, function: Callable[..., Any]) -> Callable[..., Any]:
    """The function, run in the mount namespace of that libvirtd."""
    libc = ctypes.CDLL(None)

    def enter(file: IO[str]) -> None:
        here = Path.cwd()
        assert libc.unshare(_CLONE_FS) == libc.setns(file.fileno(), _CLONE_NEWNS) == 0
        assert libc.chdir(bytes(here)) == 0

    def entered(*arguments: object) -> Any:
        namespace = host.enter[1].removeprefix("--mount=")
        with open("/proc/thread-self/ns/mnt") as home, open(namespace) as there:
            enter(there)
            try:
                return function(*arguments)
            finally:
                enter(home)

    return entered


@contextlib.contextmanager
def _own_mounts() -> Iterator[str]:
    """This thread has a mount namespace of its own meanwhile. Gives a path that names it."""
    libc, here = ctypes.CDLL(None, use_errno=True), os.getcwd()
    with open("/proc/thread-self/ns/mnt") as home:
        assert libc.unshare(_CLONE_NEWNS) == 0, os.strerror(ctypes.get_errno())
        try:
            subprocess.run(["mount", "--make-rslave", "/"], check=True, timeout=60)
            with open("/proc/thread-self/ns/mnt") as own:
                yield f"/proc/{os.getpid()}/fd/{own.fileno()}"
        finally:
            # setns refuses a thread that shares its root folder with threads started meanwhile.
            left = libc.unshare(_CLONE_FS) == 0 and libc.setns(home.fileno(), _CLONE_NEWNS) == 0
            assert left, os.strerror(ctypes.get_errno())
            os.chdir(here)
