"""`holdfast volume restore`: give a group's volumes the content of a snapshot or an export."""

from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

from cyclopts import Parameter

from holdfast.client import snapshots
from holdfast.client.arguments import Timeout, Yes
from holdfast.client.connection import DEFAULT_CLUSTER, Which, connected
from holdfast.client.groups import require_unmoved
from holdfast.client.terminal import plain
from holdfast.console import verdict
from holdfast.console.frame.endings import agrees, confirm, require_terminal
from holdfast.console.frame.results import framed, with_reason
from holdfast.console.restore import plan as plans
from holdfast.console.restore.steps import Steps
from holdfast.errors import HoldfastError


@framed
@with_reason("volume restore")
async def restore(
    group: str,
    /,
    *,
    snapshot: str | None = None,
    file: Annotated[Path | None, Parameter(name="--from", allow_leading_hyphen=True)] = None,
    on: str | None = None,
    keep: str | None = None,
    dry_run: bool = False,
    yes: Yes = False,
    timeout: Timeout = 120.0,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Replace the content of a group's volumes with a snapshot or an exported image.

    The command verifies the image, shows a plan and asks you to confirm. It stops the group, and
    starts it again afterwards. If the command is interrupted, nothing starts on the volumes until
    you run it again. Repeating a finished restore discards what was written since.

    The command exits with 0 if the volumes are restored, 1 if you decline or the restored group
    does not start, and 2 after a refusal or an error.

    Parameters
    ----------
    group
        The group, or one of its volumes.
    snapshot
        The name of a snapshot of that group.
    file
        A file from `holdfast volume export`, or a folder into which one was unpacked. Run the
        command as root on a node that has a copy.
    on
        The node to restore from, if several have the snapshot.
    keep
        First save the current content as a snapshot of this name. Without this flag the command
        offers a snapshot, but with --yes it takes none.
    dry_run
        Verify the image and show the plan, and change nothing.
    timeout
        How long to wait for the group's stop and start, such as 90s or 2m.
    """
    _check(snapshot, file, keep, asks=not (yes or dry_run))
    console = plain()
    where = which.find()
    async with connected(where) as bus:
        steps = Steps(bus, console, snapshot=snapshot, file=file, timeout=timeout)
        plan = await steps.prepare(where.cluster, group, on)
        keep = steps.to_keep(plan, keep)
        console.print("\n".join(plans.lines(plan, where.cluster.cluster.name, keep)))
        await confirm("Restore it?", yes=yes, dry_run=dry_run)
        offer = "Keep the present state as a snapshot first?"
        offers = not (yes or keep or plan.unfinished)
        if offers and await agrees(offer):
            keep = f"before-restore-{datetime.now(UTC):%Y%m%dT%H%M%SZ}"
        if not yes:
            await require_unmoved(bus, [plan.group])
        resumed = await steps.carry_out(plan, keep)
        await verdict.mention(bus, where.cluster)
        return 0 if resumed else 1


def _check(snapshot: str | None, file: Path | None, keep: str | None, *, asks: bool) -> None:
    if (snapshot is None) == (file is None):
        cure = "give either --snapshot NAME or --from FILE"
        raise HoldfastError("it needs one image", place="volume restore", cure=cure)
    if file and (str(file) == "-" or (file.exists() and not (file.is_file() or file.is_dir()))):
        problem = "a stream cannot be verified before it is written"
        raise HoldfastError(problem, place=f"--from {file}", cure="save it in a file first")
    if keep is not None:
        snapshots.check_name(keep, place=f"--keep {keep!r}")
    require_terminal(unless=not asks)
