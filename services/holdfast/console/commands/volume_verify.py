"""`holdfast volume verify` and `repair`: find differences between copies, and remove them."""

import getpass
import sys
from functools import partial
from typing import Annotated

from cyclopts import Parameter

from holdfast.bus.bus import Bus
from holdfast.client.arguments import Timeout
from holdfast.client.connection import DEFAULT_CLUSTER, Which, connected
from holdfast.client.terminal import Console, report
from holdfast.client.volumes import NotThere, serving
from holdfast.console import volume_progress
from holdfast.console.frame.endings import Refusal, exit_code
from holdfast.console.frame.results import framed, with_reason
from holdfast.console.volume_progress import STALLED_AFTER, carry_out
from holdfast.events.audit import read
from holdfast.events.sentences import describe
from holdfast.events.storage import VolumeRepaired, VolumeVerified
from holdfast.wire.volumes import RepairVolume, VerifyVolume, VolumeStatus


@framed
@with_reason("volume verify")
async def verify(
    volume: str,
    node: str | None = None,
    /,
    *,
    repair: bool = False,
    wait: bool = False,
    timeout: Timeout = STALLED_AFTER,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Compare the copies with the primary's in the background. Exit code 0: begun; 1: refused.

    Parameters
    ----------
    volume
        The volume.
    node
        The node of one copy: default all that are in sync.
    repair
        Overwrite what differs with what the primary has, unless a majority of the copies
        contradicts it. `holdfast volume repair --undo` undoes that.
    wait
        Show the progress and the result, as on a terminal. Exit code 1: the copies still differ, or
        were not compared to the end. Ctrl-C ends only the waiting.
    timeout
        How long to wait for further progress: seconds, or a duration such as 2m.
    """
    async with connected(which) as bus:
        primary = await serving(bus, volume)
        others = _in_sync(primary)
        # Earlier versions only take the name of one member.
        member = node or (others[0] if len(others) == 1 else primary.node)
        request = VerifyVolume(
            volume=volume, member=member, repair=repair, operator=getpass.getuser()
        )
        nodes = others if member == primary.node else [member]
        return exit_code(await _run(bus, primary, request, nodes, wait, timeout), changed=repair)


@framed
@with_reason("volume repair")
async def repair(
    volume: str,
    /,
    *,
    source: Annotated[str | None, Parameter(name="--from")] = None,
    undo: bool = False,
    wait: bool = False,
    timeout: Timeout = STALLED_AFTER,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Make the copies equal where they differ. Exit code 0: begun; 1: refused.

    What the copies held is saved on the primary first. Without `--from`, each block gets the
    content of the majority of the copies; if a block has none, nothing is changed.

    Parameters
    ----------
    volume
        The volume.
    source
        The node whose copy is sound.
    undo
        Give each copy back what it held before the last repair, except for blocks written since.
    wait
        Show the progress and the result, as on a terminal. Exit code 1: it was refused, or not
        completed. Ctrl-C ends only the waiting.
    timeout
        How long to wait for further progress: seconds, or a duration such as 2m.
    """
    if undo and source is not None:
        raise NotThere("an undo has no source", place="--from", cure="give `--from` or `--undo`")
    async with connected(which) as bus:
        primary = await serving(bus, volume)
        nodes = sorted([primary.node, *(member.node for member in primary.pulse.members)])
        if source is not None and source not in nodes:
            cure = f"choose one of {', '.join(nodes)}"
            raise NotThere(f"{source} is no member of volume {volume}", place="--from", cure=cure)
        request = RepairVolume(
            volume=volume, source=source or "", undo=undo, operator=getpass.getuser()
        )
        return await _run(bus, primary, request, _in_sync(primary), wait, timeout)


def _in_sync(primary: VolumeStatus) -> list[str]:
    return [member.node for member in primary.pulse.members if member.phase == "streaming"]


async def _run(
    bus: Bus,
    primary: VolumeStatus,
    request: VerifyVolume | RepairVolume,
    nodes: list[str],
    wait: bool,
    timeout: float,
) -> int:
    console, volume = Console(soft_wrap=True), request.volume
    repairs = isinstance(request, RepairVolume) or request.repair
    if repairs and primary.pulse.driver == "replicated" and not primary.pulse.undoes_repairs:
        raise Refusal(
            f"{primary.node} serves it with an earlier version, whose repair "
            "cannot be undone; finish the upgrade, then move or restart its group"
        )
    begin = partial(carry_out, bus, primary.node, request)
    if not (wait or sys.stdout.isatty()):
        await begin()
        report("This has only begun. With --wait, the exit code tells the result.")
        return 0
    events = await volume_progress.compare(
        bus, volume, nodes, begin, repair=repairs, timeout=timeout
    )
    for envelope in events:
        console.print(describe(envelope), markup=False)
    results = [read(envelope) for envelope in events]
    last = results[-1] if results else None
    if isinstance(last, VolumeRepaired):
        if primary.node in last.changed:
            console.print("Its programs may have cached the former content: restart its group.")
        return 1 if last.problem else 0
    if not isinstance(last, VolumeVerified):
        return 1
    if not any(isinstance(r, VolumeVerified) and (r.differences or r.unreadable) for r in results):
        return 0
    advice = (
        f"`holdfast volume repair {volume}` takes the majority's content"
        if last.outvoted
        else f"Either copy may be the damaged one. `holdfast volume repair {volume} --from NODE` "
        "takes the content of the copy that you trust"
    )
    console.print(f"{advice}, and can be undone.", markup=False)
    return 1
