"""Debian 13 with its own kernel, initramfs, udev, LVM, netplan and AppArmor."""

import shutil
import sys
from pathlib import Path

from tests.support import runtime
from tests.support.cache import cached, run

SUITE = "trixie"
PACKAGES = (
    "linux-image-amd64,initramfs-tools,zstd,systemd-sysv,udev,dbus,apparmor,lvm2,netplan.io,"
    "openssh-server,iproute2,procps,python3,e2fsprogs,fdisk,nbd-client,nbdkit,nginx,"
    "systemd-container,libvirt-daemon-system,libvirt-clients,qemu-system-x86,qemu-utils"
)
RUNTIME = "opt/holdfast"
_TESTS = ("tests/hosts", "tests/support", "tests/system/stock")
_FILES = {
    "etc/hostname": "stock",
    "etc/hosts": "127.0.0.1 localhost\n127.0.1.1 stock",
    "etc/fstab": "/dev/vda / ext4 defaults 0 1",
    "etc/netplan/stock.yaml": "network: {version: 2, ethernets: {enp0s2: {dhcp4: true}}}",
}


def write(disk: Path) -> None:
    """Make a disk with Debian, and with this checkout's runtime and tests."""
    root = disk.with_name("root")
    run("cp", "-a", debian(), root)
    for name, text in _FILES.items():
        (root / name).parent.mkdir(exist_ok=True)
        (root / name).write_text(f"{text}\n")
    (root / RUNTIME).mkdir()
    run("tar", "-xf", runtime.archive(), "-C", root / RUNTIME)
    (library,) = (root / RUNTIME).glob("lib/python3.??/site-packages")
    run("cp", "-a", "--parents", *_TESTS, root / "root")
    pip = (sys.executable, "-m", "pip", "--quiet", "install", "--constraint", "constraints.txt")
    run(*pip, "--target", library, "pytest-asyncio")
    # Compiling takes minutes under emulation.
    run("chroot", root, f"/{RUNTIME}/bin/python", "-m", "compileall", "-q", "/root/tests")
    run("chroot", root, "systemctl", "disable", "nginx", "libvirt-guests")
    run("mkfs.ext4", "-q", "-E", "assume_storage_prezeroed=1", "-d", root, disk, "4G")
    shutil.rmtree(root)


def debian() -> Path:
    """The root folder, as Debian's packages leave it."""
    with cached("stock", SUITE, PACKAGES) as (folder, missing):
        if missing:
            options = ("--variant=minbase", "--dpkgopt=force-unsafe-io", f"--include={PACKAGES}")
            run("unshare", "--mount", "mmdebstrap", "--quiet", *options, SUITE, folder / "root")
    return folder / "root"
