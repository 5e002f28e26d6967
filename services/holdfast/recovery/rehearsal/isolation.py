"""The sandbox's namespaces, and its process 1. They guard against accidents, not against attacks.

Inside are the tree, a few harmless devices, a read-only view of the kernel's settings, and
interfaces with the node's names, addresses and default routes that lead nowhere.
"""

import contextlib
import os
import re
import resource
import signal
import sys
from ipaddress import ip_address
from pathlib import Path
from typing import NoReturn

from holdfast.kinds.address.network import MARK
from holdfast.local import netlink
from holdfast.local.environment import clean_environment
from holdfast.recovery.rehearsal import kernel, units
from holdfast.recovery.rehearsal.plan import Cannot, Plan

_DROPPED = {
    "SYS_MODULE": 16,
    "SYS_RAWIO": 17,
    "SYS_PACCT": 20,
    "SYS_BOOT": 22,
    "SYS_RESOURCE": 24,  # lowers the score for the OOM killer
    "SYS_TIME": 25,
    "MKNOD": 27,
    "AUDIT_CONTROL": 30,
    "MAC_ADMIN": 33,
    "SYSLOG": 34,
    "WAKE_ALARM": 35,
    "BLOCK_SUSPEND": 36,
    "AUDIT_READ": 37,
}
_DEVICES = ("null", "zero", "full", "random", "urandom", "tty")
_LINKS = {
    "fd": "/proc/self/fd",
    "stdin": "/proc/self/fd/0",
    "stdout": "/proc/self/fd/1",
    "stderr": "/proc/self/fd/2",
    "ptmx": "pts/ptmx",
}
_READ_ONLY = ("sys", "sysrq-trigger", "irq", "bus", "fs", "acpi", "scsi", "mtrr")
_SETTINGS = (
    *("net/ipv4/ip_nonlocal_bind", "net/ipv6/ip_nonlocal_bind", "net/core/somaxconn"),
    *("net/ipv4/ip_unprivileged_port_start", "net/ipv6/bindv6only"),
    *("net/ipv6/conf/default/disable_ipv6", "net/ipv6/conf/lo/disable_ipv6"),
    *("kernel/shmmax", "kernel/shmall", "kernel/shmmni", "kernel/sem"),
)
"""Those that decide whether a service starts, and that a new namespace does not inherit."""
_FAR_AWAY = (ip_address("203.0.113.1"), ip_address("2001:db8:ffff::1"))
"""Addresses for documentation, to which only a default route leads."""
_NO_NEIGHBOURS = {"mcast_solicit": "1", "retrans_time_ms": "10"}
"""Nobody answers on these links: so a connection to another machine fails at once, not in 3 s."""
_PLAIN = kernel.NO_SUID | kernel.NO_DEVICES | kernel.NO_EXEC


def enter(plan: Plan) -> None:
    """For process 1 of a new PID namespace: leave the host. Raises Cannot, OSError."""
    kernel.signal_at_parents_end(signal.SIGKILL)
    links, addresses = netlink.links(), [*netlink.addresses(4), *netlink.addresses(6)]
    routes: dict[int, netlink.Route] = {}
    for address in _FAR_AWAY:
        with contextlib.suppress(OSError):
            routes[address.version] = netlink.route_to(address)
    settings = {}
    for name in _SETTINGS:
        with contextlib.suppress(OSError):
            settings[name] = Path("/proc/sys", name).read_text()
    os.unshare(
        os.CLONE_NEWNS
        | os.CLONE_NEWNET
        | os.CLONE_NEWIPC
        | os.CLONE_NEWUTS
        | kernel.CLONE_NEWCGROUP
    )
    kernel.mount("", "/", flags=kernel.RECURSIVE | kernel.PRIVATE)
    _mount_proc(plan.root / "proc", settings)
    kernel.mount("sysfs", plan.root / "sys", "sysfs", _PLAIN | kernel.READ_ONLY)
    kernel.mount("cgroup2", plan.root / "sys/fs/cgroup", "cgroup2", _PLAIN)
    _mount_devices(plan)
    _copy_network(plan, links, addresses)
    _copy_routes(routes, links, plan.root / "proc")
    for path in filter(Path.exists, (plan.root / "proc" / name for name in _READ_ONLY)):
        kernel.make_read_only(path)
    kernel.change_root(plan.root)
    kernel.mount("", "/", flags=kernel.RECURSIVE | kernel.SHARED)  # as systemd has it on a host
    if plan.systemd:
        units.prepare()
    for name in ("MEMLOCK", "NPROC", "MSGQUEUE", "SIGPENDING", "NICE", "RTPRIO", "CORE"):
        _raise_limit(name, resource.RLIM_INFINITY)
    for number in _DROPPED.values():
        kernel.drop_capability(number)


