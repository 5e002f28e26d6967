"""Finds what would keep an installed place from coming back whole after a reboot."""

import contextlib
import os
from collections.abc import Mapping
from pathlib import Path

from holdfast.local import facts

Problem = tuple[str, str]
"""What is wrong, and its cure."""
_OF_A_PLACE = ("holdfast-bus", "holdfast@failover_decider")
_OF_A_HOST = ("holdfast@storage_replication", "holdfast@monitor", "holdfast@recovery")
_VOLATILE, _REMOTE = ("tmpfs", "ramfs"), ("nfs", "nfs4", "cifs", "smb3", "ceph", "fuse.sshfs")
_LINK_FOLDERS = ("etc/systemd/system", "etc/systemd/system/multi-user.target.wants")
_UNIT_FOLDERS = ("etc/systemd/system", "usr/local/lib/systemd/system", "usr/lib/systemd/system")


def needed_units(*, host: bool) -> list[str]:
    """Return the units without which a place is of no use to its cluster."""
    return [*_OF_A_PLACE, *(_OF_A_HOST if host else ())]


def not_enabled(wanted: list[str], units: Mapping[str, str]) -> Problem | None:
    """Say which of the wanted units would not start. `units` is as in `Facts`."""
    if not (off := [unit for unit in wanted if units.get(unit) != "enabled"]):
        return None
    masked = any("masked" in units.get(unit, "") for unit in off)
    unmask = "`systemctl unmask`, then " if masked else ""
    text = f"{', '.join(off)} would not start after a reboot"
    return text, f"{unmask}`systemctl enable {' '.join(off)}`"


def not_lasting(folder: str, kind: str) -> Problem | None:
    """Say why a file system of this kind is unfit for votes and records."""
    if kind not in _VOLATILE + _REMOTE:
        return None
    harm = "a reboot loses its votes" if kind in _VOLATILE else "votes need that server"
    return f"{folder} is on {kind}, so {harm}", "move it to a local disk"


class RebootCheck:
    """The probe `reboot` of the place whose state folder is given."""

    def __init__(self, state: Path, root: Path = Path("/")) -> None:
        self._plan, self._root = facts.Plan(state=str(state.absolute())), root
        self._basis: object = None
        self._problem = ""

    def problem(self, *, host: bool, notifies: bool) -> str:
        """Return the first problem with its cure, or "". `notifies`: a notifier runs here. Blocks.

        Only a place that systemd has started is judged. It is asked again when its links change.
        """
        if "INVOCATION_ID" not in os.environ or not facts.installation(self._plan, self._root):
            return ""
        wanted = [*needed_units(host=host), *(["holdfast@notifier"] if notifies else [])]
        if (basis := (wanted, self._links_changed_at())) != self._basis:
            units = facts.units(self._root)
            folders = facts.state_folders(self._plan, self._root)
            unfit = (not_lasting(folder, facts.file_system(folder)) for folder in folders)
            found = not_enabled(wanted, units) or next(filter(None, unfit), None)
            self._problem = ": ".join(found or ())
            # If systemctl has failed, it is asked again the next time.
            self._basis = basis if all(map(units.get, wanted)) else None
        return self._problem or (self._missing_drop_in() if host else "")

    def _missing_drop_in(self) -> str:
        """Name a unit with which systemd would also end workloads or data paths."""
        for unit in "holdfast@recovery", "holdfast@storage_replication":
            folders = (self._root / folder / f"{unit}.service.d" for folder in _UNIT_FOLDERS)
            if not any(os.path.exists(folder / "workloads.conf") for folder in folders):
                return (
                    f"a restart of {unit} would end what it has started: install the folder "
                    f"{unit}.service.d as `holdfast manual manual-setup` says"
                )
        return ""

    def _links_changed_at(self) -> list[int]:
        times = []
        for folder in _LINK_FOLDERS:
            with contextlib.suppress(OSError):
                times.append((self._root / folder).stat().st_mtime_ns)
        return times
