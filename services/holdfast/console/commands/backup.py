"""`holdfast backup`, `holdfast restore`: one file with what a lost place or cluster needs."""

import shlex
import tempfile
from collections.abc import Iterator
from datetime import UTC, datetime
from importlib.metadata import version
from pathlib import Path

import msgspec
from rich.text import Text

from holdfast.bus.bus import Bus
from holdfast.bus.members import ROUTE_TOKEN
from holdfast.channels import files as channel_files
from holdfast.client import arguments, heads
from holdfast.client.connection import DEFAULT_CLUSTER, Target, Unreachable, Which
from holdfast.client.leader import LEADER_WITHIN, status_where
from holdfast.client.terminal import Console
from holdfast.config import ClusterFile
from holdfast.console.config.verified import Verifier, trusted
from holdfast.console.deploy import custody
from holdfast.console.deploy.home import SETTINGS
from holdfast.console.provision.backup import (
    CLUSTER,
    CONFIGURATIONS,
    EVENT_LOG,
    MOST_BYTES,
    SECRETS,
    Backup,
    Manifest,
    event_log_of,
    read,
    save,
)
from holdfast.console.provision.credentials import REGISTER
from holdfast.console.provision.files import folder, replacing, unwritable, write
from holdfast.console.provision.operators import SIGNER
from holdfast.console.provision.permissions import PEOPLE
from holdfast.errors import HoldfastError
from holdfast.history.event_log import extent, read_stream
from holdfast.keys import operators, pins
from holdfast.local.disk_reserve import require_near_state
from holdfast.rescue.mark import REBUILT
from holdfast.wire import StatusReply

AUTHORITY = "ca"
HEADS = f"{SECRETS}heads.json"
"""Beside the public keys, since earlier versions refuse a backup with a new name at its top."""
READABLE = 0o644


async def backup(file: Path, /, *, json: bool = False, which: Which = DEFAULT_CLUSTER) -> int:
    """Save what is needed to rebuild a place or the cluster, in one file that only you may read.

    It holds the current and earlier cluster files, the record, and all keys and certificates, but
    not the data of your services. Keep it encrypted and offline. An older file of that name is
    replaced once the new one is complete.

    Exit code 0: complete; 1: written, but some places' keys are missing; 2: not written.

    Parameters
    ----------
    file
        Where to write it, for instance holdfast.tar.gz.
    json
        Print what is in it as JSON: cluster, made_at, version, configuration, places, without_keys
        (places), stopped (groups that an operator had stopped) and events (how many).
    """
    where = which.find()
    bus = await where.connect()
    try:
        try:
            with tempfile.TemporaryDirectory(prefix=".holdfast-", dir=file.parent) as room:
                manifest = await _saved(bus, where, file, Path(room) / "record")
        except OSError as error:
            raise unwritable(file, error) from error
    finally:
        await bus.close()
    console = Console(highlight=False, soft_wrap=True)
    if json:
        console.out(msgspec.json.encode(manifest).decode())
    else:
        summary = f"{file}: cluster {manifest.cluster}, {manifest.events} events"
        console.print(Text(summary, "green"))
    if manifest.without_keys:
        names = ", ".join(manifest.without_keys)
        text = f"the keys of {names} are not in {where.secrets}, so they are not in the backup"
        cure = "run this on the machine with the `holdfast init` folder, or name it with --secrets"
        Console(stderr=True, soft_wrap=True).print(Text(f"{text}: {cure}", "bold red"))
    return 1 if manifest.without_keys else 0


async def _saved(bus: Bus, where: Target, file: Path, event_log: Path) -> Manifest:
    """`event_log`: where there is room for it until it is packed."""
    status = await status_where(bus, lambda _: True, LEADER_WITHIN)
    if status is None:
        raise Unreachable(
            "no decider answered",
            place="ha.admin.decider",
            cure="check `holdfast status` for a leader. Without one, save the cluster file and the "
            "folder of `holdfast init` by hand",
        )
    verifier = Verifier(bus, where)
    now = trusted(await verifier.examine())
    cluster = now.cluster()
    files = {CLUSTER: now.text, **_keys(cluster, where.secrets)}
    for earlier in await verifier.remembered(now):
        if earlier.doubt:
            warning = f"{earlier.name} {earlier.doubt}: it is not in the backup"
            Console(stderr=True, soft_wrap=True).print(Text(warning, "yellow"))
        elif earlier.number != now.number:
            files[f"{CONFIGURATIONS}{earlier.number}.toml"] = earlier.text
    files[HEADS] = msgspec.json.encode(await heads.ask(bus, cluster.places()))
    manifest = Manifest(
        cluster=cluster.cluster.name,
        made_at=datetime.now(UTC).isoformat(timespec="seconds"),
        version=version("holdfast"),
        configuration=now.number,
        places=list(cluster.places()),
        without_keys=[one for one in cluster.places() if not _has_keys(files, one)],
        stopped=_stopped(status),
        events=await _write_event_log(bus, event_log),
    )
    save(file, manifest, files, event_log)
    custody.note_backup(where.secrets)
    return manifest


