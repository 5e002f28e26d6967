"""`holdfast replace`: a new machine, disk, store or address for a place, while a majority lives."""

from pathlib import Path

from holdfast.client.arguments import Yes
from holdfast.client.connection import Unreachable
from holdfast.client.leader import LEADER_WITHIN, read_status
from holdfast.client.terminal import report
from holdfast.console.deploy import cluster_file, custody
from holdfast.console.deploy.bundle import parsed
from holdfast.console.deploy.drivers import or_own
from holdfast.console.deploy.flags import Fence
from holdfast.console.deploy.rollout import Rollout, begin
from holdfast.console.deploy.running import USUAL, Options
from holdfast.console.disaster import survivors
from holdfast.console.disaster.replacement import Replacement
from holdfast.console.frame.endings import confirm
from holdfast.console.frame.results import framed
from holdfast.errors import HoldfastError
from holdfast.wire import StatusReply


@framed
async def replace(
    place: str,
    package: Path | None = None,
    /,
    *,
    fence: Fence = (),
    yes: Yes = False,
    options: Options = USUAL,
) -> int:
    """Give a place a blank machine, with new keys and fresh copies. Groups keep running.

    It needs a majority of the voters. On a place that is alive it renews only what is lost: a copy,
    the bus's store, or the address. It deletes no data. If it is interrupted, run it again.
    Exit code 0: the cluster is redundant again; 1: declined; 2: refused or failed.

    Parameters
    ----------
    place
        The host or witness, as alpha; or with a new address, as alpha=10.0.0.7.
    package
        The wheels of the cluster's version. Default: the package or release of this command.
    """
    name, address = cluster_file.pair(place, "PLACE") if "=" in place else (place, "")
    async with begin(options, f"replace {name}", or_own(package)) as rollout:
        status, in_use = await _status(rollout), await rollout.in_use()
        if name not in parsed(in_use).places():
            cure = f"one of: {', '.join(parsed(in_use).places())}"
            raise HoldfastError("there is no such place", place=name, cure=cure)
        rollout.text = cluster_file.with_machines(in_use, {name: address} if address else {}, fence)
        found = await survivors.look_for(
            parsed(rollout.text), name, rollout.home.settings().ssh_user
        )
        job = Replacement(rollout, in_use, name, found, options)
        report("\n".join(job.plan(status)))
        await confirm(f"Replace {name}?", yes=yes, dry_run=options.dry_run)
        await job.carry_out(options.reason)
        if found is None:
            report(f"If the old {name} is in other hands, see `Shut a place out` in docs/keys.md")
        custody.warn(rollout.home.path)
    return 0


async def _status(rollout: Rollout) -> StatusReply:
    try:
        return await read_status((await rollout.cluster()).bus, LEADER_WITHIN)
    except Unreachable as error:
        error.cure = "this needs a majority; without one, run `holdfast rescue`, then `rebuild`"
        raise
