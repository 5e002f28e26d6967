"""A container that behaves as a host: a disk that lasts, reboots, FUSE and loop devices.

Its disk is an overlay in memory over this machine's root. It boots into multi-user.target.
"""

import contextlib
import errno
import fcntl
import os
import shutil
import subprocess
import threading
import time
from pathlib import Path

from tests.support import lab
from tests.system.lab.machines import BOOTS_WITHIN, HERE, LAN, OUT, SAN
from tests.system.lab.system_container import NSPAWN, SystemContainer

_BOOT = f"""
root=$1; shift
mount -t cgroup2 cgroup /sys/fs/cgroup; mount -t tmpfs run /run
exec {NSPAWN} --directory="$root" --timezone=off "$@" \
    --system-call-filter="@keyring bpf fanotify_init fanotify_mark open_by_handle_at pidfd_getfd" \
    --boot -- --unit=multi-user.target --show-status=no
"""
# With a writable /proc/sys/net, nspawn covers the host's own /sys/block with the machine's.
_BOOT_ROUTING = "export SYSTEMD_NSPAWN_API_VFS_WRITABLE=network" + _BOOT.replace(
    "--boot --", """-- sh -ec 'umount /sys/block; exec /sbin/init "$@"' init"""
)
_REBOOTS = 133
"""The exit code of systemd-nspawn that asks for another boot."""
_LOOP_CLR_FD, _LOOP_CTL_ADD, _LOOP_CTL_REMOVE = 0x4C01, 0x4C80, 0x4C81
_LOOP_NUMBERS = range(200, 1000)
"""Far above those that `losetup --find` gives to other tests."""
_BLOCKS = Path("/sys/devices/virtual/block")