def _keys(cluster: ClusterFile, secrets: Path) -> dict[str, bytes]:
    """What `holdfast init` made and the channels' files, and nothing else. Raises HoldfastError."""
    found = [secrets / name for name in (REGISTER, ROUTE_TOKEN, operators.FILE, SIGNER)]
    found += [
        secrets / pins.FILE,
        secrets / pins.SYSTEM_TOKEN,
        secrets / SETTINGS,
        secrets / REBUILT,
    ]
    for owner in (*cluster.places(), *PEOPLE, AUTHORITY):
        found += sorted((secrets / owner).glob("[!.]*"))
    of_channels = sorted((secrets / channel_files.FOLDER).glob("*"))
    found += [path for path in of_channels if channel_files.is_valid(path.name)]
    files, size = dict[str, bytes](), 0
    for path in found:
        if not path.is_file():
            continue
        size += path.stat().st_size
        if size > MOST_BYTES // 2:
            cure = "give the folder of `holdfast init` with --secrets"
            raise HoldfastError("holds more than keys", place=str(secrets), cure=cure)
        files[f"{SECRETS}{path.relative_to(secrets)}"] = _read(path)
    return files


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError as error:
        cure = "run this as the user who owns the keys"
        problem = f"cannot be read: {error.strerror}"
        raise HoldfastError(problem, place=str(path), cure=cure) from error


def _has_keys(files: dict[str, bytes], place: str) -> bool:
    return f"{SECRETS}{place}/failover_decider.nk" in files


def _stopped(status: StatusReply) -> list[str]:
    return [one.group for one in status.groups if one.stopped_by_operator]


async def _write_event_log(bus: Bus, path: Path) -> int:
    """One event a line, as `holdfast events --json` has them; how many."""
    count = 0
    with path.open("wb") as file:
        async for stored in read_stream(bus, await extent(bus), lambda _read, _all: None):
            require_near_state(path, len(stored.raw))
            file.write(stored.raw + b"\n")
            count += 1
    return count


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
    event_log = out / EVENT_LOG if place is None and found.event_log else None
    taken = [str(path) for path in _in_the_way(out, wanted)]
    if event_log is not None and event_log.exists() and not _same(event_log, event_log_of(file)):
        taken.append(str(event_log))
    if taken:
        raise HoldfastError(
            f"already exists with other content: {', '.join(taken[:5])}",
            place=str(out),
            cure="move it away if it is not needed, or give another folder with --out",
        )
    for name, content in wanted.items():
        path = out / name
        folder(path.parent)
        write(
            path, content, READABLE if path.name in (REGISTER, operators.FILE, pins.FILE) else 0o600
        )
    if event_log is not None:
        with replacing(event_log) as written:
            for piece in event_log_of(file):
                require_near_state(out, len(piece))
                written.write(piece)
    _show_next_steps(found.manifest, out, place)
    return 0


def _everything(found: Backup) -> dict[str, bytes]:
    """With the cluster file beside the keys, too, as in the folder of `holdfast init`."""
    return found.files | {SECRETS + CLUSTER: found.files[CLUSTER]}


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
            cure=f"use an older backup, or give it new keys: `holdfast keys revoke {place}`, then "
            f"`holdfast keys admit {place}`",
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


def _show_next_steps(manifest: Manifest, out: Path, place: str | None) -> None:
    console = Console(highlight=False, soft_wrap=True)
    made = arguments.local_time(manifest.made_at)
    what = f"{place} of " if place else ""
    console.print(Text(f"{out}: {what}cluster {manifest.cluster}, as of {made}", "green"))
    if place is not None:
        console.print(
            "If the cluster has a newer file, use that one: `holdfast config show > "
            "cluster.toml`. Then write the bus configuration, and start the services with empty "
            "state folders (docs/manual-setup.md, from step 3 on)"
        )
        return
    state = f"--state {shlex.quote(str(out))}"
    console.print(Text(f"Give it to any command with `{state}`: see docs/disaster.md"))
    if manifest.stopped:
        names = ", ".join(manifest.stopped)
        console.print(
            Text(
                f"an operator had stopped {names}: write `enabled = false` there, or it starts",
                "yellow",
            )
        )
