"""A machine with systemd on this machine's kernel (Debian: systemd-container).

It is several times faster than one with a kernel of its own, but has no devices, and boots once.
A ContainerHost has both.
"""

import contextlib
import os
import resource
import subprocess
import time
from pathlib import Path

from tests.support import lab
from tests.support.uml import Guest
from tests.system.lab.machines import BOOTS_WITHIN, HERE, LAN, OUT, Machine

NSPAWN = (
    "systemd-nspawn --register=no --keep-unit --link-journal=no --resolv-conf=off"
    " --console=read-only --capability=CAP_NET_ADMIN,CAP_IPC_LOCK"
)
# In a mount namespace of its own. Its root is this machine's, under an overlay in memory.
_BOOT = f"""
room=$1 here=$2; shift 2
mount -t cgroup2 cgroup /sys/fs/cgroup; mount -t tmpfs run /run; mount -t tmpfs room "$room"
cd "$room"; mkdir up work root
mount -t overlay overlay -o lowerdir=/,upperdir=up,workdir=work root
sh "$here/fresh-systemd" "$room/root"
SYSTEMD_NSPAWN_TMPFS_TMP=0 exec {NSPAWN} --directory=root "$@" \
    --system-call-filter="@keyring bpf" --boot -- --unit=lab.service --show-status=no
"""
# A new mount namespace copies the mounts of another suite's cluster, and keeps its volumes busy.
# They may end by themselves meanwhile, so errors are ignored.
_DROP_VOLUMES = """
grep -ls ^/run/holdfast/ /sys/block/loop*/loop/backing_file | cut -d/ -f4 |
    xargs -I{} grep '^/dev/{} ' /proc/mounts | cut -d' ' -f2 | xargs -r umount -lc || true
cut -d' ' -f2 /proc/mounts | grep ^/run/holdfast/ | xargs -r umount -lc || true
"""
_LIMITS = ("NOFILE", "MEMLOCK", "NPROC", "SIGPENDING")


class SystemContainer(Machine):
    sees_folder = True
    """Whether the test's folder appears in the machine."""

    def boot(self) -> None:
        room = self._folder / self.name
        room.mkdir()
        self._start(_BOOT, room, HERE)
        self.booted()

    def booted(self) -> None:
        """Wait until the machine takes commands."""
        assert self._guest is not None
        self._guest.seen("ready", within=BOOTS_WITHIN)

    def journal(self) -> str:
        """The end of what Holdfast's units have logged. It is lost with the power."""
        with contextlib.suppress(OSError, ValueError):
            return self.does("journalctl --unit 'holdfast*' --lines 400", within=15)[1]
        return ""

    def _start(self, script: str, *arguments: str | Path) -> None:
        own = f"{self.namespace}-{self.name}"
        mounts = [line.split() for line in Path("/proc/mounts").read_text().splitlines()]
        top = next(path for _, path, kind, *_ in mounts if kind == "cgroup2")
        ours = Path("/proc/self/cgroup").read_text().partition("0::/")[2].strip()
        # Runs in two namespaces of process ids can have the same `own`.
        self._cgroup = Path(top, ours, f"{own}-{os.stat('/proc/self/ns/pid').st_ino}")
        self._cgroup.mkdir()
        argv = ["sh", "-ec", 'echo $$ >"$0/cgroup.procs"; exec "$@"', self._cgroup]
        argv += ["unshare", "--cgroup", "--pid", "--fork", "--mount-proc"]
        argv += ["sh", "-ec", _DROP_VOLUMES + script, "boot", *arguments]
        argv.append(f"--machine={self.name}")
        if self.sees_folder:
            argv.append(f"--bind-ro={self._folder}:{self._folder}:norbind")
        for name in _LIMITS:  # no more than we have
            hard = resource.getrlimit(getattr(resource, f"RLIMIT_{name}"))[1]
            argv.append(f"--rlimit={name}={hard if hard >= 0 else 'infinity'}")
        console = self._folder / f"{self.name}.console"
        lab.run("ip", "netns", "add", own)
        try:
            self._wire(own)
            with lab.inside(own), console.open("wb") as file:
                self._process = subprocess.Popen(
                    argv, stdin=subprocess.DEVNULL, stdout=file, stderr=file, start_new_session=True
                )
        finally:
            lab.run("ip", "netns", "del", own)  # it lasts as long as its processes
        self._guest = Guest(self._process, console)

    def _wire(self, own: str) -> None:
        for net in (LAN, OUT):
            link, port, card = ("ip", "-n", self.namespace, "link"), self._tap(net), f"eth{net}"
            lab.run(*link, "del", port)
            lab.run(*link, "add", port, "type", "veth", "peer", card, "netns", own)
            lab.run(*link, "set", port, "master", f"net{net}", "up")
            lab.run("ip", "-n", own, "address", "add", f"{self.address(net)}/24", "dev", card)
            lab.run("ip", "-n", own, "link", "set", card, "up")

    def cut_power(self) -> None:
        if self._guest is None:
            return
        (self._cgroup / "cgroup.kill").write_text("1")
        super().cut_power()
        deadline = time.monotonic() + BOOTS_WITHIN
        while "populated 1" in (self._cgroup / "cgroup.events").read_text():
            assert time.monotonic() < deadline, f"{self.name} does not end"
            time.sleep(0.05)
        for folder, _, _ in os.walk(self._cgroup, topdown=False):
            os.rmdir(folder)
