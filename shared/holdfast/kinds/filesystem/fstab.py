"""What /etc/fstab mounts without being asked, and so on every node at once."""

import os
import re
from dataclasses import dataclass

from holdfast.kinds.filesystem import mounts, origin
from holdfast.kinds.filesystem.disk import LINKS
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.local import block_device

_IGNORE_NOAUTO = (
    "x-systemd.automount",
    "comment=systemd.automount",
    "x-systemd.wanted-by=",
    "x-systemd.required-by=",
)


@dataclass(frozen=True, slots=True)
class Entry:
    """One line of fstab."""

    source: str
    point: str
    options: tuple[str, ...]

    def cure(self) -> str:
        """What would keep the host from mounting it unasked; "" if it does not."""
        if found := next((one for one in self.options if one.startswith(_IGNORE_NOAUTO)), ""):
            return f"replace `{found}` by `noauto`"
        said = [one for one in self.options if one in ("auto", "noauto")]
        return "" if said[-1:] == ["noauto"] else "add `noauto`"


def parse(text: str) -> list[Entry]:
    """As systemd reads it: the type and the options may be missing, and `#` begins a comment only
    at the beginning of a line. Pure."""
    found = []
    for line in text.split("\n"):
        fields = [mounts.unescape(one) for one in re.findall(r"[^ \t\r]+", line)]
        if len(fields) >= 2 and not line.lstrip(" \t").startswith("#"):
            options = tuple(fields[3].split(",")) if len(fields) > 3 else ()
            found.append(Entry(fields[0], fields[1], options))
    return found


def at_boot(config: FilesystemResource, fstab: str) -> str:
    """Why the host itself would mount on the mount point, or the disk anywhere; "" if it would not.
    A folder or an export may well be mounted twice."""
    device = str(LINKS / config.volume) if config.volume else config.device or ""
    for entry in parse(fstab):
        if not (cure := entry.cure()):
            continue
        if _normal(entry.point) == _normal(config.mountpoint):
            what = config.mountpoint
        elif (disk := _disk(entry.source)) and disk == _disk(device):
            what = f"{device} on {entry.point}"
        else:
            continue
        return (
            f"/etc/fstab mounts {what} by itself, wherever the group runs: remove that line, "
            f"or {cure}"
        )
    return ""


def _normal(path: str) -> str:
    return os.path.normpath(re.sub("/+", "/", path))


def _disk(source: str) -> str:
    """The same text for every name of one disk, also of an absent one; "" for what is no disk."""
    path = origin.path_of(source)
    if not path.startswith("/dev/") or "\0" in path:  # any other path might hang
        return ""
    return "" if os.path.isdir(path) else block_device.number(path) or os.path.realpath(path)
