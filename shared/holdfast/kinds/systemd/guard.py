"""Keeping systemd from starting a protected unit on a node whose turn it is not.

A unit may be enabled at boot, wanted by another one, or started by hand on the passive node: then
it would run twice. A drop-in lets it start only while a mark of recovery's lies in /run, which is
empty after a boot.
"""

import contextlib
import os
from pathlib import Path

UNITS = Path("/etc/systemd/system")
MARKS = Path("/run/holdfast/units")
_DROP_IN = """\
# Made by Holdfast, which starts {unit} on one node of the cluster at a time.
# To run it without Holdfast: take it out of the cluster file, delete this file, and run
# systemctl daemon-reload
[Unit]
AssertPathExists={mark}
"""


class Guard:
    """The drop-in and the mark of one unit."""

    def __init__(self, unit: str, units: Path = UNITS, marks: Path = MARKS) -> None:
        self._unit = unit
        self._file = units / f"{unit}.d" / "50-holdfast.conf"
        self._mark = marks / unit

    @property
    def text(self) -> str:
        """What the drop-in says."""
        return _DROP_IN.format(unit=self._unit, mark=self._mark)

    def install(self) -> bool:
        """Make the drop-in; whether it is new, so that systemd must be told. Raises OSError."""
        with contextlib.suppress(FileNotFoundError):
            if self._file.read_text("utf-8") == self.text:
                return False
        self._file.parent.mkdir(parents=True, exist_ok=True)
        new = self._file.with_suffix(".new")
        new.write_text(self.text, "utf-8")
        new.replace(self._file)
        return True

    def remove(self) -> bool:
        """Delete the drop-in; whether there was one. Raises OSError."""
        there = self._file.exists()
        self._file.unlink(missing_ok=True)
        return there

    def allow(self) -> None:
        """It may be started here. Raises OSError."""
        self._mark.parent.mkdir(parents=True, exist_ok=True)
        self._mark.touch()

    def forbid(self) -> None:
        """It may not, from now on; not by its own `Restart=` either. Never waits."""
        with contextlib.suppress(FileNotFoundError):
            os.unlink(self._mark)
