"""Whether a path lies on a file system that /etc/fstab names and that is not mounted."""

from pathlib import Path

FSTAB, MOUNTS = Path("/etc/fstab"), Path("/proc/self/mountinfo")


def missing(path: str, fstab: str, mountinfo: str) -> str:
    """The mount point on which `path` belongs, if nothing is mounted there; else empty. Pure."""
    lines = (line.split() for line in fstab.splitlines() if not line.lstrip().startswith("#"))
    named = {_plain(fields[1]) for fields in lines if len(fields) >= 3}
    mounted = {_plain(line.split()[4]) for line in mountinfo.splitlines() if line.count(" ") > 4}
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
        return missing(path, FSTAB.read_text("utf-8", "replace"), MOUNTS.read_text("utf-8"))
    except (OSError, UnicodeError):
        return ""


def _plain(field: str) -> str:
    """Both files write blanks as octal numbers. A trailing slash means nothing."""
    for escape, character in (("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")):
        field = field.replace(escape, character)
    return field.rstrip("/") or "/"
