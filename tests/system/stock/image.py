"""Debian 13 with its own kernel, initramfs, udev, LVM, netplan and AppArmor."""

import shutil
import sys
import tomllib
from pathlib import Path

from tests.support.cache import cached, run
from tests.support.documents import ROOT

SUITE, PYTHON = "trixie", "3.13"
PACKAGES = (
    "linux-image-amd64,initramfs-tools,zstd,systemd-sysv,udev,dbus,apparmor,lvm2,netplan.io,"
    "openssh-server,iproute2,procps,python3,e2fsprogs,fdisk,nbd-client,nbdkit,nginx,"
    "systemd-container,libvirt-daemon-system,libvirt-clients,qemu-system-x86,qemu-utils"
)
LIBRARY = f"usr/local/lib/python{PYTHON}/dist-packages"
_FILES = {
    "etc/hostname": "stock",
    "etc/hosts": "127.0.0.1 localhost\n127.0.1.1 stock",
    "etc/fstab": "/dev/vda / ext4 defaults 0 1",
    "etc/netplan/stock.yaml": "network: {version: 2, ethernets: {enp0s2: {dhcp4: true}}}",
}


def write(disk: Path) -> None:
    """Make a disk with Debian, and with the sources and tests of this checkout."""
    root = disk.with_name("root")
    run("cp", "-a", debian(), root)
    for name, text in _FILES.items():
        (root / name).parent.mkdir(exist_ok=True)
        (root / name).write_text(f"{text}\n")
    run("cp", "-aT", _dependencies(), root / LIBRARY)
    run("cp", "-a", "shared/holdfast", root / LIBRARY)
    run(
        "cp",
        "-a",
        "--parents",
        "tests/hosts",
        "tests/support",
        "tests/system/stock",
        root / LIBRARY,
    )
    run("cp", "-a", "services/holdfast", root / LIBRARY)
    # Compiling takes minutes under emulation.
    run("chroot", root, "python3", "-m", "compileall", "-q", f"/{LIBRARY}")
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


def _dependencies() -> Path:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    names = [*project["dependencies"], *project["optional-dependencies"]["host"], "pytest-asyncio"]
    pinned = ROOT / "constraints.txt"
    with cached("libraries", PYTHON, pinned.read_text(), *names) as (folder, missing):
        if missing:
            pip = (sys.executable, "-m", "pip", "--quiet")
            wheels = folder / "wheels"
            run(*pip, "wheel", "--no-deps", "-c", pinned, "-w", wheels, "nkeys")  # has no wheel
            other = (f"--python-version={PYTHON}", "--only-binary=:all:", "--no-compile")
            run(*pip, "install", *other, "-c", pinned, "-f", wheels, "-t", folder / "all", *names)
    return folder / "all"
