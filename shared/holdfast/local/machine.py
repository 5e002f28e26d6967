"""What tells this machine from a copy of it, in words for people, and whether it is virtual."""

import fcntl
import ipaddress
import os
import socket
import struct
from functools import cache
from pathlib import Path

SIOCGIFADDR = 0x8915
"""ioctl number of linux/sockios.h."""
MAX_DESCRIPTION = 300
_VIRTUAL = ("QEMU", "KVM", "VMware", "Xen", "Virtual Machine", "VirtualBox", "OpenStack")
_REQUEST = struct.Struct("16sH14s")


@cache
def described() -> str:
    """Host name, machine id and addresses, as they were when this process first asked."""
    parts = [socket.gethostname(), f"machine id {_machine_id()}", *addresses()]
    return ", ".join(filter(None, parts))[:MAX_DESCRIPTION]


def is_virtual(root: Path = Path("/")) -> bool:
    """Whether a hypervisor shows: in an x86 processor's flags, else in the firmware's names."""
    flags = (line for line in _head(root / "proc/cpuinfo").splitlines() if line.startswith("flags"))
    if found := next(flags, ""):
        return "hypervisor" in found.split()
    names = [_head(root / "sys/class/dmi/id" / name) for name in ("sys_vendor", "product_name")]
    return any(name.startswith(_VIRTUAL) for name in names)


def _head(path: Path) -> str:
    try:
        with path.open(encoding="ascii", errors="replace") as file:
            return file.read(8192)
    except OSError:
        return ""


def in_container() -> bool:
    """Whether this is a container, in which the kernel and the devices are another host's."""
    if any(map(os.path.exists, ("/run/.containerenv", "/run/systemd/container"))):
        return True
    # Docker's mark alone says nothing: it stays in a machine that was made from an image.
    return os.path.exists("/.dockerenv") and bool(os.statvfs("/sys").f_flag & os.ST_RDONLY)


def _machine_id() -> str:
    try:
        return Path("/etc/machine-id").read_text(encoding="ascii").strip()[:32] or "unknown"
    except OSError, UnicodeDecodeError:
        return "unknown"


def addresses() -> list[str]:
    """IPv4 addresses; where there are none, those of IPv6 that others can reach."""
    found = [address for _, name in socket.if_nameindex() if (address := _ipv4(name))]
    return [one for one in found if not ipaddress.ip_address(one).is_loopback] or _ipv6()


def _ipv4(interface: str) -> str:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asked:
        request = _REQUEST.pack(interface.encode()[:15], socket.AF_INET, b"")
        try:
            answer = fcntl.ioctl(asked, SIOCGIFADDR, request)
        except OSError:
            return ""
    _, _, address = _REQUEST.unpack(answer)
    return socket.inet_ntoa(address[2:6])


def _ipv6() -> list[str]:
    try:
        lines = Path("/proc/net/if_inet6").read_text(encoding="ascii").splitlines()
    except OSError:
        return []
    addresses = [ipaddress.IPv6Address(bytes.fromhex(line.split()[0])) for line in lines]
    return [str(one) for one in addresses if not (one.is_loopback or one.is_link_local)]
