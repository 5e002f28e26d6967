"""`holdfast volume snapshot`: keep the present state of a group's volumes on one node."""

import getpass
from datetime import UTC, datetime

from cyclopts import App
from rich.text import Text

from holdfast.client import snapshots
from holdfast.client.arguments import Timeout, local_time
from holdfast.client.connection import DEFAULT_CLUSTER, Which, connected
from holdfast.client.tables import Table
from holdfast.client.terminal import Console, print_json, report, warn
from holdfast.client.volume_view import size
from holdfast.console.frame.endings import Refusal, Unchanged
from holdfast.console.frame.results import framed, with_reason
from holdfast.console.progress import Progress
from holdfast.errors import HoldfastError
from holdfast.wire.images import DeleteSnapshot, Snapshot

app = App(name="snapshot", help="Create, list and delete snapshots of a group's volumes.")


@app.command
@framed
@with_reason("volume snapshot create")
async def create(
    group: str,
    name: str | None = None,
    /,
    *,
    on: str | None = None,
    json: bool = False,
    timeout: Timeout = snapshots.STALLED_AFTER,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Take a snapshot of all volumes of a group while the group runs.

    The group's file systems and guests are flushed first. Ctrl-C only stops the waiting. Use
    `delete` to cancel the snapshot.

    The command exits with 0 if the snapshot is complete, 1 if it is kept but the flush has failed
    or taken too long, and 2 after a refusal or an error.

    Parameters
    ----------
    group
        The group, or one of its volumes.
    name
        The snapshot's name, of letters, digits, `-` and `_`. The default is the time in UTC.
    on
        The node that keeps the snapshot. The default is a standby whose copies are in sync, or else
        the group's owner.
    json
        Print the snapshot as JSON. Unless `flushed` is true, it may lack the latest writes.
    timeout
        How long to wait for further progress, such as 90s or 2m.
    """
    if name is None:
        name = f"{datetime.now(UTC):%Y%m%dT%H%M%SZ}"
    snapshots.check_name(name, place=repr(name))
    target = which.find()
    async with connected(target) as bus:
        with Progress(f"snapshot {name}") as progress:
            made = await snapshots.create_snapshot(
                bus, target.cluster, group, name, on, progress.update, timeout
            )
    snapshots.warn_unflushed(made)
    kept = (
        f"{made.node} keeps snapshot {name} of {made.group}: {size(made.stored)} in {made.folder}"
    )
    if json:
        print_json(made, done=True, changed=True)
    else:
        report(kept)
    return 1 if made.flushed is False else 0


@app.command(name="list")
async def list_(group: str = "", /, *, json: bool = False, which: Which = DEFAULT_CLUSTER) -> int:
    """Show the snapshots on all nodes.

    The command exits with 0, or with 1 if a node does not answer.

    Parameters
    ----------
    group
        A group, or one of its volumes. The default is all groups.
    json
        Print JSON: `snapshots`, and in `silent` the nodes that did not answer.
    """
    target = which.find()
    async with connected(target) as bus:
        found = await snapshots.survey(bus, target.cluster, group)
    if group and found.replies:
        found.group(group)
    console = Console()
    if json:
        print_json({"snapshots": found.snapshots, "silent": found.silent})
    elif found.snapshots:
        console.print(_table(found.snapshots))
    elif found.replies:
        console.out(f"no snapshots on {', '.join(found.replies)}")
    _name_silent(found)
    return 1 if found.silent else 0


@app.command
@framed
@with_reason("volume snapshot delete")
async def delete(
    group: str, name: str, /, *, on: str | None = None, which: Which = DEFAULT_CLUSTER
) -> int:
    """Delete a snapshot, or cancel one that is being taken.

    The command exits with 0 if the snapshot is deleted or did not exist, and 1 if it may still
    exist.

    Parameters
    ----------
    group
        The group, or one of its volumes.
    name
        The snapshot.
    on
        The snapshot's node, if several nodes have one of that name.
    """
    console, target = Console(), which.find()
    async with connected(target) as bus:
        found = await snapshots.survey(bus, target.cluster, group)
        group = found.group(group)
        nodes = [one.node for one in found.snapshots if one.name == name and on in (None, one.node)]
        if len(set(nodes)) > 1:
            problem = f"{' and '.join(nodes)} each have one of that name"
            raise HoldfastError(problem, place=f"snapshot {name}", cure="add `--on NODE`")
        if not nodes:
            console.out(f"no snapshot {name} of {group} on {on or ', '.join(found.replies)}")
            _name_silent(found)
            raise Unchanged if (on in found.replies if on else not found.silent) else Refusal
        request = DeleteSnapshot(group=group, name=name, operator=getpass.getuser())
        answer = await snapshots.change(bus, nodes[0], request)
    if answer.problem:
        console.out(f"refused by {nodes[0]}: {answer.problem}; {answer.cure}")
        raise Refusal
    console.out(f"snapshot {name} of {group} is deleted on {nodes[0]}")
    return 0


def _name_silent(found: snapshots.Survey) -> None:
    for node in found.silent:
        warn(f"{node} may have snapshots: {snapshots.SILENT}")


def _table(found: list[Snapshot]) -> Table:
    table = Table("group", "snapshot", "node", "cut at", "on disk", "state", box=None)
    for one in found:
        state = one.problem or ("not flushed" if one.flush_problem else "complete")
        stored = size(one.stored)
        if one.to_read is not None:
            state, stored = f"being made: {100 * one.stored // (one.to_read or 1)} %", ""
        cells = (one.group, one.name, one.node, local_time(one.cut_at), stored, state)
        table.add_row(*map(Text, cells))
    return table
