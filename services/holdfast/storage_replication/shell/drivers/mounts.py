"""Whether a path lies on a file system that /etc/fstab names and that is not mounted."""

from pathlib import Path

from holdfast.local import mounts

FSTAB = Path("/etc/fstab")


def missing(path: str, fstab: str, table: list[mounts.Mount]) -> str:
    """The mount point on which `path` belongs, if nothing is mounted there; else empty. Pure."""
    lines = (line.split() for line in fstab.splitlines() if not line.lstrip().startswith("#"))
    named = {mounts.unescape(fields[1]).rstrip("/") or "/" for fields in lines if len(fields) >= 3}
    mounted = {one.point for one in table}
    whole = Path(path)
    for point in (whole, *whole.parents):
        if str(point) in mounted:
            return ""
        if str(point) in named:
            return str(point)
    return ""


def not_mounted(path: str) -> str:
    """The same of this machine; empty, too, if nobody can tell."""
    try:
        return missing(path, FSTAB.read_text("utf-8", "replace"), mounts.read())
    except OSError:
        return ""
