"""The paths of an installed place, and the installer's access to files, programs and systemd.

This file is sent over ssh with the steps (`steps.py`), so it uses the standard library only.
"""

import base64
import contextlib
import fcntl
import os
import pwd
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

MANIFEST, CLUSTER = "bundle.json", "cluster.toml"
ETC = Path("/etc/holdfast")
STATE, STORE = Path("/var/lib/holdfast"), Path("/var/lib/holdfast-bus")
RELEASES = Path("/opt/holdfast-releases")
PACKAGED, PACKAGED_WHEELS = RELEASES / "packaged", Path("/usr/lib/holdfast/wheels")
"""Of the deb or rpm package: the link to the `bin` of its release, and its wheels."""
UNITS = Path("/usr/local/lib/systemd/system")
"""What the operator puts into /etc/systemd/system takes precedence, and is never touched."""
NEEDRESTART = Path("/etc/needrestart/conf.d/holdfast.conf")
COMMAND = Path("/usr/local/bin/holdfast")
BUS_USER = "holdfast-bus"
SERVICES = (
    "bus",
    "failover_decider",
    "notifier",
    "storage_replication",
    "monitor",
    "recovery",
    "web",
)
WORKLOADS = "workloads"
"""The container that holds what a host's services start. It is replaced only on an empty host."""
STEP_WITHIN, INSTALL_WITHIN, ASK_WITHIN, POLL = 120.0, 900.0, 5.0, 0.5


class Failed(Exception):
    """Its arguments are the problem and the cure."""


def as_text(raw: bytes) -> str:
    """Loses no byte, whatever the encoding: a cluster file is known by its digest."""
    return raw.decode(errors="surrogateescape")


def as_bytes(text: str) -> bytes:
    """The reverse."""
    return text.encode(errors="surrogateescape")


def write_file(path: Path, text: str, mode: int, group: int = 0) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    partial = path.with_name(f".{path.name}.new")
    with open(os.open(partial, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, mode), "wb") as file:
        os.fchown(file.fileno(), 0, group)
        file.write(as_bytes(text))
        file.flush()
        os.fsync(file.fileno())
    partial.replace(path)


def read_file(path: Path) -> str:
    return as_text(path.read_bytes()) if path.exists() else ""


def unit_name(service: str) -> str:
    return "holdfast-bus" if service == "bus" else f"holdfast@{service}"


def unit_property(service: str, what: str) -> str:
    return run("systemctl", "show", "--value", "--property", what, unit_name(service)).strip()


def unit_states() -> Iterator[tuple[str, str]]:
    output = run(
        "systemctl", "show", "--value", "--property", "ActiveState", *map(unit_name, SERVICES)
    )
    return zip(SERVICES, output.split(), strict=True)


def run(
    *argv: str | Path,
    cure: str = "correct that, and run the command again",
    within: float = STEP_WITHIN,
    codes: tuple[int, ...] = (0,),
    folder: Path = Path("/"),
    text: str = "",
    launcher: Sequence[str] = (),
) -> str:
    """Run a program, through `launcher` if there is one, and return its output. Raises Failed."""
    command = (*launcher, *argv)
    try:
        done = subprocess.run(
            command, input=text, capture_output=True, errors="replace", timeout=within, cwd=folder
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Failed(str(error), cure) from error
    if done.returncode not in codes:
        output = (done.stdout + done.stderr).strip()[-2000:]
        raise Failed(f"`{' '.join(map(str, argv[:3]))}` failed: {output}", cure)
    return done.stdout


def received_file() -> bytes:
    """Return the content of the next file that `Remote.send` sends with this step."""
    return base64.b64decode(sys.stdin.readline())


@contextlib.contextmanager
def session() -> Iterator[None]:
    """Around any of the steps. Whatever goes wrong on the machine becomes Failed."""
    if os.geteuid():
        raise Failed("this needs root", "run it with sudo")
    os.umask(0o022)
    try:
        with open("/run/holdfast-installer.lock", "w") as lock:
            _take_lock(lock.fileno())
            yield
    except BlockingIOError as error:
        raise Failed(
            "another installation is under way here", "wait until it has finished"
        ) from error
    except (OSError, ValueError) as error:
        raise Failed(str(error), "correct that, and run the command again") from error


def _take_lock(descriptor: int) -> None:
    """Wait for the lock, because the step of a command that was interrupted goes on to its end."""
    deadline = time.monotonic() + STEP_WITHIN
    while time.monotonic() < deadline:
        with contextlib.suppress(BlockingIOError):
            return fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        time.sleep(POLL)
    return fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)


def holdfast_starts(environment: str | Path) -> bool:
    with contextlib.suppress(Failed):
        run(f"{environment}/bin/python", "-I", "-c", "import holdfast")
        return True
    return False


def this_python() -> str:
    return f"{sys.version_info.major}.{sys.version_info.minor}"


def this_processor() -> str:
    """Return it as wheels name it. A 32-bit system may run on a 64-bit kernel, as on a Pi."""
    return os.uname().machine if sys.maxsize > 2**32 else f"32-bit {os.uname().machine}"


def python_of(environment: str | Path) -> str:
    """The version of Python that an environment was made with, such as 3.11."""
    folders = Path(environment).glob("lib/python3.*")
    return min((one.name.removeprefix("python") for one in folders), default="")


def last_beat(folder: Path) -> int | None:
    """Return a value that changes with each sign of life of a service; None if there is none."""
    try:
        return (folder / "alive").stat().st_mtime_ns
    except FileNotFoundError:
        return None


def bus_user() -> pwd.struct_passwd:
    with contextlib.suppress(KeyError):
        return pwd.getpwnam(BUS_USER)
    run("useradd", "--system", "--user-group", "--shell", "/usr/sbin/nologin", BUS_USER)
    return pwd.getpwnam(BUS_USER)
