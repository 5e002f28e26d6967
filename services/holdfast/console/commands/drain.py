"""`holdfast node drain`, `node ready`: a host is emptied in order, and kept empty for a time."""

import getpass

from rich.text import Text

from holdfast.client.arguments import LONGEST_MAINTENANCE, For, Reason, Timeout, duration
from holdfast.client.connection import DEFAULT_CLUSTER, Which, connected
from holdfast.client.draining import Drained, empty, status_with
from holdfast.client.leader import STORED_WITHIN, store_override
from holdfast.client.terminal import Console, plain, print_json
from holdfast.console.frame.results import framed, with_reason
from holdfast.errors import HoldfastError
from holdfast.events.policies import Scope
from holdfast.wire import MaintenanceRequest

MOST_PARALLEL = 64


@framed
async def drain(
    node: str,
    /,
    *,
    lasts: For = "2h",
    reason: Reason = "",
    timeout: Timeout = 120.0,
    parallel: int = 1,
    offline: bool = False,
    force: bool = False,
    json: bool = False,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Switch a host's groups over to other nodes, and keep the host empty.

    The groups move one after the other. As with `switchover`, both nodes are checked before
    anything is stopped. If a group would move into a known failure, as when data would stay behind,
    the whole drain is refused. A group that cannot move for another reason is listed, keeps running
    and stays protected. `holdfast node ready` ends the drain. If the command is interrupted, run it
    again.

    The command exits with 0 if the host is empty, and 1 if the drain is refused, or a group remains
    there or is now down.

    Parameters
    ----------
    node
        The host to empty.
    lasts
        How long to keep the host empty, such as 30m, 2h or 1d. The limit is 31 days.
    reason
        Why you do this. It is kept in the event log, and `holdfast status` shows it.
    timeout
        How long to wait for each group, such as 90s or 2m. A live migration may take longer as long
        as it makes progress.
    parallel
        How many groups to move at a time, up to 64. The host is empty sooner, but groups that stop
        and start together may each be down for longer. Live migrations share the network, so each
        takes longer, and a busy guest may not finish.
    offline
        Shut guests down and boot them on the other node, even those that could migrate live.
    force
        Move the groups even into a known failure. The event log records that.
    json
        Print the outcome as JSON: node, empty, incident, moved (by group, where to), left (by
        group, why), killed (stops that had to kill), migrated (by group, the pause) and problem
        (why nothing was done).
    """
    seconds = duration(lasts, "--for", LONGEST_MAINTENANCE)
    if not 1 <= parallel <= MOST_PARALLEL:
        cure = f"write a number from 1 to {MOST_PARALLEL}"
        raise HoldfastError("out of range", place=f"--parallel {parallel}", cure=cure)
    async with connected(which) as bus:
        who = getpass.getuser()
        drained = await empty(
            bus,
            node,
            seconds,
            reason,
            operator=who,
            timeout=timeout,
            quiet=json,
            parallel=parallel,
            offline=offline,
            anyway=force,
        )
    if json:
        print_json(drained)
    else:
        _show(drained, lasts, plain())
    return 0 if drained.empty else 1


@framed
@with_reason("node ready")
async def ready(
    node: str,
    /,
    *,
    json: bool = False,
    timeout: Timeout = STORED_WITHIN,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Let groups run on a host again after `node drain` or maintenance.

    Groups return according to their failback policy, or when you run `holdfast switchover`.

    The command exits with 0 if the host is out of maintenance, 1 if the request is refused or not
    stored in time, and 2 if no decider answers.

    Parameters
    ----------
    node
        The host.
    json
        Print the outcome as JSON: done, changed, incident and reason.
    timeout
        How long to wait for the result, such as 90s or 2m.
    """
    async with connected(which) as bus:
        status = await status_with(bus, node)
        marks = {one.kind for one in status.marks if (one.scope, one.name) == (Scope.NODE, node)}
        outcome = {"done": True, "changed": False, "incident": None, "reason": ""}
        if "maintenance" in marks:
            who = getpass.getuser()
            request = MaintenanceRequest(action="off", scope=Scope.NODE, name=node, operator=who)
            outcome = await store_override(bus, request, timeout)
    console = Console(soft_wrap=True)
    if json:
        print_json(outcome)
    elif not outcome["done"]:
        console.print(Text(f"not done: {outcome['reason']}", "bold red"))
    else:
        console.print(Text(f"groups may run on {node} again", "green"))
        if "quarantine" in marks:
            console.print(f"it is still in quarantine: `holdfast node clear {node}` ends that")
    return 0 if outcome["done"] else 1


def _show(drained: Drained, lasts: str, console: Console) -> None:
    node = drained.node
    if drained.problem:
        console.print(Text(f"not done: {drained.problem}", "bold red"))
        return
    for group in drained.moved:
        booted = group in drained.migrated and drained.migrated[group].booted
        console.print(Text(drained.line(group), "yellow" if booted else "green"))
    for group, why in drained.left.items():
        console.print(Text(f"{group}: {why}", "bold red"))
    for text in drained.killed:
        console.print(Text(text, "yellow"))
    if drained.empty:
        console.print(Text(f"{node} is empty", "bold green"))
    console.print(f"nothing is placed there for {lasts}: `holdfast node ready {node}` ends that")
