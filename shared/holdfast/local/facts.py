"""Gathers facts about this machine for `holdfast doctor`, and judges none of them.

`gatherer.py` runs this in a process of its own. Nothing on the machine is changed.
"""

import contextlib
import errno
import fcntl
import hashlib
import http.client
import importlib.metadata
import importlib.util
import json
import os
import platform
import re
import shutil
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
import termios
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any

from holdfast.local.paths import STATE, STORE

GATHER_WITHIN, CONNECT_WITHIN = 15.0, 5.0
"""Seconds. A decider may reply to a request for 30 s."""
SYNCS, SYNC_FOR = 9, 4.0
TOO_SLOW_SYNC = 1.0
"""Seconds. A takeover waits for several syncs in a row, and a write of the store for 3 s."""
FASTER_DISK = "move it to a faster local disk, or take other load off this one"
KEYS_TAG = "keys:"
"""A nats-server has this tag, followed by the revision of the list of keys that it has loaded."""
_TAIL_BYTES, _LARGEST_SEGMENT = 4 << 20, 16_000
_IP_MTU, _IPV6_MTU = 14, 24
_OURS = re.compile(r"holdfast|nats-server")
_DENIED = re.compile(r'avc: +denied|apparmor="DENIED"', re.IGNORECASE)


@dataclass(frozen=True)
class Endpoint:
    """A TCP port of a place, and what was found there. `outcome`: "open", or the error's name."""

    place: str
    address: str
    port: int
    purpose: str
    outcome: str = ""
    mtu: int = 0
    """Of the route to it. Measured for the purpose "clients" only."""
    carries: bool = True
    """Whether a packet of the full size arrived."""


@dataclass(frozen=True)
class Plan:
    """What to look at. `state` empty: that of the installed place, or the usual one."""

    state: str = ""
    listen: list[Endpoint] = field(default_factory=list)
    connect: list[Endpoint] = field(default_factory=list)
    watchdog: str = ""
    programs: list[str] = field(default_factory=list)
    files: list[str] = field(default_factory=list)
    monitor: str = ""
    """Address and port at which the place's nats-server is monitored."""


@dataclass(frozen=True)
class Disk:
    """The file system of a folder. `sync`: the median seconds of a synced write."""

    folder: str
    kind: str = ""
    free: int = 0
    sync: float = 0.0
    error: str = ""


@dataclass(frozen=True)
class Watchdog:
    """What the kernel shows of a watchdog that is not opened."""

    present: bool = False
    identity: str = ""
    nowayout: bool = False
    other_users: list[str] = field(default_factory=list)
    loaded_at_boot: bool = True


@dataclass(frozen=True)
class Security:
    """SELinux and AppArmor. `profiles`: the enforced ones that name Holdfast's programs."""

    selinux: str = ""
    apparmor: bool = False
    profiles: list[str] = field(default_factory=list)
    denial: str = ""
    """The last one of a day that names Holdfast."""


@dataclass(frozen=True)
class System:
    """`installed`: "systemd", "compose", or empty if the plan is about no installed place."""

    holdfast: str = ""
    python: str = ""
    release: str = ""
    kernel: str = ""
    installed: str = ""
    systemd: bool = False
    leftovers: bool = False
    absent: list[str] = field(default_factory=list)
    """The programs and files of the plan that are not here."""
    lvm_devices_section: str | None = None


@dataclass(frozen=True)
class Facts:
    """A part is None if it did not finish in time.

    A new field, also of a part, has the default None. The previous release gives that, and
    its check then says `skip`.
    """

    system: System | None = None
    disks: list[Disk] | None = None
    units: dict[str, str] | None = None
    watchdog: Watchdog | None = None
    security: Security | None = None
    reached: list[Endpoint] = field(default_factory=list)
    keys: int | None = None
    """The revision of the list of keys that nats-server has loaded; 0: none."""


def gather(plan: Plan, root: Path = Path("/"), within: float = GATHER_WITHIN) -> Facts:
    """All parts at once, each in a thread that is left behind if it hangs."""
    found: dict[str | int, Any] = {}
    work: dict[str | int, Callable[[], object]] = {
        "system": partial(system, plan, root),
        "disks": lambda: [disk(one) for one in state_folders(plan, root)],
        "units": partial(units, root),
        "watchdog": partial(watchdog, plan.watchdog, root),
        "security": partial(security, root),
        "keys": partial(loaded_keys, plan.monitor),
    }
    work |= {index: partial(reach, one) for index, one in enumerate(plan.connect)}

    def run(key: str | int) -> None:
        found[key] = work[key]()

    threads = [threading.Thread(target=run, args=(key,), daemon=True) for key in work]
    deadline = time.monotonic() + within
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(max(0.0, deadline - time.monotonic()))
    # Of the steps of `reach`, only the look-up of a name has no deadline of its own.
    reached = [found.get(n, replace(one, outcome="name")) for n, one in enumerate(plan.connect)]
    return Facts(**{key: found.get(key) for key in work if isinstance(key, str)}, reached=reached)


