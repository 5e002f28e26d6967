"""`holdfast volume`: show, create and grow volumes and their copies."""

import getpass
import sys
from typing import Literal

from holdfast.bus.bus import Bus
from holdfast.client import configurations, volume_view
from holdfast.client.arguments import Timeout
from holdfast.client.connection import DEFAULT_CLUSTER, Unreachable, Which, connected
from holdfast.client.leader import status_where
from holdfast.client.terminal import Console, print_json, report
from holdfast.client.volumes import (
    NotThere,
    ask_storage,
    served,
    serving,
    statuses,
    unknown,
)
from holdfast.codes import Code
from holdfast.config.volume_check import copied, replicated
from holdfast.config.volumes import CopiedVolume, DrbdVolume
from holdfast.console import volume_progress
from holdfast.console.config import volumes
from holdfast.console.frame.endings import Refusal, Unchanged, exit_code
from holdfast.console.frame.results import framed, with_reason
from holdfast.console.volume_progress import STALLED_AFTER, carry_out, report_answer
from holdfast.structs import replace
from holdfast.wire import StatusReply
from holdfast.wire.volumes import (
    ChangeMember,
    CreateVolume,
    FallBackVolume,
    ResizeVolume,
    ResolveSplit,
)


async def show(
    volume: str | None = None,
    /,
    *,
    wait: bool = False,
    json: bool = False,
    timeout: Timeout = STALLED_AFTER,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Show the copies of one volume, or of all volumes.

    The command exits with 0 if all copies are in sync, and 1 if they are not.

    Parameters
    ----------
    volume
        The volume to show. The default is all volumes.
    wait
        First wait until the copies are in sync, for as long as the resync makes progress.
    json
        Print the result as JSON.
    timeout
        How long to wait for further progress, such as 90s or 2m.
    """
    console = Console()
    async with connected(which) as bus:
        if wait:
            await volume_progress.until_in_sync(bus, volume, timeout=timeout)
        found = await statuses(bus, volume)
    if volume is not None and not found:
        raise unknown(volume)
    if json:
        print_json(found)
    else:
        console.print(volume_view.volumes(found))
    return 1 if any(volume_view.degraded(found)) else 0


@framed
@with_reason("volume create")
async def create(
    volume: str,
    /,
    *,
    content_of: str | None = None,
    overwrite: bool = False,
    timeout: Timeout = 60.0,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Create a volume that the cluster file defines, including any missing files.

    A replicated volume whose copies are all blank is created automatically. Otherwise one copy
    supplies the content, and the others are synchronised with it. A copy whose file or device
    already holds data does not start, which `holdfast volume status` reports.

    The command exits with 0 if the volume exists and a copy with its content is ready, and 1 if the
    request is refused or that copy is not ready in time.

    Parameters
    ----------
    volume
        A name under `[volumes]`.
    content_of
        The node whose file or device has the content. The default is the first member or, if the
        volume exists, a member that is in sync.
    overwrite
        Overwrite the other copies, even if they hold data. That data is lost.
    timeout
        How long to wait until that copy is ready, such as 90s or 2m.
    """
    config = await _configured(which, volume)
    if content_of is not None:
        _require_member(config, volume, content_of, "--content-of")
    async with connected(which) as bus:
        whole = await _whole(bus, volume)
        node = content_of or whole or next(iter(config.members))
        if isinstance(config, DrbdVolume):
            (peer,) = config.members.keys() - {node}
            await carry_out(bus, peer, _change("add", volume, peer, overwrite))
        request = CreateVolume(volume=volume, operator=getpass.getuser(), overwrite=overwrite)
        await carry_out(bus, node, request)
        return exit_code(await _ready(bus, volume, node, timeout), changed=overwrite or not whole)


@framed
@with_reason("volume members")
async def members(
    action: Literal["add", "remove"],
    volume: str,
    node: str,
    /,
    *,
    overwrite: bool = False,
    wait: bool = False,
    timeout: Timeout = STALLED_AFTER,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Add a copy on a node that the cluster file names, or remove a copy.

    A copy does not start on a file or device that holds data, unless that data is an earlier copy
    of this volume. `holdfast volume status` reports this.

    The command exits with 0 if the copy is added or removed, and 1 if the request is refused. With
    --wait or on a terminal, it also exits with 1 if an added copy does not get in sync.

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
        Wait until an added copy is in sync, as on a terminal, and exit with 1 if it stalls.
        Ctrl-C only stops the waiting.
    timeout
        How long to wait for further progress, such as 90s or 2m.
    """
    async with connected(which) as bus:
        drbd = any(one.pulse.driver == "drbd" for one in await statuses(bus, volume))
        asked, changed = node, True
        if not drbd:
            primary = await serving(bus, volume)
            member = node in (primary.node, *(one.node for one in primary.pulse.members))
            asked, changed = primary.node, member != (action == "add")
        await carry_out(bus, asked, _change(action, volume, node, overwrite))
        if action == "remove" or not (wait or sys.stdout.isatty()):
            return exit_code(0, changed=changed)
        in_sync = await volume_progress.until_in_sync(bus, volume, node, timeout)
        Console().print(volume_view.volumes(await statuses(bus, volume)))
        return exit_code(0 if in_sync else 1, changed=changed)


@framed
@with_reason("volume resolve")
async def resolve(volume: str, /, *, discard: str, which: Which = DEFAULT_CLUSTER) -> int:
    """End a DRBD split brain by discarding what one copy has written since the split.

    The command exits with 0 if the split is resolved or there is none, and 1 if the request is
    refused.

    Parameters
    ----------
    volume
        The volume.
    discard
        The node whose writes are discarded. It must not serve the volume.
    """
    config = await _configured(which, volume)
    _require_member(config, volume, discard, "--discard")
    async with connected(which) as bus:
        copies = await statuses(bus, volume)
        if not any(one.pulse.split for one in copies):
            if silent := config.members.keys() - {one.node for one in copies if one.heard}:
                raise Refusal(f"{', '.join(silent)} is not heard, and no split brain is known")
            raise Unchanged(f"{volume} has no split brain")
        request = ResolveSplit(volume=volume, discard=discard, operator=getpass.getuser())
        (survivor,) = config.members.keys() - {discard}
        await carry_out(bus, discard, request)
        try:
            await carry_out(bus, survivor, request)
        except Refusal as refusal:  # the other copy has changed already
            report(f"refused: {refusal}", "bold red")
            return 1
    return 0


@framed
@with_reason("volume resize")
async def resize(
    volume: str, /, *, timeout: Timeout = 120.0, which: Which = DEFAULT_CLUSTER
) -> int:
    """Grow a volume and its file system while they are in use.

    A replicated volume grows automatically to the `size` that was applied, and this command waits
    for that. A DRBD volume grows to the size of its disks.

    The command exits with 0 if the volume has that size. It exits with 1 if the request is
    refused, the volume has not grown in time, or DRBD finds nothing to grow.

    Parameters
    ----------
    volume
        The volume.
    timeout
        How long to wait for the file system, such as 90s or 2m.
    """
    console = Console(soft_wrap=True)
    async with connected(which) as bus:
        request = ResizeVolume(volume=volume, operator=getpass.getuser())
        answer = await ask_storage(bus, (await serving(bus, volume)).node, request)
        if changed := answer.code != Code.NOTHING_TO_GROW:
            report_answer(volume, answer)
        else:
            report(answer.text)
        cluster = (await configurations.fetch(bus)).cluster()
        if volume not in replicated(cluster):
            return exit_code(0, changed=changed)
        only = replace(cluster, volumes={volume: cluster.volumes[volume]})
        grown = await volumes.finish(bus, only, timeout, console)
        return exit_code(0 if grown else 1, changed=changed)


@framed
@with_reason("volume fallback")
async def fallback(volume: str, node: str, /, *, which: Which = DEFAULT_CLUSTER) -> int:
    """Roll a copy back to its state before an unfinished resync.

    This is refused while the volume is served, because the primary then resyncs the copy with newer
    data. It is also refused if the copy has no unfinished resync.

    The command exits with 0 if the copy is rolled back, and 1 if the request is refused.

    Parameters
    ----------
    volume
        The volume.
    node
        The node of the copy.
    """
    async with connected(which) as bus:
        if reason := served(await statuses(bus, volume)):
            raise Refusal(reason)
        request = FallBackVolume(volume=volume, operator=getpass.getuser())
        await carry_out(bus, node, request)
    return 0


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


async def _configured(which: Which, volume: str) -> CopiedVolume:
    """By the cluster file of this machine, or by a newer one that was applied."""
    known = copied(which.find().cluster)
    if volume not in known:
        async with connected(which) as bus:
            known = copied((await configurations.fetch(bus)).cluster())
    if volume not in known:
        raise unknown(volume)
    return known[volume]
