"""The paths of an installed place, and the installer's access to files, programs and systemd."""

import contextlib
import fcntl
import os
import pwd
import time
from collections.abc import Iterator
from pathlib import Path

from holdfast.console.provision import files
from holdfast.local import paths, programs
from holdfast.local.step_runner import Failed as Failed

MANIFEST, CLUSTER = "bundle.json", "cluster.toml"
ETC = Path("/etc/holdfast")
STATE, STORE = Path(paths.STATE), Path(paths.STORE)
RELEASES = Path("/opt/holdfast-releases")
PACKAGED, PACKAGED_ARCHIVES = RELEASES / "packaged", Path("/usr/lib/holdfast")
"""The deb or rpm keeps a link to the `bin` of its release, and its archives, at these paths."""
KEPT_ARCHIVES = "archives"
"""The folder of a release that has its archives, so that a survivor can install new machines."""
LOCK = Path("/run/holdfast-installer.lock")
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


def as_text(raw: bytes) -> str:
    """Loses no byte, whatever the encoding: a cluster file is known by its digest."""
    return raw.decode(errors="surrogateescape")


def as_bytes(text: str) -> bytes:
    """The reverse."""
    return text.encode(errors="surrogateescape")


def write_file(path: Path, text: str, mode: int, group: int | None = None) -> None:
    """Replace a file with the text of `read_file`, and make its folder if need be."""
    files.folder(path.parent, 0o755)
    files.write(path, as_bytes(text), mode, group=group)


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
) -> str:
    """Run a system tool with `text` as its input, and return its output. Raises Failed."""
    words = list(map(str, argv))
    ended = programs.run_blocking(words, within, given=as_bytes(text), merged=False, cwd=folder)
    if ended.code not in codes:
        output = (ended.output + ended.errors).decode(errors="replace").strip()[-2000:]
        raise Failed(f"`{' '.join(words[:3])}` failed: {output or ended.how}", cure)
    return ended.text


@contextlib.contextmanager
def session() -> Iterator[None]:
    """Around any of the steps. Whatever goes wrong on the machine becomes Failed."""
    if os.geteuid():
        raise Failed("this needs root", "run it with sudo")
    os.umask(0o022)
    try:
        with LOCK.open("w") as lock:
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
