"""`holdfast replace`: a new machine, disk, store or address for a place, while a majority lives."""

from pathlib import Path

from holdfast.client.arguments import Yes
from holdfast.client.connection import Unreachable
from holdfast.client.draining import groups_on
from holdfast.client.groups import require_unmoved
from holdfast.client.leader import LEADER_WITHIN, read_status
from holdfast.client.terminal import report
from holdfast.console.deploy import cluster_file, custody
from holdfast.console.deploy.bundle import parsed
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
    """Move a place to a blank machine, with new keys and new copies. Groups keep running.

    The command needs a majority of the voters, and deletes no data. If the place is alive, only its
    lost copy, bus store or address is replaced. If the command is interrupted, run it again.

    The command exits with 0 if the cluster is healthy again, 1 if you decline or `holdfast status`
    still finds a problem, and 2 after a refusal or an error.

    Parameters
    ----------
    place
        The host or witness, such as alpha. To give it a new address, write alpha=10.0.0.7.
    package
        The archive of the cluster's version. The default is the package or release of this command.
    """
    name, address = cluster_file.pair(place, "PLACE") if "=" in place else (place, "")
    async with begin(options, f"replace {name}", package) as rollout:
        status, in_use = await _status(rollout), await rollout.in_use()
        if name not in parsed(in_use).places():
            cure = f"one of: {', '.join(parsed(in_use).places())}"
            raise HoldfastError("there is no such place", place=name, cure=cure)
        rollout.text = cluster_file.with_machines(in_use, {name: address} if address else {}, fence)
        found = await survivors.look_for(
            parsed(rollout.text), name, rollout.home.settings().ssh_user, rollout.home.source
        )
        job = Replacement(rollout, in_use, name, found, options)
        await job.examine_light_witness(status)
        report("\n".join(job.plan(status)))
        await confirm(f"Replace {name}?", yes=yes, dry_run=options.dry_run)
        if not yes:
            await require_unmoved((await rollout.cluster()).bus, groups_on(status, name))
        await job.carry_out(options.reason)
        if found is None:
            report(
                f"If the old {name} is in other hands, "
                "see `Shut a place out` in `holdfast manual keys`"
            )
        custody.warn(rollout.home.path)
        return 0 if await (await rollout.cluster()).conclude() else 1


async def _status(rollout: Rollout) -> StatusReply:
    try:
        bus = (await rollout.cluster()).bus
    except Unreachable as error:
        error.cure += (
            ". If the keys are from before a rebuild, give the folder of that rebuild with "
            "--state. Otherwise `holdfast status` on a surviving host says what to do"
        )
        raise
    try:
        return await read_status(bus, LEADER_WITHIN)
    except Unreachable as error:
        error.cure = "this needs a majority; without one, run `holdfast rescue`, then `rebuild`"
        raise