def system(plan: Plan, root: Path) -> System:
    """Versions, the kind of installation, and what an installation needs."""
    path = os.pathsep.join([os.path.dirname(sys.executable), os.getenv("PATH", ""), "/usr/sbin"])
    named = re.search(r'^PRETTY_NAME="?([^"\n]*)', _read(root / "etc/os-release"), re.MULTILINE)
    installed = installation(plan, root)
    return System(
        holdfast=_holdfast_version(),
        python=platform.python_version(),
        release=named[1] if named else "",
        kernel=platform.release(),
        installed=installed,
        systemd=os.path.isdir(root / "run/systemd/system"),
        leftovers=os.path.exists(root / STATE[1:] / "failover_decider"),
        absent=[
            *(one for one in plan.programs if not shutil.which(one, path=path)),
            *(one for one in plan.files if not os.access(one, os.R_OK)),
        ],
        lvm_devices_section=_output(str(root / "sbin/lvmconfig"), "--type=full", "devices")[:8000],
    )


def loaded_keys(monitor: str) -> int | None:
    """See `Facts.keys`. None if nats-server does not answer."""
    if not monitor:
        return None
    link = http.client.HTTPConnection(monitor, timeout=CONNECT_WITHIN)
    with (
        contextlib.closing(link),
        contextlib.suppress(OSError, ValueError, http.client.HTTPException),
    ):
        link.request("GET", "/varz")
        tags = json.load(link.getresponse()).get("tags", [])
        return max([0, *(int(one[len(KEYS_TAG) :]) for one in tags if one.startswith(KEYS_TAG))])
    return None


def _holdfast_version() -> str:
    """With a digest of the installed files, since two builds may have one version number."""
    try:
        package = importlib.metadata.distribution("holdfast")
    except importlib.metadata.PackageNotFoundError:
        return ""
    files = re.findall(r"^holdfast/.*,sha256=.*", package.read_text("RECORD") or "", re.MULTILINE)
    return f"{package.version} ({hashlib.sha256(str(sorted(files)).encode()).hexdigest()[:8]})"


def _installed_state(root: Path) -> str:
    variables = _read(root / "etc/holdfast/place.env")
    found = re.search(r'^HOLDFAST_STATE="?([^"\n]*)', variables, re.MULTILINE)
    return found[1].strip() if found else ""


def installation(plan: Plan, root: Path) -> str:
    """Return how the plan's place is installed, as in `System.installed`."""
    if (state := _installed_state(root)) and Path(plan.state or state) == Path(state):
        return "systemd"
    return "compose" if not plan.state and _read(root / "etc/holdfast/compose.yaml") else ""


def state_folders(plan: Plan, root: Path) -> list[str]:
    """Return the folders in which the plan's place keeps its votes and records."""
    state = plan.state or _installed_state(root) or STATE
    return [state, STORE] if installation(plan, root) and os.path.isdir(STORE) else [state]


def disk(folder: str) -> Disk:
    """Syncs a few blocks in a file without a name, which ends with this process at the latest."""
    times: list[float] = []
    try:
        there = next(one for one in (Path(folder), *Path(folder).parents) if one.exists())
        with tempfile.TemporaryFile(dir=there, buffering=0) as file:
            while len(times) < SYNCS and sum(times) < SYNC_FOR:
                began = time.monotonic()
                file.write(os.urandom(4096))
                os.fsync(file.fileno())
                times.append(time.monotonic() - began)
        free = shutil.disk_usage(there).free
        return Disk(folder, file_system(str(there)), free, statistics.median(times))
    except OSError as error:
        return Disk(folder, error=error.strerror or str(error))


def file_system(folder: str) -> str:
    """Return the kind of file system that holds a folder, or "" if that is not known."""
    try:
        descriptor = os.open(folder, os.O_PATH)
    except OSError:
        return ""
    mount = re.search(r"mnt_id:\s*(\d+)", _read(Path(f"/proc/self/fdinfo/{descriptor}")))
    os.close(descriptor)
    pattern = rf"^{mount[1] if mount else 'none'} .* - (\S+)"
    found = re.search(pattern, _read(Path("/proc/self/mountinfo")), re.MULTILINE)
    return found[1] if found else ""


def units(root: Path) -> dict[str, str]:
    """What `systemctl is-enabled` says of each unit that a place may have."""
    services = ("failover_decider", "storage_replication", "monitor", "recovery", "notifier", "web")
    names = ["holdfast-bus", *(f"holdfast@{one}" for one in services), "docker"]
    asked = ("systemctl", f"--root={root}", "is-enabled")
    return {name: _output(*asked, f"{name}.service").strip() for name in names}


def watchdog(device: str, root: Path) -> Watchdog:
    """The device is never opened: that would arm it."""
    path = root / device.lstrip("/")
    if not device or not os.path.exists(path):
        return Watchdog()
    name = path.resolve().name
    name = "watchdog0" if name == "watchdog" else name  # the kernel's second name for it
    names = {device, f"/dev/{name}", *(["/dev/watchdog"] if name == "watchdog0" else [])}
    shown = root / "sys/class/watchdog" / name
    identity = _read(shown / "identity").strip()
    is_module = identity == "Software Watchdog" and (root / "sys/module/softdog/initstate").exists()
    lists = [root / "etc/modules"]
    for folder in ("etc", "usr/lib", "usr/local/lib"):
        lists += (root / folder).glob("modules-load.d/*.conf")
    return Watchdog(
        present=True,
        identity=identity,
        nowayout=_read(shown / "nowayout").strip() == "1",
        other_users=_users(names, root),
        loaded_at_boot=not is_module
        or any(re.search(r"^\s*softdog\b", _read(one), re.MULTILINE) for one in lists),
    )


