"""Finds and deletes the releases of this machine. `unpacking.py` makes them."""

import contextlib
import os
import shutil
from pathlib import Path

from holdfast.console.deploy.machine import (
    PACKAGED,
    RELEASES,
    UNITS,
    Failed,
    read_file,
    run,
    write_file,
)

KEPT_RELEASES = 3
PREVIOUS = RELEASES / "previous"
"""Names the environment that ran before the last change of version, which is the way back."""


def starts(environment: str | Path) -> bool:
    """Return whether the Python of an environment starts and finds Holdfast."""
    with contextlib.suppress(Failed):
        run(f"{environment}/bin/python", "-I", "-c", "import holdfast")
        return True
    return False


def version_of(environment: str | Path) -> str:
    """Return the version of Holdfast in an environment, or "" if it has none."""
    found = Path(environment).glob("lib/python3*/site-packages/holdfast-*.dist-info")
    return next((path.stem.removeprefix("holdfast-") for path in found), "")


def by_version(installed: str) -> dict[str, str]:
    """Return an environment that starts for each version here, preferring the one that ran last."""
    candidates = [*map(str, reversed(_newest_first())), read_file(PREVIOUS), installed]
    return {version_of(path): path for path in candidates if path and starts(path)}


def note_change(old: str, new: str) -> None:
    """Keep the environment `old` as the way back, if `new` has another version."""
    if old and version_of(old) not in ("", version_of(new)):
        write_file(PREVIOUS, old, 0o644)


def prune(kept: int = KEPT_RELEASES) -> None:
    """Delete old releases. A volume's data path may outlive several upgrades in its own."""
    # Not from systemd, which need not run where the package is installed.
    used = read_file(UNITS / "holdfast@.service.d/release.conf") + str(PACKAGED.resolve())
    used += read_file(PREVIOUS)
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            used += os.fsdecode((process / "cmdline").read_bytes())
    for release in _newest_first()[kept:]:
        if str(release) not in used:
            (release / "complete").unlink()
            shutil.rmtree(release)


def _newest_first() -> list[Path]:
    markers = sorted(RELEASES.glob("[!.]*/complete"), key=lambda path: -path.stat().st_mtime)
    return [marker.parent for marker in markers]
