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
from holdfast.console.frame.endings import exit_code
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
    """Compare the copies of a volume with the primary's copy.

    With --wait or on a terminal, the command exits with 0 if the copies are equal, 1 if they still
    differ or the comparison was cut short, and 2 if it stalls. Otherwise the command only begins
    the comparison, and 0 says nothing about the result. It exits with 1 if the request is refused.

    Parameters
    ----------
    volume
        The volume.
    node
        The node whose copy is compared. The default is every copy that is in sync.
    repair
        Overwrite differing blocks with the primary's content, unless a majority of the copies
        contradicts the primary. `holdfast volume repair --undo` reverses this.
    wait
        Wait for the result, as on a terminal, and exit with 1 if the copies may still differ.
        Without this, a script only begins the work. Ctrl-C only stops the waiting.
    timeout
        How long to wait for further progress, such as 90s or 2m.
    """
    async with connected(which) as bus:
        primary = await serving(bus, volume)
        others = _in_sync(primary)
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
    """Make the copies of a volume equal where they differ.

    The previous content is first saved on the primary. Without `--from`, each block gets the
    content that most copies have. If a block has no majority, nothing is changed.

    With --wait or on a terminal, the command exits with 0 if the repair is complete, 1 if it fails,
    and 2 if it stalls. Otherwise the command only begins the repair, and 0 says nothing about the
    result. It exits with 1 if the request is refused.

    Parameters
    ----------
    volume
        The volume.
    source
        The node whose copy is correct.
    undo
        Give each copy back what it held before the last repair, except for blocks written since.
    wait
        Wait for the result, as on a terminal, and exit with 1 if the work is not completed.
        Without this, a script only begins the work. Ctrl-C only stops the waiting.
    timeout
        How long to wait for further progress, such as 90s or 2m.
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
    begin = partial(carry_out, bus, primary.node, request)
    if not (wait or sys.stdout.isatty()):
        await begin()
        report("This has only begun. With --wait, the exit code tells the result.")
        return 0
    repairs = isinstance(request, RepairVolume) or request.repair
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