def _users(devices: set[str], root: Path) -> list[str]:
    found = set()
    for process in (root / "proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            for descriptor in (process / "fd").iterdir():
                with contextlib.suppress(OSError):
                    holds = os.readlink(descriptor) in devices
                    if holds and "holdfast.recovery" not in _read(process / "cmdline"):
                        found.add(_read(process / "comm").strip())
    return sorted(found)[:8]


def security(root: Path) -> Security:
    """The modes of SELinux and AppArmor, and what they denied."""
    selinux = {"1": "enforcing", "0": "permissive"}.get(_read(root / "sys/fs/selinux/enforce"), "")
    apparmor = _read(root / "sys/module/apparmor/parameters/enabled").startswith("Y")
    loaded = _read(root / "sys/kernel/security/apparmor/profiles")
    enforced = re.findall(r"^(.*) \((?:enforce|kill)\)$", loaded, re.MULTILINE)
    return Security(
        selinux=selinux,
        apparmor=apparmor,
        profiles=[one[:200] for one in enforced if _OURS.search(one)][:8],
        denial=_denial(root) if selinux or apparmor else "",
    )


def _denial(root: Path) -> str:
    """From auditd's log; without auditd the kernel's records are in the journal."""
    since = time.time() - 86_400
    lines = [
        line
        for line in _read(root / "var/log/audit/audit.log").splitlines()
        if (at := re.search(r"audit\((\d+)", line)) and int(at[1]) > since
    ]
    if not lines:
        journal = ("journalctl", f"--root={root}", "-qocat", "-n5000", f"--since=@{since:.0f}")
        lines = _output(*journal, "_TRANSPORT=kernel", "_TRANSPORT=audit").splitlines()
    denied = [one for one in lines if _DENIED.search(one) and "permissive=1" not in one]
    return next((one[:600] for one in reversed(denied) if _OURS.search(one)), "")


def reach(target: Endpoint) -> Endpoint:
    """Connects. The port for clients also gets one packet of the full size."""
    try:
        with socket.create_connection((target.address, target.port), CONNECT_WITHIN) as link:
            if target.purpose != "clients":
                return replace(target, outcome="open")
            six = link.family == socket.AF_INET6
            option = (socket.IPPROTO_IPV6, _IPV6_MTU) if six else (socket.IPPROTO_IP, _IP_MTU)
            return replace(
                target, outcome="open", mtu=link.getsockopt(*option), carries=_fits(link)
            )
    except (OSError, UnicodeError) as error:
        return replace(target, outcome=_outcome(error))


def _fits(link: socket.socket) -> bool:
    """Whether the other kernel acknowledges a full segment. Unlike a ping, that needs neither
    privileges nor a further opening in the firewall."""
    size = min(link.getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG), _LARGEST_SEGMENT)
    link.sendall(b" " * size)
    deadline = time.monotonic() + CONNECT_WITHIN
    while struct.unpack("i", fcntl.ioctl(link, termios.TIOCOUTQ, bytes(4)))[0]:
        if time.monotonic() > deadline:
            return False
        time.sleep(0.01)
    return True


def listen(plan: Plan, held: contextlib.ExitStack) -> list[Endpoint]:
    """Holds the ports of a blank machine open, so that the others can try the firewall."""
    found = []
    for one in [] if installation(plan, Path("/")) else plan.listen:
        try:
            family, _, _, _, where = socket.getaddrinfo(one.address, one.port)[0]
            held.enter_context(socket.create_server(where, family=family))
            is_own_name = where[0] == "127.0.1.1" != one.address
            found.append(replace(one, outcome="loopback" if is_own_name else "open"))
        except (OSError, UnicodeError) as error:
            found.append(replace(one, outcome=_outcome(error)))
    return found


def _outcome(error: OSError | UnicodeError) -> str:
    if isinstance(error, socket.gaierror | UnicodeError):
        return "name"
    return errno.errorcode.get(error.errno or errno.ETIMEDOUT, "EIO")


def _read(path: Path) -> str:
    """The end of a file; empty if it cannot be read."""
    try:
        with path.open("rb") as file:
            if (size := os.fstat(file.fileno()).st_size) > _TAIL_BYTES:
                file.seek(size - _TAIL_BYTES)
            return file.read(_TAIL_BYTES).decode(errors="replace")
    except OSError:
        return ""


def _output(*argv: str) -> str:
    """A program that is slow makes its part late, and so never gives a wrong fact."""
    try:
        done = subprocess.run(argv, input=b"", capture_output=True, timeout=GATHER_WITHIN * 2)
    except OSError, subprocess.TimeoutExpired:
        return ""
    return done.stdout.decode(errors="replace")