def become_init(plan: Plan) -> NoReturn:
    """Start the runner, which takes over standard input and output, and go on as process 1."""
    if not os.fork():
        os.execv(sys.executable, [sys.executable, "-I", "-m", __package__, "serve"])
    null = os.open(os.devnull, os.O_RDWR)
    for descriptor in (0, 1, 2):
        os.dup2(null, descriptor)
    if plan.systemd:
        # Only for `LimitNOFILE`: some programs size their tables by the limit that they inherit.
        _raise_limit("NOFILE", int(Path("/proc/sys/fs/nr_open").read_text()))
        os.execve(units.program(), units.ARGUMENTS, {**clean_environment(), "container": "other"})
    while True:
        os.wait()


def _mount_proc(proc: Path, settings: dict[str, str]) -> None:
    kernel.mount("proc", proc, "proc", _PLAIN)
    for name, value in settings.items():
        with contextlib.suppress(OSError):
            (proc / "sys" / name).write_text(value)


def devices_left_out(messages: str) -> list[str]:
    """Return the devices of this node that the messages name, and that a sandbox does not have."""
    named = dict.fromkeys(re.findall(r"/dev/([\w/-]*\w)", messages))
    kept = (*_DEVICES, *_LINKS, "pts", "shm")
    paths = (Path("/dev", name) for name in named if name.partition("/")[0] not in kept)
    return [str(path) for path in paths if path.is_char_device() or path.is_block_device()]


def _mount_devices(plan: Plan) -> None:
    dev = plan.root / "dev"
    kernel.mount("tmpfs", dev, "tmpfs", kernel.NO_SUID, "mode=755,size=1m")
    for name in filter(lambda name: Path("/dev", name).exists(), _DEVICES):
        (dev / name).touch()
        kernel.mount(f"/dev/{name}", dev / name, flags=kernel.BIND)
    for name, target in _LINKS.items():
        (dev / name).symlink_to(target)
    for name, type, options in (
        ("shm", "tmpfs", f"mode=1777,size={plan.room}"),
        ("pts", "devpts", "newinstance,ptmxmode=666,mode=620,gid=5"),
    ):
        (dev / name).mkdir()
        kernel.mount(type, dev / name, type, kernel.NO_SUID, options)


def _copy_network(plan: Plan, links: list[netlink.Link], addresses: list[netlink.Address]) -> None:
    """Each interface becomes one end of a veth pair: the module `dummy` adds one to the host."""
    own = [one for one in addresses if one.metric != MARK and not one.address.ip.is_link_local]
    used = {one.link for one in own}
    copied = {one.index: one for one in links if one.index in used or one.name in plan.interfaces}
    for link in filter(lambda link: not link.loopback, copied.values()):
        try:
            netlink.add_veth(link.name, f"nowhere{link.index}")
        except OSError as error:
            raise Cannot(
                f"no interface can be made for the sandbox ({error.strerror})",
                "see whether `modprobe veth` succeeds",
            ) from error
    inside = {one.name: one.index for one in netlink.links()}
    netlink.enable(inside["lo"])
    for link in filter(lambda link: link.up and not link.loopback, copied.values()):
        netlink.enable(inside[link.name])
        netlink.enable(inside[f"nowhere{link.index}"])
    for one in filter(lambda one: one.link in copied, own):  # a link may be newer than `links`
        with contextlib.suppress(PermissionError):  # IPv6 is off for new interfaces
            flags = netlink.NO_DAD if one.address.version == 6 else 0
            netlink.add_address(netlink.Address(inside[copied[one.link].name], one.address, flags))


def _copy_routes(routes: dict[int, netlink.Route], links: list[netlink.Link], proc: Path) -> None:
    """Many services find their own address by the default route. `routes`: by IP version."""
    inside = {one.name: one.index for one in netlink.links()}
    names = {one.index: one.name for one in links if one.name in inside}
    for version, route in routes.items():
        if (name := names.get(route.link)) is None:
            continue
        own = {one.address.ip.packed for one in netlink.addresses(version)}
        source = route.source if route.source in own else b""  # not a group's address
        with contextlib.suppress(OSError):  # the sandbox is of use without the route, too
            for setting, value in _NO_NEIGHBOURS.items():
                (proc / f"sys/net/ipv{version}/neigh" / name / setting).write_text(value)
            netlink.add_default_route(version, netlink.Route(inside[name], route.gateway, source))


def _raise_limit(name: str, hard: int) -> None:
    """Without CAP_SYS_RESOURCE, a service could not raise its hard limits itself."""
    which = getattr(resource, f"RLIMIT_{name}")
    with contextlib.suppress(ValueError, OSError):  # the node is a container itself
        resource.setrlimit(which, (resource.getrlimit(which)[0], hard))
