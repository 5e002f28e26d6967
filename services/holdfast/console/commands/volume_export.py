"""`holdfast volume export`: write an image of a group's volumes to a file or a pipe."""

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Annotated

import msgspec
from cyclopts import Parameter

from holdfast.client import snapshots
from holdfast.client.connection import DEFAULT_CLUSTER, Which, connected, state_folder
from holdfast.client.snapshots import NoImage
from holdfast.client.terminal import print_json, report, warn
from holdfast.client.volume_view import size
from holdfast.console import progress
from holdfast.console.image_output import NewFile, StandardOutput
from holdfast.errors import HoldfastError
from holdfast.local import image, unix_path
from holdfast.local.volume_image.archive import archive_bytes
from holdfast.local.volume_image.source import Source, ViewUnreadable
from holdfast.wire.images import EXPORT_SOCKET, FLUSH_WITHIN, BeginExport, ExportBegun, ExportEnded

ANSWER_WITHIN = 60.0 + FLUSH_WITHIN
Output = NewFile | StandardOutput


async def export(
    group: str,
    file: Annotated[str | None, Parameter(allow_leading_hyphen=True)] = None,
    /,
    *,
    where: bool = False,
    json: bool = False,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Write the current content of a group's volumes to a tar archive while the group runs.

    Run the command as root on a node whose copies are in sync. It needs no key. The group's file
    systems and guests are flushed first.

    The command exits with 0 if the archive is complete, and 1 if it is complete but the flush has
    failed or taken too long. Otherwise it exits with 2 and leaves no file.

    Parameters
    ----------
    group
        The group, or one of its volumes.
    file
        A new file, or `-` for standard output.
    where
        Only print the best node for an export, which is a standby if one is in sync. The command
        exits with 0 if that node is this host, and 1 if it is another.
    json
        Print the result as JSON: node, and for an export also group, cut_at, file, size, flushed
        and flush_problem.
    """
    if where == bool(file) or (file and file != "-" and file.startswith("-")):
        cure = "name a new file, or `-` for standard output, or give `--where` alone"
        raise HoldfastError("this is no destination", place=file or "FILE", cure=cure)
    if json and file == "-":
        raise HoldfastError("the image needs standard output", place="--json", cure="name a file")
    if file is None:
        asked = await _where(await _sockets(which, group), group)
        best = next(iter(asked.values())).suitable[0]
        if json:
            print_json(node=best)
        else:
            report(best)
        return 0 if best in (one.node for one in asked.values()) else 1
    output = StandardOutput() if file == "-" else NewFile(Path(file))
    try:
        sockets = await _sockets(which, group)
        if len(sockets) > 1:
            asked = await _where(sockets, group)
            sockets = [
                path for path, one in asked.items() if one.node == one.suitable[0]
            ] or sockets
        async with _connected(sockets[0]) as service:
            return await _export(service, group, output, json=json)
    finally:
        output.discard()


async def _sockets(which: Which, group: str) -> list[Path]:
    """Of this host's storage service; several in a cluster on one machine. Raises NoImage."""
    places = sorted(state_folder(which.state).glob("places/*"))
    folders = places or [Path(os.environ.get("HOLDFAST_STATE", image.STATE))]
    sockets = [folder / "storage_replication" / EXPORT_SOCKET for folder in folders]
    if found := list(filter(os.path.exists, sockets)):
        return found
    nodes = "a node of the group"
    with contextlib.suppress(HoldfastError):
        target = which.find()
        async with connected(target) as bus:
            nodes = " or ".join((await snapshots.survey(bus, target.cluster, group)).sources(group))
    raise NoImage(
        "this host has no copy of a replicated volume that this user may read",
        place=f"group {group}",
        cure=f"run this as root on {nodes}",
    )


class _Service:
    """A connection to a storage service on this machine."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer

    async def ask[T](self, request: BeginExport | ExportEnded, answer: type[T]) -> T:
        """Raises OSError."""
        self._writer.write(msgspec.json.encode(request) + b"\n")
        async with asyncio.timeout(ANSWER_WITHIN):
            line = await self._reader.readline()
        if not line.endswith(b"\n"):
            raise ConnectionError("it has closed the connection")
        return msgspec.json.decode(line, type=answer)

    async def report(self, ended: ExportEnded) -> str:
        """Returns the problem as the service knows it. The result stands without an answer."""
        with contextlib.suppress(OSError):
            ended = await self.ask(ended, ExportEnded)
        return ended.problem


@contextlib.asynccontextmanager
async def _connected(path: Path) -> AsyncIterator[_Service]:
    try:
        with unix_path.address(path) as short:
            reader, writer = await asyncio.open_unix_connection(short)
        with contextlib.closing(writer):
            yield _Service(reader, writer)
    except OSError as error:
        raise NoImage(
            f"the storage service does not answer: {error.strerror or str(error) or 'timed out'}",
            place=str(path),
            cure="run this as root, and see in `holdfast status` whether that service runs",
        ) from error


async def _where(sockets: list[Path], group: str) -> dict[Path, ExportBegun]:
    """The answers that name a suitable node. Raises NoImage if there is none."""

    async def ask(path: Path) -> ExportBegun | NoImage:
        try:
            async with _connected(path) as service:
                answer = await service.ask(BeginExport(name=group[:200], where=True), ExportBegun)
        except NoImage as error:
            return error
        return answer if answer.suitable else _refusal(answer)

    answers = dict(zip(sockets, await asyncio.gather(*map(ask, sockets)), strict=True))
    if found := {path: one for path, one in answers.items() if isinstance(one, ExportBegun)}:
        return found
    raise next(one for one in answers.values() if isinstance(one, NoImage))


def _refusal(answer: ExportBegun) -> NoImage:
    return NoImage(answer.problem, place=answer.node, cure=answer.cure)


async def _export(service: _Service, group: str, output: Output, *, json: bool) -> int:
    begun = await service.ask(BeginExport(name=group[:200]), ExportBegun)
    if (manifest := begun.manifest) is None:
        raise _refusal(begun)
    snapshots.warn(begun.node, begun.suspect)
    snapshots.warn_unflushed(manifest)
    source = Source(manifest, {one.volume: (one.socket, one.export) for one in begun.views})
    try:
        written = await _copy(source, output, begun.keep_free)
    except ViewUnreadable as error:
        problem = await service.report(ExportEnded(problem=str(error)))
        cure = "the image is incomplete; remove the cause, and export again"
        raise NoImage(problem, place=begun.node, cure=cure) from error
    except OSError as error:
        await service.report(ExportEnded(problem=f"{output.name}: {error.strerror}"))
        cure = "the image is incomplete; see to its reader or its disk, and export again"
        raise NoImage(str(error.strerror), place=output.name, cure=cure) from error
    finally:
        source.close()
    await service.report(ExportEnded(written=written))
    if json:
        print_json(
            node=begun.node,
            group=manifest.group,
            cut_at=manifest.cut_at,
            file=output.name,
            size=written,
            flushed=manifest.flushed,
            flush_problem=manifest.flush_problem,
        )
    cut = manifest.cut_at.astimezone().isoformat(" ", "seconds")
    warn(
        f"exported {manifest.group} as of {cut} from {begun.node} to {output.name}: {size(written)}"
    )
    return 1 if manifest.flushed is False else 0


async def _copy(source: Source, output: Output, keep_free: dict[int, int]) -> int:
    def copy() -> int:
        return output.write(archive_bytes(source.open(), source.extents), keep_free)

    title = f"export of {source.manifest.group}"
    return await progress.of_thread(title, copy, lambda: (source.done, source.total))
