"""`holdfast volume export`: write an image of a group's volumes to a file or a pipe."""

import asyncio
import contextlib
import getpass
from functools import partial
from pathlib import Path
from typing import Annotated

from cyclopts import Parameter

from holdfast.bus.bus import Bus
from holdfast.client import snapshots
from holdfast.client.connection import DEFAULT_CLUSTER, Which
from holdfast.client.snapshots import NoImage
from holdfast.client.terminal import Console
from holdfast.client.volume_view import size
from holdfast.console.image_output import NewFile, StandardOutput
from holdfast.console.progress import Progress
from holdfast.errors import HoldfastError
from holdfast.local.threads import in_thread
from holdfast.local.volume_image.archive import archive_bytes
from holdfast.local.volume_image.source import Source, ViewUnreadable
from holdfast.wire.images import BeginExport, EndExport, ImageAnswer, SnapshotsReply, identity_of

POLL = 0.25
Output = NewFile | StandardOutput


async def export(
    group: str,
    file: Annotated[str | None, Parameter(allow_leading_hyphen=True)] = None,
    /,
    *,
    where: bool = False,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Write all volumes of a group as they are now into a tar archive, while it runs.

    Run it as root on a node whose copies are in sync. `holdfast volume restore` reads the archive.
    Exit code 0: it is complete; 2: it is not, and no file is left.

    Parameters
    ----------
    group
        The group, or one of its volumes.
    file
        A new file, or `-` for standard output.
    where
        Export nothing; print the node that suits best, which is a standby if one is in sync.
        Exit code 0: it is this host; 1: it is another.
    """
    if where == bool(file) or (file and file != "-" and file.startswith("-")):
        cure = "name a new file, or `-` for standard output, or give `--where` alone"
        raise HoldfastError("this is no destination", place=file or "FILE", cure=cure)
    output = None if file is None else StandardOutput() if file == "-" else NewFile(Path(file))
    async with contextlib.AsyncExitStack() as stack:
        if output is not None:
            stack.callback(output.discard)
        target = which.find()
        bus = await target.connect()
        stack.push_async_callback(bus.close)
        found = await snapshots.survey(bus, target.cluster, group)
        group = found.group(group)
        nodes = found.sources(group)
        here = [node for node in nodes if _is_here(found.replies[node])]
        if output is None:
            Console(highlight=False).out(nodes[0])
            return 0 if nodes[0] in here else 1
        if not here:
            raise NoImage(
                "this host has no copies in sync that this user can read",
                place=f"group {group}",
                cure=f"run this as root on {' or '.join(nodes)}",
            )
        await _export(bus, here[0], group, output)
    return 0


def _is_here(node: SnapshotsReply) -> bool:
    try:
        return identity_of(node.state_folder) == node.identity
    except OSError:
        return False


async def _export(bus: Bus, node: str, group: str, output: Output) -> None:
    begun = await snapshots.change(bus, node, BeginExport(group=group, operator=getpass.getuser()))
    if begun.manifest is None:
        raise NoImage(begun.problem, place=node, cure="try again, or on another node")
    report = partial(_report, bus, node, group, begun.incident)
    source = Source(begun.manifest, {one.volume: (one.socket, one.export) for one in begun.views})
    try:
        written = await _copy(source, output, begun)
    except ViewUnreadable as error:
        cure = "the image is incomplete; remove the cause, and export again"
        raise NoImage(await report(problem=str(error)), place=node, cure=cure) from error
    except OSError as error:
        await report(problem=f"{output.name}: {error.strerror}")
        cure = "the image is incomplete; see to its reader or its disk, and export again"
        raise NoImage(str(error.strerror), place=output.name, cure=cure) from error
    except asyncio.CancelledError:
        source.close()
        await report(problem="it was interrupted")
        raise
    finally:
        source.close()
    await report(written=written)
    cut = begun.manifest.cut_at.astimezone().isoformat(" ", "seconds")
    Console(stderr=True, highlight=False).out(
        f"exported {group} as of {cut} from {node} to {output.name}: {size(written)}"
    )


async def _copy(source: Source, output: Output, begun: ImageAnswer) -> int:
    def copy() -> int:
        return output.write(archive_bytes(source.open(), source.extents), begun.keep_free)

    copying = asyncio.wrap_future(in_thread(copy))
    try:
        with Progress(f"export of {source.manifest.group}") as progress:
            while not (await asyncio.wait([copying], timeout=POLL))[0]:
                progress.update(source.done, source.total)
        return copying.result()
    finally:
        copying.cancel()


async def _report(
    bus: Bus, node: str, group: str, export: str, *, written: int = 0, problem: str = ""
) -> str:
    """Returns the problem, by the node's better knowledge. The result stands without an answer."""
    request = EndExport(
        group=group,
        export=export,
        written=written,
        problem=problem[:1000],
        operator=getpass.getuser(),
    )
    try:
        return (await snapshots.change(bus, node, request)).problem
    except HoldfastError:
        return problem
