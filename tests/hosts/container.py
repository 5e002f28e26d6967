"""The Debian container: systemd-nspawn on this machine's kernel, with a disk of its own."""

import contextlib
import fcntl
import os
import resource
import struct
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.hosts import images
from tests.hosts.host import WITHIN, Host, machines
from tests.hosts.loop_devices import LoopDevices
from tests.hosts.network import LAN, OUT, SAN
from tests.support import lab
from tests.support.debian import DOCKER
from tests.support.documents import ROOT
from tests.support.waiting import wait_for

# A new mount namespace copies the mounts of another suite's cluster, and keeps its volumes busy.
# They may end by themselves meanwhile, so errors are ignored. The disk is mounted in the host's
# own namespace only, so that the mount ends with the host. With a writable /proc/sys/net, which
# Docker needs, nspawn covers the host's own /sys/block with that of this machine.
_BOOT = """
grep -ls ^/run/holdfast/ /sys/block/loop*/loop/backing_file | cut -d/ -f4 |
    xargs -I{} grep '^/dev/{} ' /proc/mounts | cut -d' ' -f2 | xargs -r umount -lc || true
cut -d' ' -f2 /proc/mounts | grep ^/run/holdfast/ | xargs -r umount -lc || true
room=$1; shift
mount -o loop "$room/disk.img" "$room/root"
mount -t cgroup2 cgroup /sys/fs/cgroup; mount -t tmpfs run /run
export SYSTEMD_NSPAWN_TMPFS_TMP=0 SYSTEMD_NSPAWN_API_VFS_WRITABLE=network
exec systemd-nspawn --register=no --keep-unit --link-journal=no --resolv-conf=off --timezone=off \
    --console=read-only --directory="$room/root" "$@" \
    --system-call-filter="@keyring bpf fanotify_init fanotify_mark open_by_handle_at pidfd_getfd" \
    -- sh -ec 'umount /sys/block; exec /sbin/init "$@"' init \
    --unit=multi-user.target --show-status=no
"""
_LIMITS = ("NOFILE", "MEMLOCK", "NPROC", "SIGPENDING")
_REBOOTS = 133
"""The exit code of systemd-nspawn that asks for another boot."""
_EXT4_IOC_SHUTDOWN, _WITH_FLUSH, _WITHOUT_FLUSH = 0x8004587D, 0, 2
_PIECE = 1 << 16
_THROTTLE = Path("/sys/fs/cgroup/blkio/blkio.throttle.write_bps_device")
_TOOLS = (
    *("busybox", *DOCKER, "crun", "e2fsprogs", "fuse3", "iproute2", "libnbd-bin", "nbdkit"),
    *("nginx-light", "podman", "postgresql", "procps", "python3", "resource-agents"),
    *("rsync", "systemd-container"),
)