class ContainerHost(SystemContainer):
    """Use `new_disk` before the first boot, and `discard` at the end."""

    powered = False
    """Stays true during a reboot."""
    loop_devices = 1
    routes = False
    """Whether the host may change its network's settings, as Docker does for its bridge."""
    tunes = False
    """Whether the host may change the queues of its own loop devices."""

    def __init__(self, folder: Path, namespace: str, name: str, octet: int) -> None:
        super().__init__(folder, namespace, name, octet)
        self._room = folder / name
        self.root = self._room / "root"
        """Its files, also while it is off."""
        self.read_only: dict[Path, Path] = {}
        """Folders of this machine, by where they appear in it."""
        self.boots = 0
        self._loops: list[int] = []
        self._mounts: int | None = None
        self._switch = threading.RLock()

    @property
    def files(self) -> Path:
        """While the host runs, its root folder as seen from outside."""
        return Path(f"/proc/{self._init()}/root")

    def new_disk(self) -> None:
        """A freshly installed system."""
        self.discard()
        self._room.mkdir()
        lab.run("mount", "-t", "tmpfs", "disk", str(self._room))
        for name in ("up", "work", "root", "block"):
            (self._room / name).mkdir()
        layers = f"lowerdir=/,upperdir={self._room}/up,workdir={self._room}/work"
        lab.run("mount", "-t", "overlay", "overlay", "-o", layers, str(self.root))
        lab.run("sh", str(HERE / "fresh-host"), str(self.root), self.name, str(self.octet))
        self._give_loops()

    def _give_loops(self) -> None:
        # Loop devices belong to the one kernel, and are told apart by paths that are the same in
        # every container. So each sees only devices of its own, in /dev and in /sys/block.
        shutil.copy(HERE / "losetup", self.root / "usr/local/sbin")
        for _ in range(self.loop_devices):
            self._loops.append(_add_loop())
            loop = f"loop{self._loops[-1]}"
            if self.tunes:
                (self._room / "block" / loop).mkdir()
            else:
                (self._room / "block" / loop).symlink_to(_BLOCKS / loop)
            node = f"b /dev/{loop} 0600 - - - {(_BLOCKS / loop / 'dev').read_text()}"
            (self.root / f"etc/tmpfiles.d/{loop}.conf").write_text(node)

    def discard(self) -> None:
        """Nothing of the machine is left."""
        self.cut_power()
        while self._loops:
            with open("/dev/loop-control") as control, contextlib.suppress(OSError):
                fcntl.ioctl(control, _LOOP_CTL_REMOVE, self._loops.pop())  # refused while in use
        self._remove_disk()

    def _remove_disk(self) -> None:
        if self._room.exists():
            lab.run("umount", "--recursive", "--lazy", str(self._room))
            self._room.rmdir()

    def boot(self) -> None:
        self.switch_on()
        self.booted()

    def switch_on(self) -> None:
        """Returns at once; `booted` waits."""
        binds = ["--bind=/dev/fuse"]
        shown = {Path("/sys/block"): self._room / "block", **self.read_only}
        binds += [f"--bind-ro={source}:{target}" for target, source in shown.items()]
        if self.tunes:
            binds += [f"--bind={_BLOCKS}/loop{one}:/sys/block/loop{one}" for one in self._loops]
        with self._switch:
            self.powered, self.boots = True, self.boots + 1
            self._start(self._boot_script(), self.root, *binds)

    def _boot_script(self) -> str:
        return _BOOT_ROUTING if self.routes else _BOOT

    def booted(self) -> None:
        super().booted()
        self._hold_mounts()

    def _init(self) -> int:
        return int((self._cgroup / "payload/init.scope/cgroup.procs").read_text().split()[0])

    def _hold_mounts(self) -> None:
        # Held until all its processes are gone: the last one would otherwise unmount a file
        # system whose FUSE server it is itself, and hang.
        self._mounts = os.open(f"/proc/{self._init()}/ns/mnt", os.O_RDONLY)

    def _release_mounts(self) -> None:
        if self._mounts is not None:
            os.close(self._mounts)
            self._mounts = None

    def shut_down(self, *, within: float) -> None:
        """`reboot`, up to the moment at which the firmware takes over. It keeps its power."""
        process = self._process
        assert process is not None
        with contextlib.suppress(OSError, ValueError):  # the answer may never come
            self.does("reboot")
        assert process.wait(within) == _REBOOTS, f"{self.name} did not end by its reboot"
        self._end()

    def cut_power(self) -> None:
        with self._switch:
            self._end()
            self.powered = False

    def journal(self) -> str:
        """Of all boots from the present disk."""
        return read_journal(self.root)

    def has_processes(self, unit: str) -> bool:
        """Whether a unit has any, as the kernel sees it from outside."""
        name, template, _ = unit.partition("@")
        folder = f"system-{name}.slice/{unit}" if template else unit
        try:
            events = self._cgroup / "payload/system.slice" / folder / "cgroup.events"
            return "populated 1" in events.read_text()
        except (OSError, AttributeError):  # it is off, or was never on
            return False

    def processes(self, argument: str) -> list[int]:
        """This machine's numbers of the host's processes that have the argument."""
        found = []
        for file in self._cgroup.glob("**/cgroup.procs"):
            with contextlib.suppress(OSError):
                for pid in file.read_text().split():
                    with contextlib.suppress(OSError):
                        if argument in Path(f"/proc/{pid}/cmdline").read_text().split("\0"):
                            found.append(int(pid))
        return sorted(found)

    def _wire(self, own: str) -> None:
        self._on_ports("del")
        for net in (LAN, SAN, OUT):
            link, port, card = ("ip", "-n", self.namespace, "link"), self._tap(net), f"eth{net}"
            peer = ("peer", card, "address", f"fe:fd:0:0:{net}:{self.octet}", "netns", own)
            lab.run(*link, "add", port, "master", f"net{net}", "up", "type", "veth", *peer)
        # systemd-networkd sets up the others.
        lab.run("ip", "-n", own, "address", "add", f"{self.address(OUT)}/24", "dev", f"eth{OUT}")
        lab.run("ip", "-n", own, "link", "set", f"eth{OUT}", "up")

    def _on_ports(self, verb: str, *more: str) -> None:
        """On those that are left: the kernel removes them some time after the machine's end."""
        for net in (LAN, SAN, OUT):
            argv = ["ip", "-n", self.namespace, "link", verb, self._tap(net), *more]
            subprocess.run(argv, capture_output=True, timeout=lab.COMMAND_TIMEOUT)

    def _end(self) -> None:
        with self._switch:
            if self._guest is None:
                return
            self._on_ports("set", "nomaster")  # nobody hears that its connections are closed
            super().cut_power()
            self._release_mounts()
            for number in self._loops:
                self._release_loop(number)

    def _release_loop(self, number: int) -> None:
        backing = _BLOCKS / f"loop{number}/loop/backing_file"
        deadline = time.monotonic() + BOOTS_WITHIN
        while backing.exists():
            with contextlib.suppress(OSError):
                # A file whose mount has ended has lost its folders. Any other is not ours to touch.
                if backing.read_text().count("/") == 1:
                    with open(f"/dev/loop{number}", "rb", buffering=0) as device:
                        fcntl.ioctl(device, _LOOP_CLR_FD)
            assert time.monotonic() < deadline, f"loop{number} of {self.name} stays in use"
            time.sleep(0.02)


def read_journal(root: Path) -> str:
    argv = ["journalctl", "--output=short-precise", "--directory", root / "var/log/journal"]
    done = subprocess.run(argv, capture_output=True, errors="replace", timeout=300)
    return done.stdout + done.stderr


def _add_loop() -> int:
    with open("/dev/loop-control") as control:
        for number in _LOOP_NUMBERS:
            try:
                return fcntl.ioctl(control, _LOOP_CTL_ADD, number)
            except OSError as error:
                if error.errno != errno.EEXIST:
                    raise
    raise AssertionError("no number is left for a loop device")
