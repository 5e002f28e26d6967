"""Attaches a volume that is served on this host as a disk, and detaches it."""

import os
import socket
from pathlib import Path
from urllib.parse import quote

from msgspec.structs import replace

from holdfast.kinds.volume.attaching import device, disk, file
from holdfast.kinds.volume.attaching.attachments import AttachError, Attachment, AttachmentStore
from holdfast.local import unix_path

ANSWER = 5.0
"""Seconds that a data path may take to let a client in."""
TRIES = 8
"""Others may take the device that was free a moment ago."""


def uri_of(export: str, path: str) -> str:
    """Where any NBD client on this host finds it; of a disk, its path."""
    return path if disk.is_one(path) else f"nbd+unix:///{quote(export, '')}?socket={quote(path)}"


def identity(path: Path) -> str:
    """Which socket there is at `path`: a data path that was started anew has another one, as a disk
    has that was connected anew.

    Raises OSError: nobody serves there, or not for this user.
    """
    if disk.is_one(path):
        return disk.identity(path)
    with socket.socket(socket.AF_UNIX) as probe, unix_path.address(path) as short:
        probe.settimeout(ANSWER)
        probe.connect(short)
        about = os.stat(short)
    return f"{about.st_ino}.{about.st_ctime_ns}"


def attach(
    store: AttachmentStore, volume: str, export: str, path: str, which: str
) -> Attachment | None:
    """The disk, made anew if it has another identity than `which`. Raises AttachError.

    None: this host has nothing to attach it with.
    """
    uri = uri_of(export, path)
    known = store.read(volume)
    if known is not None:
        if (known.uri, known.identity) == (uri, which) and alive(known):
            return known
        detach(store, known)
    if disk.is_one(path):
        done = Attachment(
            volume=volume, uri=uri, how="disk", path=os.path.realpath(path), identity=which
        )
        store.keep(done)
        return done
    preferred = device.reliable() and not device.exhausted()
    if preferred or (device.possible() and not file.possible()):
        wanted = Attachment(volume=volume, uri=uri, how="device", path="", identity=which)
        return _device(store, wanted, path)
    if file.possible():
        path_in_store = str(store.file_of(volume))
        wanted = Attachment(volume=volume, uri=uri, how="file", path=path_in_store, identity=which)
        store.keep(wanted)
        try:
            done = file.hand_over(wanted, export, path) or file.attach(wanted)
        except AttachError:
            store.forget(volume)
            raise
        store.keep(done)
        return done
    return None


def alive(known: Attachment) -> bool:
    """Whether the disk is there, and served."""
    match known.how:
        case "device":
            return device.alive(known)
        case "file":
            return file.alive(known)
        case "disk":
            return disk.alive(known)


def detach(store: AttachmentStore, known: Attachment) -> None:
    """Raises AttachError: it is in use, and stays."""
    match known.how:
        case "device":
            device.detach(known)
        case "file":
            file.detach(known)
        case "disk":
            disk.detach(known)
    store.forget(known.volume)


def _device(store: AttachmentStore, wanted: Attachment, path: str) -> Attachment:
    for tried in range(1, TRIES + 1):
        free = device.free()
        begun = replace(wanted, path=str(free))
        store.keep(begun)
        try:
            done = device.attach(begun, path)
        except AttachError:
            store.forget(wanted.volume)
            if tried == TRIES or not device.taken(free):
                raise
            continue
        store.keep(done)
        return done
    raise AssertionError
