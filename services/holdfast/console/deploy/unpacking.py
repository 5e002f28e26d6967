"""The shell commands that bring a release onto a machine without Python, and their checks. Pure."""

import re
import shlex
from dataclasses import dataclass

from holdfast.console.deploy.archives import Archive, Package, numbers
from holdfast.console.deploy.machine import (
    INSTALL_WITHIN,
    KEPT_ARCHIVES,
    LOCK,
    RELEASES,
    STATE,
    STEP_WITHIN,
    STORE,
    Failed,
)
from holdfast.local.disk_reserve import reserve

LEAST_GLIBC = [2, 34]
GROWTH = 5
"""A release, with the archive that it keeps, takes at most so many times the archive's size."""
_TOOLS = ("tar", "gzip", "sha256sum", "flock")
_RELEASE = re.compile(r"(?![01]\.)\d[\w.+]*-[0-9a-f]{12}", re.ASCII)
"""An environment of 1.1.0 has a name of the same form, but runs no steps."""
_STARTS = "bin/python -IBc 'import holdfast'"
# `nice` counts only within a control group, and a login's group may take as much of the processor
# as all services together. So the work gets a group of its own where systemd can make one.
_SCOPE = (
    "systemd-run --scope --quiet --collect --no-ask-password "
    "--description='Installation of Holdfast' --property=CPUWeight=10"
)
_GENTLY = (
    f'gently() {{ if {_SCOPE} true 2>/dev/null; then {_SCOPE} nice "$@"; else nice "$@"; fi; }}'
)


@dataclass
class System:
    """What a machine offers to a release."""

    processor: str
    glibc: str
    missing_tools: list[str]
    room: int
    """The free bytes for releases, without the reserve of a disk that also holds votes."""
    releases: dict[str, set[str]]
    """The unpacked releases that start, each with the names of the archives that it keeps."""


def survey_script() -> str:
    """Return a script that changes nothing, and whose output is for `parse_survey`."""
    return f"""\
echo "processor: $(uname -m) $(getconf LONG_BIT)"
echo "glibc: $(getconf GNU_LIBC_VERSION 2>/dev/null)"
for tool in {" ".join(_TOOLS)}; do command -v $tool >/dev/null || echo "missing: $tool"; done
for one in {RELEASES}/*; do
    [ -e "$one/complete" ] && "$one"/{_STARTS} 2>/dev/null &&
        echo "release: ${{one##*/}}" $(ls "$one/{KEPT_ARCHIVES}" 2>/dev/null)
done
for disk in {RELEASES} {RELEASES.parent} /; do [ -d $disk ] && break; done
stat -f -c 'disk: %a %b %S' $disk
echo devices: $(stat -L -c %d $disk {STATE} {STORE} 2>/dev/null)"""


def parse_survey(output: str) -> System:
    """Raises ValueError. Lines of a login shell are passed over."""
    lines = [
        (key, rest.split()) for key, _, rest in (x.partition(": ") for x in output.split("\n"))
    ]
    last = dict(lines)
    processor, *bits = last.get("processor", [])
    free, blocks, block_size = map(int, last.get("disk", []))
    device, *of_state = last.get("devices", [])
    reserved = reserve(blocks * block_size) if device in of_state else 0
    releases = (words for key, words in lines if key == "release" and words)
    return System(
        # A 32-bit system may run on a 64-bit kernel, as on a Raspberry Pi.
        processor=f"32-bit {processor}" if bits == ["32"] else processor,
        glibc="".join(last.get("glibc", [])[1:]),
        missing_tools=[word for key, words in lines if key == "missing" for word in words],
        room=max(0, free * block_size - reserved),
        releases={name: set(kept) for name, *kept in releases if _RELEASE.fullmatch(name)},
    )


def archive_for(system: System, package: Package) -> Archive:
    """Return the archive that the machine can run. Raises Failed."""
    if (archive := package.archives.get(system.processor)) is None:
        offered = " and ".join(package.archives)
        problem = f"has the architecture {system.processor}, and the archive is for {offered}"
        cure = "use the deb or rpm, or name a folder with the archives for x86_64 and aarch64"
        raise Failed(problem, "install a 64-bit system there" if "32-bit" in problem else cure)
    if numbers(system.glibc) < LEAST_GLIBC:
        least = ".".join(map(str, LEAST_GLIBC))
        problem = (
            f"has {f'glibc {system.glibc}' if system.glibc else 'no glibc'}, and needs {least}"
        )
        raise Failed(problem, "use one of the systems in `holdfast manual requirements`")
    return archive


def require_means(system: System, size: int) -> None:
    """Raise Failed unless the machine has the tools to unpack, and room for so many bytes."""
    if system.missing_tools:
        cure = "install tar, gzip, coreutils and util-linux there"
        raise Failed(f"lacks {', '.join(system.missing_tools)}", cure)
    if system.room < size:
        problem = (
            f"a release needs {size >> 20} MiB in {RELEASES}, which has {system.room >> 20} MiB "
            "beyond the disk's reserve"
        )
        raise Failed(problem, "free space on that disk, and run the command again")


def unpack_command(archive: Archive) -> str:
    """Return one line for `sh` that makes a release of the archive on its standard input.

    The release appears whole or not at all, and replaces one of its name that does not start.
    """
    release = archive.release
    return _receiving(
        archive,
        f"if [ -e {release}/complete ] && {release}/{_STARTS} 2>/dev/null; then exit; fi",
        'gently tar -xzf "$file" -C .partial --no-same-owner --no-same-permissions',
        f".partial/{_STARTS}",
        "touch .partial/complete",
        "sync -f .partial",
        f"rm -rf {release}/complete {release}",
        f"mv -T .partial {release}",
        "sync .",
    )


def keep_command(archive: Archive, release: str) -> str:
    """Return one line for `sh` that adds the archive on its standard input to a release."""
    folder = f"{release}/{KEPT_ARCHIVES}"
    return _receiving(archive, 'sync "$file"', f"mkdir -p {folder}", f'mv "$file" {folder}')


def _receiving(archive: Archive, *then: str) -> str:
    """It is one line, so that any login shell can pass it on."""
    busy, changed = "another installation is under way", "the archive has arrived changed"
    commands = (
        "set -e",
        "umask 022",
        _GENTLY,
        f"exec 9>{LOCK}",
        f"flock -w {STEP_WITHIN:.0f} 9 || {{ echo {busy} >&2; exit 1; }}",
        f"mkdir -p {RELEASES}",
        f"cd {RELEASES}",
        "trap 'rm -rf .partial' EXIT",
        "rm -rf .partial",
        f"mkdir -p .partial/{KEPT_ARCHIVES}",
        f"file=.partial/{KEPT_ARCHIVES}/{shlex.quote(archive.path.name)}",
        f'timeout {INSTALL_WITHIN:.0f} cat >"$file"',
        f'[ "$(gently sha256sum "$file")" = "{archive.digest}  $file" ] || '
        f"{{ echo {changed} >&2; exit 1; }}",
        *then,
    )
    return "; ".join(commands)