class DebianContainer(Host):
    programs = (*Host.programs, "mmdebstrap", "systemd-nspawn")
    capabilities = "CAP_NET_ADMIN,CAP_IPC_LOCK"
    powered = False
    """It stays true during a reboot."""
    loses_unsynced_writes = True
    """Whether a power cut loses them. Turn it off where only the test's own files would suffer."""

    def __init__(self, folder: Path, namespace: str, name: str, octet: int) -> None:
        super().__init__(folder, namespace, name, octet)
        self.read_only: dict[Path, Path] = {}
        """Folders of this machine, by the path at which the host sees them from its next boot."""
        self.boots = 0
        self._loops = LoopDevices(self._room / "block")
        self._held: tuple[int, int] | None = None

    def share_checkout(self) -> None:
        """Let the host run `sys.executable` with this checkout, from its next boot on."""
        folders = (ROOT, Path(sys.prefix), Path(sys.base_prefix))
        self.read_only |= {folder: folder for folder in folders}

    # Power

    def boot(self) -> None:
        self.switch_on()
        self.booted()

    def switch_on(self) -> None:
        """Return at once; `booted` waits."""
        own = f"{self.namespace}-{self.name}"
        with self._switch:
            self._await_disk()
            self.powered, self.boots = True, self.boots + 1
            self._cgroup = _new_cgroup(own)
            argv = ["sh", "-ec", 'echo $$ >"$0/cgroup.procs"; exec "$@"', self._cgroup]
            argv += ["unshare", "--cgroup", "--pid", "--fork", "--mount-proc"]
            argv += ["sh", "-ec", _BOOT, "boot", self._room, f"--machine={self.name}"]
            argv += [f"--capability={self.capabilities}", "--bind=/dev/fuse", *self._loops.binds()]
            argv += [f"--bind-ro={source}:{target}" for target, source in self.read_only.items()]
            for name in _LIMITS:  # no more than we have
                hard = resource.getrlimit(getattr(resource, f"RLIMIT_{name}"))[1]
                argv.append(f"--rlimit={name}={hard if hard >= 0 else 'infinity'}")
            lab.run("ip", "netns", "add", own)
            try:
                self._wire(own)
                self._launch(argv, own)
            finally:
                lab.run("ip", "netns", "del", own)  # it lasts as long as its processes

    def booted(self) -> None:
        self._log_in()
        # The mounts are held until all processes are gone: the last one would otherwise unmount
        # a file system whose FUSE server it is itself, and hang.
        mounts = os.open(f"/proc/{self._init()}/ns/mnt", os.O_RDONLY)
        self._held = mounts, os.open(self.files, os.O_RDONLY)

    def shut_down(self, *, within: float) -> None:
        """Type `reboot`, and wait until firmware would take over. The host keeps its power."""
        process = self._process
        self.does("reboot")
        assert process.wait(within) == _REBOOTS, f"{self.name} did not end by its reboot"
        self._end(keeps_power=True)

    def cut_power(self) -> None:
        """`powered` is false once nothing runs. The kernel takes some seconds more to clean up."""
        self._end(keeps_power=False)

    def _end(self, *, keeps_power: bool) -> None:
        with self._switch:
            if self._process is None:
                self.powered = keeps_power
                return
            self._on_ports("set", "nomaster")  # nobody hears that its connections are closed
            (self._cgroup / "cgroup.kill").write_text("1")
            self.powered = keeps_power
            super().cut_power()
            _remove_cgroup(self._cgroup)
            if self._held is not None:
                (mounts, root), self._held = self._held, None
                # Before a reboot, systemd would sync, but leaves that out in a container.
                lost = self.loses_unsynced_writes and not keeps_power
                how = _WITHOUT_FLUSH if lost else _WITH_FLUSH
                fcntl.ioctl(root, _EXT4_IOC_SHUTDOWN, struct.pack("I", how))
                os.close(root)
                os.close(mounts)
            self._loops.detach()

    # Processes, as this machine's kernel sees them

    def has_processes(self, unit: str) -> bool:
        name, template, _ = unit.partition("@")
        folder = f"system-{name}.slice/{unit}" if template else unit
        try:
            events = self._cgroup / "payload/system.slice" / folder / "cgroup.events"
            return "populated 1" in events.read_text()
        except OSError, AttributeError:  # it is off, or was never on
            return False

    def processes(self, argument: str) -> list[int]:
        """Return this machine's numbers of the host's processes that have the argument."""
        found = []
        for file in self._cgroup.glob("**/cgroup.procs"):
            with contextlib.suppress(OSError):
                for pid in file.read_text().split():
                    with contextlib.suppress(OSError):
                        if argument in Path(f"/proc/{pid}/cmdline").read_text().split("\0"):
                            found.append(int(pid))
        return sorted(found)

    def _init(self) -> int:
        return int((self._cgroup / "payload/init.scope/cgroup.procs").read_text().split()[0])

    # Cables

    def drop_packets(self, matches: list[str]) -> None:
        """Until its next boot, the host loses the packets of these nftables matches."""
        rules = "".join(f"{match} drop; " for match in matches)
        for hook in ("input", "output") if matches else ():
            chain = f"chain {hook} {{ type filter hook {hook} priority 0; {rules}}};"
            self._nft(f"table ip t {{{chain}}}")

    def keep_packets(self) -> None:
        """End `drop_packets`."""
        self._nft("table ip t; delete table ip t")

    def _nft(self, command: str) -> None:
        lab.run("nsenter", f"--target={self._init()}", "--net", "nft", command)

    def _wire(self, own: str) -> None:
        self._on_ports("del")
        for net in (LAN, SAN, OUT):
            link, port, card = ("ip", "-n", self.namespace, "link"), self._port(net), f"eth{net}"
            peer = ("peer", card, "address", f"fe:fd:0:0:{net}:{self.octet}", "netns", own)
            lab.run(*link, "add", port, "master", f"net{net}", "up", "type", "veth", *peer)
        # systemd-networkd sets up the others.
        lab.run("ip", "-n", own, "address", "add", f"{self.address(OUT)}/24", "dev", f"eth{OUT}")
        lab.run("ip", "-n", own, "link", "set", f"eth{OUT}", "up")

    def _on_ports(self, verb: str, *more: str) -> None:
        """Change the ports that are left: the kernel removes them some time after a host's end."""
        for net in (LAN, SAN, OUT):
            argv = ["ip", "-n", self.namespace, "link", verb, self._port(net), *more]
            subprocess.run(argv, capture_output=True, timeout=lab.COMMAND_TIMEOUT)

    # Disk

    @property
    def files(self) -> Path:
        """The root folder of the running host, as seen from outside."""
        return Path(f"/proc/{self._init()}/root")

    @contextlib.contextmanager
    def disk_mounted(self) -> Iterator[Path]:
        """Yield the root folder, whether or not the host runs."""
        if self._process is not None:
            yield self.files
            return
        self._await_disk()
        with super().disk_mounted() as root:
            yield root

    def discard(self) -> None:
        super().discard()
        self._loops.remove()

    def save_disk(self, name: str = "saved") -> None:
        """Keep the disk of a host that is off for `restore_disk`."""
        self._await_disk()
        subprocess.run(["cp", "--sparse=always", self._image, self._room / name], check=True)

    def restore_disk(self, name: str = "saved") -> None:
        """Only what differs is written: the host's first sync would wait for a whole copy."""
        self._await_disk()
        with (self._room / name).open("rb") as saved, self._image.open("r+b") as image:
            for at in {*_pieces(saved.fileno()), *_pieces(image.fileno())}:
                data = os.pread(saved.fileno(), _PIECE, at)
                if data != os.pread(image.fileno(), _PIECE, at):
                    os.pwrite(image.fileno(), data, at)

    @contextlib.contextmanager
    def disk_limited(self, rate: int) -> Iterator[None]:
        """The running host's disk writes at most `rate` bytes a second."""
        number = self.files.stat().st_dev
        disk = f"{os.major(number)}:{os.minor(number)}"
        file, limited, free = _THROTTLE, f"{disk} {rate}", f"{disk} 0"
        if not file.exists():
            file, limited, free = self._cgroup / "io.max", f"{disk} wbps={rate}", f"{disk} wbps=max"
        if not file.exists():
            pytest.skip("needs the controller blkio, or io for the children of this control group")
        file.write_text(limited)
        try:
            yield
        finally:
            file.write_text(free)

    def _set_up(self, root: Path) -> None:
        super()._set_up(root)
        self._loops.add(root)

    def _await_disk(self) -> None:
        def released() -> bool:
            argv = ["losetup", "--associated", self._image]
            return not subprocess.check_output(argv, timeout=WITHIN)

        with self._switch:
            wait_for(released, f"the disk of {self.name} is released", WITHIN, every=0.05)


