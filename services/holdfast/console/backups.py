"""Collects the contents of a backup, and chooses the files to unpack from one."""

from collections.abc import Iterator
from datetime import UTC, datetime
from importlib.metadata import version
from pathlib import Path

import msgspec

from holdfast.bus.bus import Bus
from holdfast.bus.members import ROUTE_TOKEN
from holdfast.channels import files as channel_files
from holdfast.client import heads
from holdfast.client.connection import Target, Unreachable
from holdfast.client.leader import LEADER_WITHIN, status_where
from holdfast.client.terminal import warn
from holdfast.config import ClusterFile
from holdfast.console.config.verified import Verifier, trusted
from holdfast.console.deploy import custody
from holdfast.console.deploy.home import SETTINGS
from holdfast.console.provision import conversion
from holdfast.console.provision.backup import (
    CLUSTER,
    CONFIGURATIONS,
    MOST_BYTES,
    SECRETS,
    Backup,
    Manifest,
    save,
)
from holdfast.console.provision.certificates import TERM
from holdfast.console.provision.credentials import REGISTER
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
"""Beside the public keys, since a backup with an unknown name at its top is refused."""


async def write_backup(bus: Bus, where: Target, file: Path, event_log: Path) -> Manifest:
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
            warn(warning)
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
        secrets / TERM,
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


def with_current_keys(found: Backup) -> Backup:
    """Return the backup with its key folder in the present form."""
    keys = {
        name.removeprefix(SECRETS): content
        for name, content in found.files.items()
        if name.startswith(SECRETS)
    }
    lists = {SECRETS + name: content for name, content in conversion.new_lists(keys).items()}
    return msgspec.structs.replace(found, files=found.files | lists)


def all_files(found: Backup) -> dict[str, bytes]:
    """With the cluster file beside the keys, too, as in the folder of `holdfast init`."""
    return found.files | {SECRETS + CLUSTER: found.files[CLUSTER]}


def files_of_place(found: Backup, place: str, file: Path) -> dict[str, bytes]:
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


def in_the_way(out: Path, wanted: dict[str, bytes]) -> Iterator[Path]:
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


def same_content(path: Path, content: Iterator[bytes]) -> bool:
    with path.open("rb") as there:
        return all(there.read(len(piece)) == piece for piece in content) and not there.read(1)
