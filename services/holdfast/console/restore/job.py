"""Asks a node's storage service for a restore or a check, feeds it the image, and follows it."""

import asyncio
import socket
from collections.abc import Callable
from functools import partial
from pathlib import Path

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.clock import monotonic
from holdfast.console.progress import Progress, of_thread
from holdfast.errors import HoldfastError
from holdfast.local import unix_path
from holdfast.local.threads import in_thread
from holdfast.local.volume_image.folder import open_image
from holdfast.local.volume_image.image import BadImage, Manifest, Piece
from holdfast.wire import Refused
from holdfast.wire.restores import (
    PIECE,
    RestoreQuestion,
    RestoreReply,
    RestoreRequest,
    RestoreVolumes,
)

REPLY_WITHIN = 10.0
SILENT_FOR = 60.0
STALLED_FOR = 900.0
"""Seconds: longer than any wait of the storage service."""
POLL = 0.2


class NotBegun(HoldfastError):
    """The request has failed before it changed a volume."""


async def ask(bus: Bus, node: str, request: RestoreRequest) -> RestoreReply:
    """Raises HoldfastError, also for a job that has failed."""
    reply: RestoreReply | Refused = await bus.request(
        subjects.storage_admin(node), request, RestoreReply | Refused, timeout=REPLY_WITHIN
    )
    if isinstance(reply, Refused):
        raise NotBegun(reply.reason, place=node, cure="use an operator's key")
    if reply.state == "failed":
        kind = HoldfastError if reply.marked else NotBegun
        raise kind(reply.problem, place=node, cure=reply.cure)
    if reply.state == "unknown":
        problem = "its storage service has restarted, or another restore has replaced this one"
        raise HoldfastError(problem, place=node, cure="see `holdfast status`")
    return reply


async def carry_out(
    bus: Bus, node: str, request: RestoreVolumes, image: tuple[Path, Manifest] | None = None
) -> RestoreReply:
    """To its end. `image`: what to send to the node. Raises HoldfastError."""
    reply = await ask(bus, node, request)
    sending = in_thread(partial(_send, *image, reply.socket)) if image else None
    question = RestoreQuestion(id=request.id)
    heard_at = moved_at = monotonic()
    title = "verifying" if request.check else f"restoring {request.group}"
    with Progress(title, reply.total) as progress:
        while reply.state == "working":
            await asyncio.sleep(POLL)
            if sending and sending.done() and isinstance(error := sending.exception(), BadImage):
                raise error
            try:
                last, reply = reply, await ask(bus, node, question)
            except BusError as error:
                if monotonic() - heard_at < SILENT_FOR:
                    continue
                problem = f"its storage service does not answer: {error.problem}"
                raise HoldfastError(problem, place=node, cure="see `holdfast status`") from error
            heard_at = monotonic()
            moved_at = heard_at if reply.done != last.done else moved_at
            if heard_at - moved_at > STALLED_FOR:
                problem = f"there was no progress for {STALLED_FOR:g} s"
                raise HoldfastError(problem, place=node, cure="check its disks")
            progress.update(reply.done, reply.total)
    return reply


async def verify(path: Path, manifest: Manifest) -> None:
    """Read an image on this machine to its end. Raises BadImage."""
    sizes, done = [one.size for one in manifest.volumes], 0

    def count(index: int, piece: Piece) -> None:
        nonlocal done
        done = sum(sizes[:index]) + piece.offset

    await of_thread("verifying", partial(_read, path, manifest, count), lambda: (done, sum(sizes)))


def _read(path: Path, manifest: Manifest, take: Callable[[int, Piece], None]) -> None:
    names = [one.name for one in manifest.volumes]
    with open_image(path) as image:
        if image.manifest != manifest:
            cure = "leave it alone during the restore"
            raise BadImage("it has been replaced by another image", place=str(path), cure=cure)
        for piece in image.pieces:
            take(names.index(piece.volume), piece)


def _send(path: Path, manifest: Manifest, address: str) -> None:
    """The node reports a lost connection. The end is sent only after the checksums have matched."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(STALLED_FOR)
        with unix_path.address(Path(address)) as short:
            connection.connect(short)

        def send(index: int, piece: Piece) -> None:
            connection.sendall(PIECE.pack(index, piece.offset, len(piece.data)) + piece.data)

        _read(path, manifest, send)
        connection.sendall(PIECE.pack(0, 0, 0))
