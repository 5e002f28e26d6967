"""Keeps systemd from starting a protected unit on a node that does not own it.

A unit may be enabled at boot, wanted by another one, or started by hand on the passive node: then
it would run twice. A drop-in lets it start only while a mark of recovery's lies in /run, which is
empty after a boot. A start without the mark is skipped and does not fail, because a package's
scripts start its unit, and a failure there leaves the package half configured.
"""

import contextlib
import math
import os
from collections.abc import Sequence
from pathlib import Path

from holdfast.kinds.systemd import host_name
from holdfast.kinds.systemd.manager import Unit
from holdfast.local import image
from holdfast.local.files import replace_atomically, sync_folder
from holdfast.workloads import logins

UNITS = Path("/etc/systemd/system")
MARKS = Path("/run/holdfast/units")
_DROP_IN = """\
# Made by Holdfast, which starts {unit} on one node of the cluster at a time.
# Do not delete this file: the unit would start without the data that is on its volume.
# `holdfast unprotect` gives the unit back, and `holdfast rescue` runs it without the cluster.
[Unit]
ConditionPathExists={mark}
"""
_OF_SERVICE = """\
[Service]
Environment={variable}={tag}
"""
# systemd 257 skips the conditions of [Unit] at a restart by `Restart=`, but not this one.
_CONDITION = "ExecCondition=+/usr/bin/test -e {mark}\n"
_STOP_TIME = """\
# Made by Holdfast from `stop_timeout` of {owner} in the cluster file.
[Service]
TimeoutStopSec={milliseconds}ms
"""


_TRIGGERS = """\
# Made by Holdfast from `triggers` of {owner} in the cluster file.
[Unit]
{line}
"""


def guardable(name: str, family: list[Unit]) -> set[str]:
    """The units that get a drop-in. Only its socket can start the service of a connection. Pure."""
    passing = {part for unit in family if unit.accepts for part in unit.parts}
    return {name, *(unit.name for unit in family[1:] if unit.name not in passing)}


class Guard:
    """The drop-in and the mark of one unit."""

    def __init__(self, unit: str, units: Path = UNITS, marks: Path = MARKS) -> None:
        self._unit = unit
        self._file = units / f"{unit}.d" / "50-holdfast.conf"
        self._mark = marks / unit

    @property
    def installed(self) -> bool:
        """Whether the drop-in exists."""
        return self._file.exists()

    @property
    def forbidden(self) -> bool:
        """Whether Holdfast keeps the unit from starting, which it does before each of its stops."""
        return self.installed and self._mark.parent.is_dir() and not self._mark.exists()

    def install(self, *, confined: bool) -> bool:
        """Make the drop-in; whether it is new, so that systemd must be told. Raises OSError.

        `confined`: the unit's commands may not see the mark, not even with full privileges.
        """
        text = _DROP_IN.format(unit=self._unit, mark=self._mark)
        if self._unit.endswith(".service"):
            text += _OF_SERVICE.format(variable=logins.VARIABLE, tag=logins.tag(self._unit))
            if not confined:
                text += _CONDITION.format(mark=str(self._mark).replace("\\", "\\\\"))
        return _write(self._file, text)

    def sync(self) -> None:
        """Make the drop-in survive a power loss, or a boot starts the unit. Raises OSError."""
        for path in self._file.parent.glob("*holdfast*"):
            with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
                os.fsync(file.fileno())
        sync_folder(self._file.parent)
        sync_folder(self._file.parent.parent)

    def limit_stop(self, owner: str, seconds: float | None) -> bool:
        """Give a service the stop time of the resource `owner`, or with None its own again.

        Whether that changed anything. Raises OSError.
        """
        file = self._file.with_name(f"50-holdfast-stop-{owner}.conf")
        if seconds is None or not self._unit.endswith(".service"):
            return _delete(file)
        return _write(file, _STOP_TIME.format(owner=owner, milliseconds=math.ceil(seconds * 1000)))

    def join(self, owner: str, triggers: Sequence[str]) -> bool:
        """Let the triggers start and stop with the service `owner`.

        Whether that changed anything. Raises OSError.
        """
        file = self._file.with_name(f"50-holdfast-triggers-{owner}.conf")
        if not triggers or self._unit not in (owner, *triggers):
            return _delete(file)
        line = f"Wants={' '.join(triggers)}" if self._unit == owner else f"PartOf={owner}"
        return _write(file, _TRIGGERS.format(owner=owner, line=line))

    def name_host(self, name: str) -> bool:
        """Give a service that host name, or with "" the node's. `remove` does not undo this.

        Whether systemd must be told. Raises OSError.
        """
        file, hosts = map(self._file.with_name, ("51-holdfast-host-name.conf", "holdfast.hosts"))
        if not host_name.foreign(name) or not self._unit.endswith(".service"):
            return _delete(file) | _delete(hosts)
        original = Path(image.host_root() + "/etc/hosts").read_text("utf-8", "replace")
        _write(hosts, host_name.hosts(name, original))
        path = str(hosts).replace("\\", "\\\\")
        return _write(file, host_name.DROP_IN.format(name=name, hosts=path))

    def remove(self) -> bool:
        """Delete the drop-ins; whether there were any. Raises OSError."""
        deleted = [_delete(file) for file in self._file.parent.glob("50-holdfast*.conf")]
        with contextlib.suppress(OSError):  # the folder has other drop-ins
            self._file.parent.rmdir()
        return any(deleted)

    def allow(self) -> None:
        """It may be started here. Raises OSError."""
        self._mark.parent.mkdir(parents=True, exist_ok=True)
        self._mark.touch()

    def forbid(self) -> None:
        """It may not, from now on; not by its own `Restart=` either. Never waits."""
        with contextlib.suppress(FileNotFoundError):
            os.unlink(self._mark)


def _write(file: Path, text: str) -> bool:
    with contextlib.suppress(FileNotFoundError):
        if file.read_text("utf-8") == text:
            return False
    file.parent.mkdir(parents=True, exist_ok=True)
    replace_atomically(file, text.encode(), mode=0o644)
    return True


def _delete(file: Path) -> bool:
    there = file.exists()
    if there:
        file.unlink(missing_ok=True)
    return there
