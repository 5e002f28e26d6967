"""Where a node keeps snapshots: beside its copies, which is where it has room for volumes.

A folder gets a snapshot's name only when it is complete and durable, and loses that name before it
is emptied. Functions that look at the disk block.
"""

import contextlib
import hashlib
import os
import re
import shutil
import stat
from collections import Counter
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from holdfast.config.model import ClusterFile
from holdfast.config.volume_check import replicated
from holdfast.local.disk_reserve import reserve
from holdfast.local.files import sync_folder
from holdfast.local.paths import COPIES
from holdfast.local.volume_image.folder import open_image, write_folder
from holdfast.local.volume_image.image import MANIFEST, BadImage, Manifest
from holdfast.local.volume_image.source import Source
from holdfast.local.volume_image.sparse_file import require_room
from holdfast.structs import replace
from holdfast.wire.images import Snapshot

FOLDER = "holdfast-snapshots"
LINKS = ".snapshot-folders"
"""In the state folder, where the names without a dot are those of volumes."""
UNFINISHED, DELETED = ".unfinished", ".deleted"
_NAME = "([A-Za-z0-9][A-Za-z0-9_-]{0,63})"
_KEPT = re.compile(rf"{_NAME}\.{_NAME}")
_LEFT = re.compile(rf"{_KEPT.pattern}\.([0-9a-f-]{{36}})(\{UNFINISHED}|\{DELETED})")
GROWTH_SHARE = 0.1
"""Of a file system: the most that is kept free for the holes of sparse copies."""


def home(cluster: ClusterFile, node: str, volume: str) -> Path:
    """The folder for new snapshots whose first volume is this one, which has a copy on `node`."""
    copy = _copies(cluster, node)[volume]
    return (Path(COPIES) if Path("/dev") in copy.parents else copy.parent) / FOLDER / node


def homes(cluster: ClusterFile, node: str, state: Path) -> list[Path]:
    """Return every folder that may hold snapshots of the node.

    The state folder keeps a link to each, so that snapshots are still found when their volume has
    left the cluster file or has another path.
    """
    found = {home(cluster, node, volume).resolve() for volume in _copies(cluster, node)}
    links = state / LINKS
    known = {one.resolve() for one in links.glob("*")}
    for folder in filter(os.path.isdir, found - known):
        with contextlib.suppress(OSError):  # the next call tries again
            links.mkdir(exist_ok=True)
            (links / hashlib.sha256(bytes(folder)).hexdigest()).symlink_to(folder)
            sync_folder(links)
    return sorted({*found, *known, Path(COPIES, FOLDER, node).resolve()})


def _copies(cluster: ClusterFile, node: str) -> dict[str, Path]:
    volumes = replicated(cluster).items()
    return {name: Path(one.members[node].path) for name, one in volumes if node in one.members}


def find(cluster: ClusterFile, node: str, state: Path, group: str, name: str) -> Path | None:
    """The folder of a complete snapshot, for `open_image`."""
    folders = (folder / f"{group}.{name}" for folder in homes(cluster, node, state))
    return next(filter(os.path.isdir, folders), None)


def _folders(cluster: ClusterFile, node: str, state: Path) -> Iterator[Path]:
    for folder in homes(cluster, node, state):
        with contextlib.suppress(OSError):
            yield from sorted(filter(Path.is_dir, folder.iterdir()))


def kept(cluster: ClusterFile, node: str, state: Path) -> list[Snapshot]:
    """The complete snapshots. Their data is not verified."""
    found = []
    for folder in _folders(cluster, node, state):
        if not (named := _KEPT.fullmatch(folder.name)):
            continue
        one = Snapshot(node=node, group=named[1], name=named[2], folder=str(folder))
        try:
            manifest = manifest_in(folder)
            one = replace(
                one,
                cut_at=manifest.cut_at.isoformat(),
                size=sum(volume.size for volume in manifest.volumes),
                stored=_stored(folder),
                flushed=manifest.flushed,
                flush_problem=manifest.flush_problem,
            )
        except BadImage as error:
            one = replace(one, problem=f"{MANIFEST}: {error.problem}"[:200])
        except OSError as error:
            one = replace(one, problem=f"cannot be read: {error.strerror}")
        found.append(one)
    return found


def manifest_in(folder: Path) -> Manifest:
    """Raises BadImage."""
    with open_image(folder) as image:
        return image.manifest


def keep_free(cluster: ClusterFile, node: str, folders: list[Path]) -> dict[int, int]:
    """The bytes that an image must leave free on the file systems of these folders and of the
    node's copies, by device number: the monitor's threshold, the reserve, and room to grow."""
    disks: dict[int, os.statvfs_result] = {}
    holes = Counter[int]()
    for path in [*folders, *_copies(cluster, node).values()]:
        with contextlib.suppress(OSError):
            found = path.stat()
            if stat.S_ISREG(found.st_mode):
                holes[found.st_dev] += max(0, found.st_size - 512 * found.st_blocks)
            if not stat.S_ISBLK(found.st_mode):
                disks[found.st_dev] = os.statvfs(path)
    return {
        device: int(size * cluster.monitor.disk_free_degraded / 100)
        + reserve(size)
        + min(holes[device], int(size * GROWTH_SHARE))
        for device, disk in disks.items()
        if (size := disk.f_blocks * disk.f_frsize)
    }


def write(folder: Path, incident: str, source: Source, cluster: ClusterFile, node: str) -> int:
    """Copy views into a new snapshot, or leave nothing. Returns the bytes that it takes.

    Raises OSError, ViewUnreadable.
    """
    unfinished = folder.with_name(f"{folder.name}.{incident}{UNFINISHED}")
    for level in (*reversed(unfinished.parents[:3]), unfinished):
        if not level.is_dir():
            level.mkdir(mode=0o700)
            sync_folder(level.parent)
    try:
        image = source.open()
        room = partial(require_room, unfinished, keep_free(cluster, node, [unfinished]))
        # A copy without holes, as on a device, may still be mostly zeroes.
        known = (
            source.extents[one.name]
            for one in image.manifest.volumes
            if source.extents[one.name] != [(0, one.size)]
        )
        room(sum(length for extents in known for _, length in extents))
        write_folder(unfinished, image, room)
        unfinished.rename(folder)
    finally:
        shutil.rmtree(unfinished, ignore_errors=True)
    sync_folder(folder.parent)
    return _stored(folder)


def _stored(folder: Path) -> int:
    return sum(512 * file.stat().st_blocks for file in folder.iterdir())


def retire(folder: Path, incident: str) -> Path:
    """Take a snapshot's name from its folder, which is returned. Raises OSError."""
    retired = folder.rename(folder.with_name(f"{folder.name}.{incident}{DELETED}"))
    sync_folder(folder.parent)
    return retired


def sweep(cluster: ClusterFile, node: str, state: Path) -> list[tuple[str, str, str]]:
    """Remove what an earlier run left. Returns group, name and incident of each snapshot that was
    interrupted. No snapshot may be under way. Raises OSError."""
    interrupted = []
    for folder in _folders(cluster, node, state):
        if left := _LEFT.fullmatch(folder.name):
            shutil.rmtree(folder)
            if left[4] == UNFINISHED:
                interrupted.append((left[1], left[2], left[3]))
    return interrupted
