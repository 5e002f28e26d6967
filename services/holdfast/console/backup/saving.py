"""`holdfast backup`: what a lost place, or a lost cluster, needs, in one file."""

import tempfile
from datetime import UTC, datetime
from importlib.metadata import version
from pathlib import Path

import msgspec
from rich.console import Console
from rich.text import Text

from holdfast.bus.bus import Bus
from holdfast.bus.members import ROUTE_TOKEN
from holdfast.config import ClusterFile
from holdfast.console.ask import status_where
from holdfast.console.backup.archive import (
    CLUSTER,
    CONFIGURATIONS,
    MOST_BYTES,
    SECRETS,
    Manifest,
    save,
)
from holdfast.console.configuring import asking
from holdfast.console.connection import Unreachable
from holdfast.console.credentials import REGISTER
from holdfast.console.files import unwritable
from holdfast.console.permissions import PEOPLE
from holdfast.console.record import extent, read_stream
from holdfast.console.whereabouts import HERE, Which
from holdfast.errors import HoldfastError
from holdfast.wire import StatusReply

AUTHORITY = "ca"
LEADER_WITHIN = 15.0
"""Seconds; longer than an election takes."""


async def backup(file: Path, /, *, json: bool = False, which: Which = HERE) -> int:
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
                manifest = await _saved(bus, where.secrets, file, Path(room) / "record")
        except OSError as error:
            raise unwritable(file, error) from error
    finally:
        await bus.close()
    console = Console(highlight=False, soft_wrap=True)
    if json:
        console.out(msgspec.json.encode(manifest).decode())
    else:
        said = f"{file}: cluster {manifest.cluster}, {manifest.events} events"
        console.print(Text(said, "green"))
    if manifest.without_keys:
        names = ", ".join(manifest.without_keys)
        text = f"the keys of {names} are not in {where.secrets}, so they are not in the backup"
        cure = "run this on the machine with the `holdfast init` folder, or name it with --secrets"
        Console(stderr=True, soft_wrap=True).print(Text(f"{text}: {cure}", "bold red"))
    return 1 if manifest.without_keys else 0


async def _saved(bus: Bus, secrets: Path, file: Path, record: Path) -> Manifest:
    """`record`: where there is room for it until it is packed."""
    status = await status_where(bus, lambda _: True, LEADER_WITHIN)
    if status is None:
        raise Unreachable(
            "no decider answered",
            place="ha.admin.decider",
            cure="check `holdfast status` for a leader. Without one, save the cluster file and the "
            "folder of `holdfast init` by hand",
        )
    now = await asking.known(bus)
    cluster = now.cluster()
    files = {CLUSTER: now.text, **_keys(cluster, secrets)}
    for one in now.history:
        if one.number != now.number:
            earlier = await asking.known(bus, one.number)
            files[f"{CONFIGURATIONS}{one.number}.toml"] = earlier.text
    manifest = Manifest(
        cluster=cluster.cluster.name,
        made_at=datetime.now(UTC).isoformat(timespec="seconds"),
        version=version("holdfast"),
        configuration=now.number,
        places=list(cluster.places()),
        without_keys=[one for one in cluster.places() if not _has_keys(files, one)],
        stopped=_stopped(status),
        events=await _write_record(bus, record),
    )
    save(file, manifest, files, record)
    return manifest


def _keys(cluster: ClusterFile, secrets: Path) -> dict[str, bytes]:
    """What `holdfast init` made, and nothing else that lies there. Raises HoldfastError."""
    found = [secrets / REGISTER, secrets / ROUTE_TOKEN]
    for folder in (*cluster.places(), *PEOPLE, AUTHORITY):
        found += sorted((secrets / folder).glob("[!.]*"))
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


async def _write_record(bus: Bus, path: Path) -> int:
    """One event a line, as `holdfast events --json` has them; how many."""
    count = 0
    with path.open("wb") as file:
        async for stored in read_stream(bus, await extent(bus), lambda _read, _all: None):
            file.write(stored.raw + b"\n")
            count += 1
    return count