@contextlib.contextmanager
def workbench(folder: Path) -> Iterator[DebianContainer]:
    """Yield a running host for tests that run inside it: it has this checkout and many programs."""
    with machines(folder, "alpha", kind=DebianContainer) as (host,):
        host.new_disk(images.minimal(*_TOOLS))
        host.share_checkout()
        host.boot()
        host.does("systemctl is-system-running --wait")
        host.run("systemctl stop console-getty")  # at its end, it would hang up the console
        yield host


def python_service(arguments: str, options: str = "--wait --pipe") -> str:
    """Return the command that runs this checkout's Python on a workbench, outside of any login."""
    service = f"systemd-run --quiet {options} --working-directory={ROOT}"
    return f"{service} {sys.executable} {arguments}"


def _new_cgroup(name: str) -> Path:
    mounts = [line.split() for line in Path("/proc/mounts").read_text().splitlines()]
    top = next(path for _, path, kind, *_ in mounts if kind == "cgroup2")
    ours = Path("/proc/self/cgroup").read_text().partition("0::/")[2].strip()
    # Runs in two namespaces of process ids can have the same name.
    cgroup = Path(top, ours, f"{name}-{os.stat('/proc/self/ns/pid').st_ino}")
    cgroup.mkdir()
    return cgroup


def _remove_cgroup(cgroup: Path) -> None:
    events = cgroup / "cgroup.events"
    wait_for(lambda: "populated 0" in events.read_text(), f"{cgroup} is empty", WITHIN, every=0.05)
    for folder, _, _ in os.walk(cgroup, topdown=False):
        os.rmdir(folder)


def _pieces(file: int) -> Iterator[int]:
    """Yield the offsets of a sparse file's pieces that hold data."""
    at = 0
    with contextlib.suppress(OSError):  # no more data
        while True:
            at = os.lseek(file, at, os.SEEK_DATA) // _PIECE * _PIECE
            yield at
            at += _PIECE
