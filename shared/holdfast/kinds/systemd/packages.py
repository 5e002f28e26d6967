"""Asks dpkg or rpm about the packages of a service. Without either, no package is known."""

import contextlib
import fcntl
import os
import struct
from collections.abc import Collection, Iterable, Mapping

from holdfast.clock import changed_within
from holdfast.kinds.base import ActionFailed
from holdfast.local import image, programs
from holdfast.local.environment import clean_environment

WITHIN = 15.0
AT_WORK_FOR = 600.0
"""Seconds after dpkg's last step for which it counts as at work: apt may only wait at a prompt."""
_DPKG_LOCK, _DPKG_STEPS = "/var/lib/dpkg/lock-frontend", "/var/lib/dpkg/updates"
_RPM_LOCK = "/var/lib/rpm/.rpm.lock"
_FLOCK = struct.Struct("hhqqi0q")
_ASK = """root=$1 question=$2; shift 2
exec 2>/dev/null
if [ -s "$root/var/lib/dpkg/status" ]; then
    ask() { nice dpkg-query --admindir="$root/var/lib/dpkg" "$@"; }
    case $question in
    owners) ask -S "$@" | sed -n '/^[^ ]*: \\//s/:.*//p' ;;
    files) ask -L "$@" ;;
    changed) nice dpkg --root="${root:-/}" --verify "$@" | sed -n 's,^..5[^/]*/,/,p' ;;
    versions) ask -W -f '${db:Status-Status} ${Package} ${Version}\\n' "$@" |
        sed -En '/^(not-installed|config-files) /!s/^[^ ]* //p' ;;
    esac
elif command -v rpm >/dev/null; then
    ask() { nice rpm --root "${root:-/}" "$@"; }
    case $question in
    owners) ask -qf --qf '%{NAME}\\n' "$@" | grep -v ' ' ;;
    files) ask -ql "$@" ;;
    changed) ask -V --noscripts --nodeps "$@" | sed -n 's,^..5[^/]*/,/,p' ;;
    versions) ask -qa --qf '%{NAME} %{VERSION}-%{RELEASE}\\n' "$@" ;;
    esac
fi
:"""


async def owning(files: Iterable[str]) -> list[str]:
    """The names of the packages that installed these files. Raises ActionFailed."""
    # Where /lib is a link to /usr/lib, dpkg knows a file by only one of its two names.
    short = {file.removeprefix("/usr") for file in files if file.startswith("/")}
    return sorted(set(await _ask("owners", [*short, *(f"/usr{file}" for file in short)])))


async def contents(packages: Iterable[str]) -> list[str]:
    """The files and folders that these packages installed. Raises ActionFailed."""
    return [line for line in await _ask("files", list(packages)) if line.startswith("/")]


async def unchanged(files: Collection[str]) -> set[str]:
    """Return the files that still are as a package installed them. Raises ActionFailed."""
    intact = await _intact(await owning(files))
    return {file for file in files if file.removeprefix("/usr") in intact}


async def wholly_installed(parts: Mapping[str, Collection[str]]) -> set[str]:
    """Return the keys whose files all are as packages installed them; none if that is unknown."""
    with contextlib.suppress(ActionFailed):
        # One file of each part names the packages, because a command line cannot hold all.
        intact = await _intact(await owning(min(files) for files in parts.values() if files))
        return {
            part
            for part, files in parts.items()
            if all(file.removeprefix("/usr") in intact for file in files)
        }
    return set()


async def _intact(packages: list[str]) -> set[str]:
    files = set(await contents(packages)) - set(await _ask("changed", packages))
    return {file.removeprefix("/usr") for file in files}


async def versions(patterns: Iterable[str]) -> dict[str, str]:
    """The version of each installed package that matches, as in `nginx*`. Raises ActionFailed."""
    lines = sorted(await _ask("versions", list(patterns)))
    return {name: version for name, _, version in (line.partition(" ") for line in lines)}


def being_changed() -> bool:
    """Return whether dpkg or rpm is installing or removing packages."""
    root = image.host_root()
    with contextlib.suppress(OSError):
        if _locked(root + _DPKG_LOCK):
            return changed_within(root + _DPKG_STEPS, AT_WORK_FOR)
    return _locked(root + _RPM_LOCK)


def _locked(file: str) -> bool:
    # The lock is only asked about: to take it for a moment could make apt fail.
    whole_file = _FLOCK.pack(fcntl.F_RDLCK, os.SEEK_SET, 0, 0, 0)
    try:
        with open(file, "rb") as lock:
            held, *_ = _FLOCK.unpack(fcntl.fcntl(lock, fcntl.F_GETLK, whole_file))
    except OSError:
        return False
    return bool(held != fcntl.F_UNLCK)


async def _ask(question: str, words: list[str]) -> list[str]:
    words = sorted(word for word in words if not word.startswith("-"))
    if not words:
        return []
    ask = ["/bin/sh", "-c", _ASK, "packages", image.host_root(), question, *words]
    result = await programs.run(ask, WITHIN, clean_environment())
    if not result.ok:
        raise ActionFailed(f"the package manager does not answer: {result.diagnosis}")
    return result.text.splitlines()
