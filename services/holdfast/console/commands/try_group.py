"""`holdfast try`: could each node run a group? Nothing is started or stopped."""

from rich.markup import escape

from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.client.connection import DEFAULT_CLUSTER, Unreachable, Which, connected
from holdfast.client.leader import await_leader
from holdfast.client.tables import Table
from holdfast.client.terminal import Console, print_json
from holdfast.client.trials import differing, migrations
from holdfast.console.frame.endings import Refusal
from holdfast.console.frame.results import framed
from holdfast.wire import Refused, Tried, TryReply, TryRequest
from holdfast.wire.comparisons import with_cure

TIMEOUT = 20.0


@framed
async def try_(
    group: str,
    /,
    *,
    on: str | None = None,
    json: bool = False,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Find out whether each node could run a group, without starting anything.

    For a guest with `live_migration`, the command also says whether each move would be live.

    The command exits with 0 if every node could run the group. Otherwise it says why, and exits
    with 1.

    Parameters
    ----------
    group
        The group to try.
    on
        Check only this node.
    json
        Print the findings as JSON.
    """
    async with connected(which) as bus:
        reply = await ask_nodes(bus, group)
    console = Console()
    if isinstance(reply, Refused):
        raise Refusal(reply.reason)
    tried = [one for one in reply.nodes if on in (None, one.node)]
    if not tried:
        raise Refusal(f"{on} is not among the nodes of {group}")
    if json:
        print_json(tried)
    else:
        _show(console, group, tried)
        for live, text in migrations(group, reply.nodes, on):
            console.print(f"{'' if live else '[yellow]![/] '}{escape(text)}")
    return 1 if any(one.unable for one in tried) else 0


async def ask_nodes(bus: Bus, group: str) -> TryReply | Refused:
    """Have the leader check and compare the group's nodes now. Raises Unreachable."""
    await await_leader(bus)
    try:
        reply: TryReply | Refused = await bus.request(
            subjects.admin("decider"), TryRequest(group=group), TryReply | Refused, timeout=TIMEOUT
        )
    except BusError as error:
        raise Unreachable(
            f"no decider answered: {error.problem}",
            place=error.place,
            cure="check `holdfast status` for a leader",
        ) from error
    return reply


def _show(console: Console, group: str, tried: list[Tried]) -> None:
    table = Table("node", "could run it", "")
    for one in tried:
        yes = "[yellow]yes, but[/]" if one.obstacles else "[green]yes[/]"
        able = "[red]no[/]" if one.unable else "[green]runs it[/]" if one.runs else yes
        table.add_row(one.node, able, escape("\n".join(filter(None, [one.unable, *one.obstacles]))))
    console.print(table)
    setups = [with_cure(group, one.differs) for one in tried if one.differs]
    for text in setups or differing(tried):
        console.print(f"[yellow]![/] {escape(text)}")
