"""The scripts of the deb and the rpm run `configure` and `remove` in their unpacked release.

packaging/setup runs it with the Python of that release.
"""

import contextlib
import sys
from pathlib import Path

from holdfast.console.deploy import releases
from holdfast.console.deploy.machine import (
    COMMAND,
    PACKAGED,
    RELEASES,
    Failed,
    session,
    write_file,
)

_PYTHON_GUARDS = {
    Path("/etc/apt/apt.conf.d/50holdfast-python"): 'APT::NeverAutoRemove:: "^{name}$";\n',
    Path("/etc/dnf/protected.d/holdfast-python.conf"): "{name}\n",
}
"""For each package manager, a file and its line that keeps a package installed."""


def configure() -> None:
    """Run `holdfast` from this release."""
    release = Path(sys.prefix)
    _link(PACKAGED, release / "bin")
    if _is_ours(COMMAND):  # first on the path, and `upgrade` needs the new version's command
        _link(COMMAND, release / "bin/holdfast")
    releases.prune()
    _guard_system_python()


def remove() -> None:
    """Delete the releases. Data and keys stay."""
    for link in filter(_is_ours, (PACKAGED, COMMAND)):
        link.unlink()
    for file in (releases.PREVIOUS, *_PYTHON_GUARDS):
        file.unlink(missing_ok=True)
    releases.prune(kept=0)
    with contextlib.suppress(OSError):  # a process still uses a release
        RELEASES.rmdir()


def _guard_system_python() -> None:
    """Keep `autoremove` from the system's Python while an environment of 1.1.0 needs it.

    The package of 1.1.0 brought that Python as a dependency. Its environment runs until the
    cluster is upgraded, and is the way back afterwards.
    """
    links = [link for link in RELEASES.glob("*/bin/python3*") if link.is_symlink()]
    names = sorted({"python3", *(link.resolve().name for link in links)})
    for file, line in _PYTHON_GUARDS.items():
        if links and file.parent.is_dir():
            write_file(file, "".join(line.format(name=name) for name in names), 0o644)
        else:
            file.unlink(missing_ok=True)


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


if __name__ == "__main__":
    main()
