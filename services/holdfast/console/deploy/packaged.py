"""What the scripts of the deb and rpm packages do: `configure` and `remove`.

Neither starts or restarts a service: unattended upgrades could otherwise restart all voters at
once. The packages carry this file and those that it imports, and run it with the system's Python.
"""

import contextlib
import sys
from pathlib import Path

from holdfast.console.deploy import releases, wheels
from holdfast.console.deploy.machine import (
    COMMAND,
    PACKAGED,
    PACKAGED_WHEELS,
    RELEASES,
    UNITS,
    Failed,
    holdfast_starts,
    python_of,
    session,
    this_python,
)

_UNITS_BY_HAND = Path("/etc/systemd/system")


def configure() -> None:
    """Make the package's release, also after a change of Python, and run `holdfast` from it."""
    python, package = this_python(), wheels.read(PACKAGED_WHEELS)
    unfit = [str(one.parent) for one in RELEASES.glob("*/complete") if not _fits(one.parent)]
    release = wheels.release_name(package, python, host=True, unfit=unfit)
    releases.install(wheels.for_python(package, python), release, host=True)
    _link(PACKAGED, RELEASES / release / "bin")
    if _is_ours(COMMAND):  # first on the path, and `upgrade` needs the new version's command
        _link(COMMAND, RELEASES / release / "bin/holdfast")
    releases.prune()


def remove() -> None:
    """Delete the environments. Data and keys stay."""
    if any((one / "holdfast@.service").exists() for one in (UNITS, _UNITS_BY_HAND)):
        raise Failed(
            "this machine is a place of a cluster, and needs the package's dependencies",
            "take it out first with `holdfast node remove`, or as `holdfast manual uninstall` says",
        )
    for link in filter(_is_ours, (PACKAGED, COMMAND)):
        link.unlink()
    releases.prune(kept=0)
    with contextlib.suppress(OSError):  # a process still uses a release
        RELEASES.rmdir()


def _fits(environment: Path) -> bool:
    return python_of(environment) == this_python() and holdfast_starts(environment)


def _is_ours(link: Path) -> bool:
    return link.is_symlink() and link.readlink().is_relative_to(RELEASES)


def _link(link: Path, target: Path) -> None:
    partial = link.with_name(f".{link.name}.new")
    partial.unlink(missing_ok=True)
    partial.symlink_to(target)
    partial.replace(link)


def main() -> None:
    try:
        with session():
            {"configure": configure, "remove": remove}[sys.argv[1]]()
    except Failed as error:
        problem, cure = error.args
        sys.exit(f"holdfast: {problem}\nholdfast: {cure}")
