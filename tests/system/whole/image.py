"""The disk of a server as its administrator has set it up, before Holdfast is installed."""

from pathlib import Path

from tests.support.cache import cached, run
from tests.system.whole.kernels import kernel

SIZE = "16G"
_SYSTEM = (
    "systemd-sysv,udev,kmod,dbus,libpam-systemd,openssh-server,iproute2,procps,cron,logrotate,"
    "lvm2,needrestart,sudo,python3,iptables,iptables-persistent"
)
_WORKLOADS = "postgresql,stress-ng,fio,dbench"
"""Packages that are installed beforehand, because dpkg takes minutes on such a machine."""
_FENCE_VIRSH = {"bookworm": "fence-agents", "trixie": "fence-agents-virsh"}
_FILES = {
    "etc/fstab": "/dev/ubda / ext4 defaults 0 1\n",
    "etc/modules-load.d/watchdog.conf": "softdog\n",
    # Unlike Debian's other kernels, this one is built with `nowayout`.
    "etc/modprobe.d/watchdog.conf": "options softdog nowayout=0\n",
}


def base(suite: str) -> Path:
    """An ext4 image of the release `suite`. The folder `root` beside it has the same files."""
    modules = kernel(suite).modules
    packages = f"--include={_SYSTEM},{_WORKLOADS},{_FENCE_VIRSH[suite]}"
    wanted = ("--variant=important", packages, "--skip=cleanup/apt/lists", suite)
    with cached("whole", modules.name, SIZE, *wanted, repr(_FILES)) as (folder, missing):
        if missing:
            root, unsynced = folder / "root", "--dpkgopt=force-unsafe-io"
            run("unshare", "--mount", "mmdebstrap", "--quiet", unsynced, *wanted, root)
            (root / "etc/dpkg/dpkg.cfg.d/99mmdebstrap").unlink()
            (root / "var/lib/dbus/machine-id").unlink(missing_ok=True)
            for name, text in _FILES.items():
                (root / name).write_text(text)
            (root / "usr/lib/modules").mkdir(exist_ok=True)
            run("cp", "-a", modules, root / "usr/lib/modules")
            run("chroot", root, "depmod", modules.name)
            run("chroot", root, "apt-cache", "gencaches")
            # The kernel's nftables has no tables for IP.
            for program in ("iptables", "ip6tables"):
                legacy = f"/usr/sbin/{program}-legacy"
                run("chroot", root, "update-alternatives", "--set", program, legacy)
            options = ("-O", "metadata_csum_seed", "-E", "assume_storage_prezeroed=1")
            run("mkfs.ext4", "-q", *options, "-d", root, folder / "disk.img", SIZE)
    return folder / "disk.img"
