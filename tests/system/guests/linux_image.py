"""The kernel and the initramfs of linux_guest.py, built once from Debian's packages."""

import fcntl
import hashlib
import lzma
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path

from tests.support import lab

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "holdfast-lab"
TOOLS = ("apt-get", "dpkg-deb", "cpio", "depmod", "modprobe", "ldd")
PACKAGES = ("busybox-static", "qemu-guest-agent", "smartmontools", "mdadm")
PROGRAMS = ("qemu-ga", "smartctl", "mdadm")
LOADED = "virtio_pci virtio_blk virtio_console virtio_net pvpanic-mmio button evdev"
LOADABLE = "i6300esb nvme crc32c_generic ext4 raid1 ahci sd_mod"
"""For `modprobe` in the guest. Each one would make every boot slower."""
_INIT = f"""\
#!/bin/sh
export PATH=/bin:/sbin
mount -t proc proc /proc; mount -t sysfs sys /sys; mount -t devtmpfs dev /dev
mount -t cgroup2 cgroup /sys/fs/cgroup
modprobe -a {LOADED}
ip link set lo up; ip link set eth0 up; ip address add 10.0.2.15/24 dev eth0
ip route add default via 10.0.2.2
acpid
sh /etc/start-up
start-agent
echo "guest: up"
while :; do sleep 1000; done
"""
_FILES = {
    "init": _INIT,
    "bin/start-agent": """\
#!/bin/sh
for try in $(seq 100); do
    name=$(grep -l guest_agent /sys/class/virtio-ports/*/name) && break; sleep 0.1
done
exec qemu-ga --daemonize --statedir /run --path /dev/$(basename $(dirname $name)) "$@"
""",
    # The agent's `guest-shutdown` runs this.
    "sbin/shutdown": '#!/bin/sh\ncase " $* " in *" -r "*) reboot -f;; *) poweroff -f;; esac\n',
    "etc/acpi/PWRF/00000080": '#!/bin/sh\necho "guest: halted" >/dev/console; poweroff -f\n',
}


def built() -> Path:
    """A folder with `kernel` and `initramfs`. A change of this file builds a new one."""
    folder = CACHE / f"linux-{hashlib.sha256(Path(__file__).read_bytes()).hexdigest()[:12]}"
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not folder.exists():
            with tempfile.TemporaryDirectory(dir=CACHE) as scratch, lab.outside():
                _build(Path(scratch)).rename(folder)
    return folder


def archive(root: Path, files: Mapping[str, str | bytes]) -> bytes:
    """`root` with `files` added as executables, as an initramfs. Linux unpacks several in a row."""
    for name, content in files.items():
        file = root / name.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.unlink(missing_ok=True)  # it may be a link to busybox
        file.write_bytes(content.encode() if isinstance(content, str) else content)
        file.chmod(0o755)
    return _run("sh", "-c", "find . | cpio --quiet -o -H newc -R 0:0", cwd=root)


def _build(scratch: Path) -> Path:
    unpacked, root, result = scratch / "unpacked", scratch / "root", scratch / "result"
    depends = _run("apt-cache", "depends", "linux-image-amd64").decode()
    _run("apt-get", "download", re.findall(r"Depends: (\S+)", depends)[0], *PACKAGES, cwd=scratch)
    for package in scratch.glob("*.deb"):
        _run("dpkg-deb", "--extract", package, unpacked)
    for name in "bin", "dev", "proc", "sys", "tmp", "run", "mnt", "var/run", "var/log":
        (root / name).mkdir(parents=True)
    _add_programs(unpacked, root)
    _add_modules(unpacked, root)
    result.mkdir()
    (result / "initramfs").write_bytes(archive(root, _FILES))
    # An emulated processor needs many seconds to decompress the kernel.
    packed = next(unpacked.glob("boot/vmlinuz-*")).read_bytes()
    at = packed.find(b"\xfd7zXZ\0\0")
    plain = lzma.LZMADecompressor().decompress(packed[at:]) if at >= 0 else packed
    (result / "kernel").write_bytes(plain)
    return result


def _add_programs(unpacked: Path, root: Path) -> None:
    busybox = shutil.copy(next(unpacked.glob("**/bin/busybox")), root / "bin")
    for name in set(_run(busybox, "--list").decode().split()) - {"busybox"}:
        (root / "bin" / name).symlink_to("busybox")
    for name in PROGRAMS:
        program = shutil.copy(next(unpacked.glob(f"**/sbin/{name}")), root / "bin")
        for library in re.findall(r"/\S+", _run("ldd", program).decode()):
            _run("cp", "--parents", "--dereference", library, root)


def _add_modules(unpacked: Path, root: Path) -> None:
    modules = next(unpacked.glob("**/lib/modules/*"))
    base, version = modules.parents[2], modules.name
    _run("depmod", "-b", base, version)
    wanted = f"{LOADED} {LOADABLE}".split()
    needed = _run("modprobe", "-d", base, "-S", version, "--show-depends", "-a", *wanted).decode()
    for file in {*re.findall(r"insmod (\S+)", needed), *map(str, modules.glob("modules.*"))}:
        _run("cp", "--parents", Path(file).relative_to(base), root, cwd=base)
    _run("depmod", "-b", root, version)


def _run(*argv: str | Path, cwd: Path | None = None) -> bytes:
    done = subprocess.run(argv, cwd=cwd, capture_output=True, timeout=600, check=False)
    assert done.returncode == 0, f"{argv}: {done.stderr.decode(errors='replace')}"
    return done.stdout
