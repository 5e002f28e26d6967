"""`holdfast volume`: show, create and grow volumes and their copies."""

import getpass
import sys
from typing import Literal

import msgspec
from rich.markup import escape

from holdfast.bus.bus import Bus
from holdfast.client import configurations, volume_view
from holdfast.client.arguments import Timeout
from holdfast.client.connection import DEFAULT_CLUSTER, Unreachable, Which
from holdfast.client.leader import status_where
from holdfast.client.terminal import Console
from holdfast.client.volumes import (
    NotThere,
    ask_storage,
    served,
    serving,
    statuses,
    unknown,
)
from holdfast.config.volume_check import copied, replicated
from holdfast.config.volumes import CopiedVolume, DrbdVolume
from holdfast.console import volume_progress
from holdfast.console.config import volumes
from holdfast.structs import replace
from holdfast.wire import StatusReply
from holdfast.wire.volumes import (
    ChangeMember,
    CreateVolume,
    FallBackVolume,
    ResizeVolume,
    ResolveSplit,
    VolumeRequest,
)


async def show(
    volume: str | None = None,
    /,
    *,
    wait: bool = False,
    json: bool = False,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Show every copy of every volume, or of one. Exit code 0: all in sync; 1: not all.

    Parameters
    ----------
    volume
        The volume to show: default all.
    wait
        First wait until they are in sync, for as long as a resync makes progress, and show it.
    json
        Print it as JSON.
    """
    console = Console(highlight=False)
    bus = await which.connect()
    try:
        if wait:
            await volume_progress.until_in_sync(bus, volume)
        found = await statuses(bus, volume)
    finally:
        await bus.close()
    if volume is not None and not found:
        raise unknown(volume)
    if json:
        console.out(msgspec.json.encode(found).decode())
    else:
        console.print(volume_view.volumes(found))
    return 1 if any(volume_view.degraded(found)) else 0


async def create(
    volume: str,
    /,
    *,
    content_of: str | None = None,
    overwrite: bool = False,
    timeout: Timeout = 60.0,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Create a volume that the cluster file defines, with its record and any missing files.

    A replicated volume whose copies are all blank is created automatically. Otherwise one copy
    supplies the content, and the others are synchronised with it. A copy whose file or device
    already holds data does not start; `holdfast volume status` says so.
    Exit code 0: the volume exists and a copy with its content is ready; 1: refused or not ready in
    time.

    Parameters
    ----------
    volume
        A name of `[volumes]`.
    content_of
        The node whose file or device has the content: default the first member, or the one that has
        it if the volume exists.
    overwrite
        Overwrite the other copies, even if they hold data. That data is lost.
    timeout
        How long to wait until that copy is ready: seconds, or a duration such as 2m.
    """
    config = await _configured(which, volume)
    if content_of is not None:
        _require_member(config, volume, content_of, "--content-of")
    bus = await which.connect()
    try:
        node = content_of or await _whole(bus, volume) or next(iter(config.members))
        if isinstance(config, DrbdVolume):
            (peer,) = config.members.keys() - {node}
            if code := await carry_out(bus, peer, _change("add", volume, peer, overwrite)):
                return code
        request = CreateVolume(volume=volume, operator=getpass.getuser(), overwrite=overwrite)
        code = await carry_out(bus, node, request)
        return code or await _ready(bus, volume, node, timeout)
    finally:
        await bus.close()


async def members(
    action: Literal["add", "remove"],
    volume: str,
    node: str,
    /,
    *,
    overwrite: bool = False,
    wait: bool = False,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Add a copy on a node that the cluster file names, or remove one. Exit code 1: refused.

    A copy does not start on a file or device that holds data, unless that was this volume's copy;
    `holdfast volume status` says so.

    Parameters
    ----------
    action
        What to do.
    volume
        The volume.
    node
        The node of the copy.
    overwrite
        Overwrite the added copy, even if it holds data. That data is lost.
    wait
        Show the progress until an added copy is in sync, as on a terminal. Exit code 1: it is not.
        Ctrl-C ends only the waiting.
    """
    bus = await which.connect()
    try:
        drbd = any(one.pulse.driver == "drbd" for one in await statuses(bus, volume))
        asked = node if drbd else await _primary(bus, volume)
        code = await carry_out(bus, asked, _change(action, volume, node, overwrite))
        if code or action == "remove" or not (wait or sys.stdout.isatty()):
            return code
        in_sync = await volume_progress.until_in_sync(bus, volume, node)
        Console(highlight=False).print(volume_view.volumes(await statuses(bus, volume)))
        return 0 if in_sync else 1
    finally:
        await bus.close()


async def resolve(volume: str, /, *, discard: str, which: Which = DEFAULT_CLUSTER) -> int:
    """End a split brain of DRBD: one copy loses its writes since the split. Exit code 1: refused.

    Parameters
    ----------
    volume
        The volume.
    discard
        The node whose writes are discarded. It must not serve the volume.
    """
    config = await _configured(which, volume)
    _require_member(config, volume, discard, "--discard")
    bus = await which.connect()
    try:
        if not any(one.pulse.split for one in await statuses(bus, volume)):
            Console(highlight=False).print(f"[bold red]refused:[/] {volume} has no split brain")
            return 1
        request = ResolveSplit(volume=volume, discard=discard, operator=getpass.getuser())
        (survivor,) = config.members.keys() - {discard}
        return await carry_out(bus, discard, request) or await carry_out(bus, survivor, request)
    finally:
        await bus.close()


async def resize(
    volume: str, /, *, timeout: Timeout = 120.0, which: Which = DEFAULT_CLUSTER
) -> int:
    """Grow a volume and its file system, while they are used.

    A replicated volume grows by itself to the `size` that was applied; this command waits for that.
    A DRBD volume grows to the size of its disks.
    Exit code 0: it has grown; 1: refused, not grown in time, or there is nothing to grow.

    Parameters
    ----------
    volume
        The volume.
    timeout
        How long to wait for the file system: seconds, or a duration such as 2m.
    """
    console = Console(highlight=False, soft_wrap=True)
    bus = await which.connect()
    try:
        request = ResizeVolume(volume=volume, operator=getpass.getuser())
        if code := await carry_out(bus, await _primary(bus, volume), request):
            return code
        cluster = (await configurations.fetch(bus)).cluster()
        if volume not in replicated(cluster):
            return 0
        only = replace(cluster, volumes={volume: cluster.volumes[volume]})
        return 0 if await volumes.finish(bus, only, timeout, console) else 1
    finally:
        await bus.close()


async def fallback(volume: str, node: str, /, *, which: Which = DEFAULT_CLUSTER) -> int:
    """Roll a copy back to its state before an unfinished resync. Exit code 1: refused.

    It is refused while the volume is served, because the primary resyncs that copy with newer data.

    Parameters
    ----------
    volume
        The volume.
    node
        The node of the copy.
    """
    bus = await which.connect()
    try:
        if reason := served(await statuses(bus, volume)):
            Console(highlight=False).print(f"[bold red]refused:[/] {escape(reason)}")
            return 1
        request = FallBackVolume(volume=volume, operator=getpass.getuser())
        return await carry_out(bus, node, request)
    finally:
        await bus.close()


def _require_member(config: CopiedVolume, volume: str, node: str, flag: str) -> None:
    if node not in config.members:
        cure = f"choose one of {', '.join(config.members)}"
        raise NotThere(f"{node} is no member of volume {volume}", place=flag, cure=cure)


def _change(
    action: Literal["add", "remove"], volume: str, node: str, overwrite: bool
) -> ChangeMember:
    return ChangeMember(
        action=action, volume=volume, member=node, operator=getpass.getuser(), overwrite=overwrite
    )


async def carry_out(bus: Bus, node: str, request: VolumeRequest) -> int:
    """Ask a node's storage service, and print its answer. Returns the exit code."""
    console = Console(highlight=False, soft_wrap=True)
    answer = await ask_storage(bus, node, request)
    if not answer.ok:
        console.print(f"[bold red]refused:[/] {escape(answer.text)}")
        return 1
    console.print(f"[green]{request.volume}:[/] {escape(answer.text)}")
    console.print(f"[dim]incident {answer.incident}[/]")
    return 0


async def _whole(bus: Bus, volume: str) -> str:
    """A node whose copy has everything, of a volume that exists; empty: none is known."""
    try:
        found = await statuses(bus, volume)
    except Unreachable:
        return ""  # a cluster that has just been started may have no leader yet
    whole = (one.node for one in found if one.heard and one.pulse.standing == "in_sync")
    return next(whole, "")


async def _ready(bus: Bus, volume: str, node: str, timeout: float) -> int:
    def ready(reply: StatusReply) -> bool:
        return any(
            (one.node, one.pulse.volume, one.pulse.standing) == (node, volume, "in_sync")
            and not one.pulse.problem
            for one in reply.volumes
        )

    if await status_where(bus, ready, timeout):
        return 0
    Console().print("[bold red]not ready in time[/]; see `holdfast volume status`")
    return 1


async def _primary(bus: Bus, volume: str) -> str:
    return (await serving(bus, volume)).node


async def _configured(which: Which, volume: str) -> CopiedVolume:
    """By the cluster file of this machine, or by a newer one that was applied."""
    known = copied(which.find().cluster)
    if volume not in known:
        bus = await which.connect()
        try:
            known = copied((await configurations.fetch(bus)).cluster())
        finally:
            await bus.close()
    if volume not in known:
        raise unknown(volume)
    return known[volume]
