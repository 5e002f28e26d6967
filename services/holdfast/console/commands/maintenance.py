"""`holdfast maintenance`, `group clear`, `node clear`: set, list and end overrides."""

import contextlib
import getpass
import sys

import msgspec
from rich.markup import escape

from holdfast.client.arguments import LONGEST_MAINTENANCE, For, Timeout, duration
from holdfast.client.connection import DEFAULT_CLUSTER, Target, Which, connected
from holdfast.client.leader import STORED_WITHIN, read_status, store_override
from holdfast.client.tables import Table
from holdfast.client.terminal import Console, print_json, report
from holdfast.console import site_work
from holdfast.console.frame.results import framed, with_reason
from holdfast.errors import HoldfastError
from holdfast.events.policies import Scope
from holdfast.wire import ClearRequest, MaintenanceRequest, MarkStatus


@framed
async def on(
    *,
    lasts: For,
    reason: str,
    node: str | None = None,
    group: str | None = None,
    network: bool = False,
    main_site: bool = False,
    json: bool = False,
    timeout: Timeout = STORED_WITHIN,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Begin or change maintenance of the cluster, a node or a group. Maintenance always expires.

    The command exits with 0 if the maintenance is in force, 1 if the request is refused or not
    stored in time, and 2 if no decider answers.

    Parameters
    ----------
    lasts
        The duration, such as 30m, 2h or 1d. The limit is 31 days.
    reason
        Why you do this. It is kept in the event log, and `holdfast status` shows it.
    node
        The node. Without --node and --group, the command applies to the whole cluster.
    group
        The group.
    network
        Announce work on the network, for at most 4 hours. Groups keep running without the network.
        During that time, a group starts elsewhere only if its node is proven to be off.
    main_site
        Switch the groups over to the distant host, and let them run there for at most 7 days while
        the main site is switched off.
    json
        Print the outcome as JSON.
    timeout
        How long to wait for the result, such as 90s or 2m.
    """
    if (network or main_site) and (node is not None or group is not None):
        raise HoldfastError(
            f"{'main site' if main_site else 'network'} maintenance applies to the whole cluster",
            place="--main-site" if main_site else "--network",
            cure="leave --node and --group out",
        )
    seconds = duration(lasts, "--for", LONGEST_MAINTENANCE)
    if not 0 < len(reason) <= 1000:
        raise HoldfastError(
            f"{len(reason)} characters", place="--reason", cure="say it in 1 to 1000 characters"
        )
    where = which.find()
    scope, name = _about(where, node, group)
    request = MaintenanceRequest(
        action="on",
        scope=scope,
        name=name,
        seconds=seconds,
        reason=reason,
        operator=getpass.getuser(),
        network=network or main_site,
        main_site=main_site or msgspec.UNSET,
    )
    if main_site:
        async with connected(where) as bus:
            with _aside(json):
                incident = await site_work.leave(bus, where.cluster, request)
        if json:
            print_json(done=True, changed=True, incident=incident, reason="")
        return 0
    return await _carry_out(where, request, timeout, json=json)


@framed
@with_reason("maintenance off")
async def off(
    *,
    node: str | None = None,
    group: str | None = None,
    network: bool = False,
    main_site: bool = False,
    json: bool = False,
    timeout: Timeout = STORED_WITHIN,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """End maintenance. The decider acts on the current state at once.

    The command exits with 0 if the maintenance has ended or there was none, 1 if the request is
    refused or not stored in time, and 2 if no decider answers.

    Parameters
    ----------
    node
        The node. Without --node and --group, the command applies to the whole cluster.
    group
        The group.
    network
        End work on the network. This is the same as giving neither --node nor --group.
    main_site
        End work at the main site, and switch the groups back from the distant host.
    json
        Print the outcome as JSON.
    timeout
        How long to wait for the result, such as 90s or 2m.
    """
    where = which.find()
    if main_site:
        async with connected(where) as bus:
            with _aside(json):
                changed = await site_work.come_back(bus, where.cluster)
        if json:
            print_json(done=True, changed=changed, incident=None, reason="")
        return 0
    scope, name = _about(where, None if network else node, None if network else group)
    request = MaintenanceRequest(action="off", scope=scope, name=name, operator=getpass.getuser())
    return await _carry_out(where, request, timeout, json=json)


async def list_(*, json: bool = False, which: Which = DEFAULT_CLUSTER) -> int:
    """Show what is in maintenance or in quarantine.

    The command exits with 0, or with 2 if no decider answers.

    Parameters
    ----------
    json
        Print a JSON list with kind, scope, name, reason, operator, incident and left (in seconds).
    """
    async with connected(which) as bus:
        reply = await read_status(bus, STORED_WITHIN)
    console = Console()
    if json:
        print_json(reply.marks)
    else:
        console.print(marks(reply.marks) if reply.marks else "nothing is in maintenance")
    return 0


@framed
@with_reason("group clear")
async def clear_group(
    group: str,
    /,
    *,
    json: bool = False,
    timeout: Timeout = STORED_WITHIN,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Forget a group's failures. Its quarantine ends, and it may run on any of its nodes again.

    The recovery service tries again to restore a `guest_service` that it has given up on.
    Differences between the group's nodes are accepted, and are no longer reported.

    The command exits with 0 if the failures are cleared or there were none, 1 if the request is
    refused or not stored in time, and 2 if no decider answers.

    Parameters
    ----------
    group
        The group.
    json
        Print the outcome as JSON.
    timeout
        How long to wait for the result, such as 90s or 2m.
    """
    request = ClearRequest(scope="group", name=group, operator=getpass.getuser())
    return await _carry_out(which.find(), request, timeout, json=json)


@framed
@with_reason("node clear")
async def clear_node(
    node: str,
    /,
    *,
    json: bool = False,
    timeout: Timeout = STORED_WITHIN,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Forget a node's failures, and end its quarantine.

    The command exits with 0 if the failures are cleared or there were none, 1 if the request is
    refused or not stored in time, and 2 if no decider answers.

    Parameters
    ----------
    node
        The node.
    json
        Print the outcome as JSON.
    timeout
        How long to wait for the result, such as 90s or 2m.
    """
    request = ClearRequest(scope="node", name=node, operator=getpass.getuser())
    return await _carry_out(which.find(), request, timeout, json=json)


def marks(found: list[MarkStatus]) -> Table:
    """Maintenance and quarantine as a table."""
    table = Table("what", "state", "ends", "by", "reason")
    for mark in found:
        work = "work at the main site" if mark.hosts else "work on the network"
        table.add_row(
            f"{mark.scope} {escape(mark.name)}",
            f"[yellow]{work if mark.network else mark.kind}[/]",
            "when cleared" if mark.left is None else f"in {mark.left / 60:.0f} min",
            escape(mark.operator or "the decider"),
            escape(mark.reason),
        )
    return table


def _aside(json: bool) -> contextlib.AbstractContextManager[object]:
    """A block whose progress goes to standard error if standard output is kept for JSON."""
    return contextlib.redirect_stdout(sys.stderr if json else sys.stdout)


def _about(where: Target, node: str | None, group: str | None) -> tuple[Scope, str]:
    if node is not None and group is not None:
        raise HoldfastError(
            "both a node and a group", place="--node, --group", cure="give one of them, or none"
        )
    if node is not None:
        return Scope.NODE, node
    return (Scope.GROUP, group) if group else (Scope.CLUSTER, where.cluster.cluster.name)


async def _carry_out(
    where: Target, request: MaintenanceRequest | ClearRequest, timeout: float, *, json: bool
) -> int:
    async with connected(where) as bus:
        outcome = await store_override(bus, request, timeout)
    console = Console()
    if json:
        print_json(outcome)
    elif outcome["done"] and not outcome["incident"]:
        report(f"{outcome['reason']}: nothing is changed")
    elif outcome["done"]:
        console.print(f"[green]done[/] [dim]incident {outcome['incident']}[/]")
    else:
        console.print(f"[bold red]not done:[/] {escape(outcome['reason'])}")
    return 0 if outcome["done"] else 1
