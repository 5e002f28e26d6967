"""Debian systems and kernels for test hosts. Each is built once, and kept in the cache."""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from tests.support.cache import cached, run
from tests.support.debian import SUITE

SIZE = "16G"
_MINIMAL = "systemd-sysv,dbus,libpam-systemd,openssh-server"
_ENABLED = ("ssh.", "remote-fs.", "getty@", "systemd-")
"""The units that stay enabled in an image with further packages."""
_SERVER = (
    "systemd-sysv,udev,kmod,dbus,libpam-systemd,openssh-server,iproute2,procps,cron,logrotate,"
    "lvm2,needrestart,sudo,python3,iptables,iptables-persistent"
)
_WORKLOADS = "postgresql,stress-ng,fio,dbench"
"""Packages that are installed beforehand, because dpkg takes minutes on a whole machine."""
_FENCE_VIRSH = {"bookworm": "fence-agents", "trixie": "fence-agents-virsh"}
_SERVER_FILES = {
    "etc/fstab": "/dev/ubda / ext4 defaults 0 1\n",
    "etc/modules-load.d/watchdog.conf": "softdog\n",
    # Unlike Debian's other kernels, this one is built with `nowayout`.
    "etc/modprobe.d/watchdog.conf": "options softdog nowayout=0\n",
}
_EXTRACT = ("mmdebstrap", "--quiet", "--variant=extract", "--include=user-mode-linux")


def minimal(*packages: str, suite: str = SUITE) -> Path:
    """Return a container's disk. The services of `packages` are installed, but not enabled."""

    def disable_services(root: Path) -> None:
        for link in root.glob("etc/systemd/system/*.wants/*") if packages else ():
            if not link.name.startswith(_ENABLED):
                link.unlink()

    included = f"--include={','.join([_MINIMAL, *packages])}"
    kind = "equipped" if packages else "base"  # a slow build holds the lock of its kind
    return _build(kind, ("--variant=minbase", included), suite, disable_services)


def server(suite: str) -> Path:
    """Return a whole machine's disk, as its administrator has set it up."""
    modules = kernel(suite).modules

    def add_kernel(root: Path) -> None:
        for name, text in _SERVER_FILES.items():
            (root / name).write_text(text)
        (root / "usr/lib/modules").mkdir(exist_ok=True)
        run("cp", "-a", modules, root / "usr/lib/modules")
        run("chroot", root, "depmod", modules.name)
        # The kernel's nftables has no tables for IP.
        for program in ("iptables", "ip6tables"):
            legacy = f"/usr/sbin/{program}-legacy"
            run("chroot", root, "update-alternatives", "--set", program, legacy)

    options = ("--variant=important", f"--include={_SERVER},{_WORKLOADS},{_FENCE_VIRSH[suite]}")
    return _build("whole", options, suite, add_kernel, modules.name, repr(_SERVER_FILES))


def _build(
    kind: str, options: tuple[str, ...], suite: str, finish: Callable[[Path], None], *inputs: str
) -> Path:
    """Return an ext4 image. The folder `root` beside it has the same files."""
    arguments = (*options, "--skip=cleanup/apt/lists", suite)
    with cached(kind, *arguments, SIZE, *inputs) as (folder, missing):
        if missing:
            root, unsynced = folder / "root", "--dpkgopt=force-unsafe-io"
            # Its own mounts, so that an interrupted run leaves no /dev in a folder that is deleted.
            run("unshare", "--mount", "mmdebstrap", "--quiet", unsynced, *arguments, root)
            (root / "etc/dpkg/dpkg.cfg.d/99mmdebstrap").unlink()  # a host's dpkg does sync
            (root / "var/lib/dbus/machine-id").unlink(missing_ok=True)
            finish(root)
            run("chroot", root, "apt-cache", "gencaches")
            features = ("-O", "metadata_csum_seed", "-E", "assume_storage_prezeroed=1")
            run("mkfs.ext4", "-q", *features, "-d", root, folder / "disk.img", SIZE)
    return folder / "disk.img"


@dataclass(frozen=True)
class Kernel:
    program: Path
    """The script that starts the kernel. Paths on its command line must be absolute."""
    modules: Path
    """The folder of the kernel's modules, whose name is the kernel's version."""


def kernel(suite: str) -> Kernel:
    """The kernel of the release `suite`, such as `trixie`. It needs mmdebstrap and patchelf."""
    with cached("kernel", suite, *_EXTRACT) as (folder, missing):
        root, program = folder / "root", folder / "linux.uml"
        if missing:
            run(*_EXTRACT, suite, root)
            libraries = next(root.glob("**/x86_64-linux-gnu/libc.so.6")).parent
            # The kernel executes itself anew, so it must name its release's loader itself. Its
            # layout has room for a short path only, which is therefore relative.
            (folder / "ld.so").symlink_to(libraries / "ld-linux-x86-64.so.2")
            run("patchelf", "--set-interpreter", "./ld.so", root / "usr/bin/linux.uml")
            start = f'LD_LIBRARY_PATH={libraries} exec {root}/usr/bin/linux.uml "$@"'
            program.write_text(f"#!/bin/sh\ncd {folder}\n{start}\n")
            program.chmod(0o755)
    return Kernel(program, next(root.glob("usr/lib/uml/modules/*")))
