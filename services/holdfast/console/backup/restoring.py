"""`holdfast restore`: the files of a backup, for one place or for all. It touches no cluster."""

from collections.abc import Iterator
from pathlib import Path

from rich.console import Console
from rich.text import Text

from holdfast.console import times
from holdfast.console.backup.archive import (
    CLUSTER,
    RECORD,
    SECRETS,
    Backup,
    Manifest,
    read,
    record_of,
)
from holdfast.console.credentials import REGISTER
from holdfast.console.files import folder, replacing, write
from holdfast.errors import HoldfastError

READABLE = 0o644


def restore(file: Path, /, *, out: Path, place: str | None = None) -> int:
    """Unpack a backup: everything, or the files that one place needs. It overwrites nothing.

    It only writes files, and says what comes next. A backup has no votes, leases or service state,
    because old votes could give a group two owners. A place that lost them learns from the others.

    Exit code 0: complete; 2: files are missing. Fix the cause and run it again.

    Parameters
    ----------
    file
        What `holdfast backup` wrote.
    out
        Where to put the files: for a place /etc/holdfast.
    place
        Only the cluster file and the keys of this place, as it needs them.
    """
    found = read(file)
    wanted = _everything(found) if place is None else _of_place(found, place, file)
    record = out / RECORD if place is None and found.record else None
    taken = [str(path) for path in _in_the_way(out, wanted)]
    if record is not None and record.exists() and not _same(record, record_of(file)):
        taken.append(str(record))
    if taken:
        raise HoldfastError(
            f"already exists with other content: {', '.join(taken[:5])}",
            place=str(out),
            cure="move it away if it is not needed, or give another folder with --out",
        )
    for name, content in wanted.items():
        path = out / name
        folder(path.parent)
        write(path, content, READABLE if path.name == REGISTER else 0o600)
    if record is not None:
        with replacing(record) as written:
            for piece in record_of(file):
                written.write(piece)
    _say(found.manifest, out, place)
    return 0


def _everything(found: Backup) -> dict[str, bytes]:
    return found.files


def _of_place(found: Backup, place: str, file: Path) -> dict[str, bytes]:
    """The cluster file, and the place's own folder of keys. Raises HoldfastError."""
    manifest, prefix = found.manifest, f"{SECRETS}{place}/"
    if place not in manifest.places:
        cure = f"one of: {', '.join(manifest.places)}"
        raise HoldfastError("there is no such place in it", place=f"--place {place}", cure=cure)
    if place in manifest.without_keys:
        raise HoldfastError(
            f"has no keys of {place}",
            place=str(file),
            cure="use an older backup, or create new keys: `Replace a key` in docs/operate.md",
        )
    keys = {
        SECRETS + name.removeprefix(prefix): content
        for name, content in found.files.items()
        if name.startswith(prefix)
    }
    return {CLUSTER: found.files[CLUSTER], **keys}


def _in_the_way(out: Path, wanted: dict[str, bytes]) -> Iterator[Path]:
    """Files that hold something else. What was written by an attempt before is as it should be."""
    for name, content in wanted.items():
        path = out / name
        try:
            if path.read_bytes() != content:
                yield path
        except FileNotFoundError:
            continue
        except OSError:
            yield path


def _same(path: Path, content: Iterator[bytes]) -> bool:
    with path.open("rb") as there:
        return all(there.read(len(piece)) == piece for piece in content) and not there.read(1)


def _say(manifest: Manifest, out: Path, place: str | None) -> None:
    console = Console(highlight=False, soft_wrap=True)
    made = times.told(manifest.made_at)
    what = f"{place} of " if place else ""
    console.print(Text(f"{out}: {what}cluster {manifest.cluster}, as of {made}", "green"))
    if place is not None:
        console.print(
            "If the cluster has a newer file, use that one: `holdfast config show > "
            "cluster.toml`. Then write the bus configuration, and start the services with empty "
            "state folders (docs/manual-setup.md, from step 3 on)"
        )
        return
    console.print("To set the cluster up again: `Back up and restore` in docs/operate.md")
    if manifest.stopped:
        names = ", ".join(manifest.stopped)
        console.print(
            Text(
                f"an operator had stopped {names}: write `enabled = false` there, or it starts",
                "yellow",
            )
        )
