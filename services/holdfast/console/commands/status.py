"""`holdfast status`: the cluster as its leading decider sees it."""

import asyncio
import contextlib
from datetime import UTC, datetime
from pathlib import Path

from rich.console import Group
from rich.live import Live
from rich.markup import escape

from holdfast.bus.bus import Bus
from holdfast.bus.certificates import CURE, ending
from holdfast.bus.credentials import CredentialsMissing
from holdfast.client import arguments, rehearsals, volume_view
from holdfast.client.connection import (
    DEFAULT_CLUSTER,
    NoCluster,
    Target,
    Unreachable,
    Which,
    connected,
)
from holdfast.client.findings import Finding, cures_of, findings, last_resorts, life
from holdfast.client.leader import ELECTED_WITHIN, read_status, wall_time_of
from holdfast.client.starting import STARTING, is_starting
from holdfast.client.tables import Table
from holdfast.client.terminal import Console, print_json
from holdfast.clock import monotonic
from holdfast.config.model import ClusterFile
from holdfast.console import verdict
from holdfast.console.deploy import custody
from holdfast.console.disaster import local
from holdfast.console.provision import encryption
from holdfast.errors import HoldfastError
from holdfast.history import channels
from holdfast.keys import clocks
from holdfast.probes import ProbeName
from holdfast.timing import LONGEST_TTL
from holdfast.wire import NodeStatus, StatusReply

CLOCK_WITHIN = 1.0
WATCH_EVERY = 1.0
WATCH_CHANNELS_EVERY = 15.0


async def status(
    *,
    json: bool = False,
    watch: bool = False,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Show the state of the nodes and groups.

    The cluster is healthy if every group that should run does so and could move, and no
    notification channel is failing. If no channel is configured, the command only prints a note,
    although nobody would be told of a failure. If you need to act, it shows what to type. Without a
    leader, root on a place sees which machines are missing, how current the local copies are, and
    what to do.

    The command exits with 0 if the cluster is healthy, 1 if it is degraded, and 2 if no decider
    answers.

    Parameters
    ----------
    json
        Print the reply as JSON.
    watch
        Refresh every second until Ctrl-C. With --json, print a line each time.
    """
    console = Console()
    here = local.find() if which.config is None else None
    try:
        where = which.to_read()
        here = here if here and here.cluster.cluster.name == where.cluster.cluster.name else None
        if here is None or not here.has_left():
            return await _of_leader(where, console, json=json, watch=watch)
    except (Unreachable, CredentialsMissing, NoCluster) as error:
        if here is None or (isinstance(error, NoCluster) and which.state):
            raise
        view = await here.view(error.problem)
    else:
        view = await here.view("")
    if json:
        print_json(view)
    else:
        console.out(view.text())
    return 2


async def _of_leader(where: Target, console: Console, *, json: bool, watch: bool) -> int:
    async with connected(where) as bus:
        while watch and json:
            try:
                await _once(bus, where, console, json=True)
            except Unreachable as error:
                print_json(done=False, reason=error.problem, wrong=[error.problem])
            await asyncio.sleep(WATCH_EVERY)
        if watch:
            await _watch(bus, where.cluster, console)
        return await _once(bus, where, console, json=json)


async def _once(bus: Bus, where: Target, console: Console, *, json: bool) -> int:
    reply = await _read(bus, where.cluster)
    reports, notices = await verdict.of_channels(bus, where.cluster, reply.configuration)
    own = [*_own_keys(where.secrets), *await _own_clock(bus, reply)]
    found = [*findings(reply), *notices, *(Finding(text, wrong=False) for text in own)]
    found += verdict.of_light_witnesses(where.cluster, reply)
    if encryption.is_exposed(where.cluster, bus):
        found.append(Finding(f"{encryption.PROBLEM}: {encryption.REMEDY}"))
    lost = any(node.state == "dead" for node in reply.nodes)
    lasting = any(one.command for one in found)
    lasting |= any(one.local_data or one.jobs or one.id_conflicts for one in reply.groups)
    passing = any(one.wrong for one in found) and not lost and not lasting
    if passing and await is_starting(bus, where.cluster):
        found.insert(0, Finding(f"{STARTING}: ask again in a few seconds", wrong=False))
    if json:
        _print_json(reply, found, reports)
    else:
        console.print(_render(reply, found))
    return 1 if any(one.wrong for one in found) else 0


async def _read(bus: Bus, cluster: ClusterFile, wait: float = ELECTED_WITHIN) -> StatusReply:
    """The leader's status. Raises Unreachable, which says so if the cluster is only starting."""
    try:
        return await read_status(bus, wait)
    except Unreachable as error:
        if not await is_starting(bus, cluster):
            raise
        raise Unreachable(
            f"{STARTING}: no decider leads yet",
            place=cluster.cluster.name,
            cure="ask again in a few seconds, or use `holdfast status --watch`; if it lasts, are "
            "most voters running and connected?",
        ) from error


async def _watch(bus: Bus, own: ClusterFile, console: Console) -> None:
    """Until Ctrl-C, which ends the command."""
    notices: list[Finding] = []
    channels_due = 0.0
    with Live(console=console, auto_refresh=False, screen=console.is_terminal) as live:
        while True:
            try:
                reply = await _read(bus, own, wait=0)
                if monotonic() >= channels_due:
                    _, notices = await verdict.of_channels(bus, own, reply.configuration)
                    channels_due = monotonic() + WATCH_CHANNELS_EVERY
                live.update(_render(reply, [*findings(reply), *notices]), refresh=True)
            except Unreachable as error:
                live.update(escape(str(error)), refresh=True)
            await asyncio.sleep(WATCH_EVERY)


def _own_keys(secrets: Path) -> list[str]:
    """Say which of the operator's keys expire soon or exist only once. No place can see that."""
    now = datetime.now(UTC)
    found = [f"{held.describe(now)}; {CURE}" for held in ending(secrets / "operator", now)]
    with contextlib.suppress(HoldfastError, OSError):  # the commands that need the folder say so
        found += [f"{text}: {cure}" for text, cure in custody.risks(secrets) or ()]
    return found


async def _own_clock(bus: Bus, reply: StatusReply) -> list[str]:
    """Say so if the leader may refuse this machine's signatures, unless it is to blame itself."""
    if ProbeName.CLOCK in reply.notice_probes.get(reply.leader, ()):
        return []
    return [
        f"the clock of this machine is {clocks.OWN.against(leaders)} that of {reply.leader}, so "
        f"{clocks.HARM}: find the wrong one, and {clocks.CURE}"
        for leaders in await clocks.compare(lambda: wall_time_of(bus, reply.leader, CLOCK_WITHIN))
        if leaders.beyond(clocks.TOO_FAR)
    ]


def _print_json(
    reply: StatusReply, found: list[Finding], reports: list[channels.ChannelReport]
) -> None:
    """The reply, and beside it what is made of it."""
    extra = {
        "channels": reports,
        "wrong": [one.text for one in found if one.wrong],
        "critical": [{"text": one.text, "command": one.command} for one in found if one.command],
        "cures": cures_of(found),
        "notes": [one.text for one in found if not one.wrong],
    }
    print_json(reply, **extra)


def _render(reply: StatusReply, found: list[Finding]) -> Group:
    notes = [f"[dim]· {escape(one.text)}[/]" for one in found if not one.wrong]
    wrong = [_wrong(one) for one in sorted(found, key=lambda one: bool(one.command)) if one.wrong]
    wrong += map(escape, last_resorts(found))
    ending = notes + (wrong or ["[green]healthy[/]"])
    head = f"cluster [bold]{reply.cluster}[/], led by {reply.leader} (term {reply.leader_term})"
    paths = [_paths(reply)] if reply.paths else []
    copies = [volume_view.volumes(reply.volumes)] if reply.volumes else []
    rehearsed = [_rehearsals(reply)] if reply.rehearsals else []
    return Group(head, _nodes(reply), *paths, _groups(reply), *copies, *rehearsed, *ending)


def _wrong(found: Finding) -> str:
    """The command has a line of its own, so that no line break splits it."""
    if not found.command:
        return f"[yellow]![/] {escape(found.text)}"
    return f"[bold red]! critical:[/] {escape(found.text)}\n    [bold]{escape(found.command)}[/]"


def _nodes(reply: StatusReply) -> Table:
    table = Table("node", "state", "heard", "lease", "term", "boot")
    for node in reply.nodes:
        table.add_row(
            node.node,
            _coloured(life(node), good=node.state == "alive"),
            f"{node.silent_for:.1f} s ago" if life(node) != "unseen" else "never",
            _coloured(_lease(node), good=node.lease_valid),
            str(node.term),
            escape(node.boot[:8]),
        )
    return table


def _lease(node: NodeStatus) -> str:
    """Whether it is valid, and how long it would last unheard, if that is more than moments."""
    lasts = f" for {node.lease_lasts / 60:.0f} min" if node.lease_lasts > LONGEST_TTL else ""
    return f"valid{lasts}" if node.lease_valid else "none"


def _paths(reply: StatusReply) -> Table:
    table = Table("network", "from", "paths")
    for path in reply.paths:
        state = f"lost to {', '.join(path.lost)}" if path.lost else "all up"
        table.add_row(path.network, path.node, _coloured(state, good=not path.lost))
    return table


def _groups(reply: StatusReply) -> Table:
    table = Table("group", "owner", "phase", "reported", "since", "epoch", "reason")
    for group in reply.groups:
        states = [_coloured(one, good=one == "active") for one in (group.phase, group.reported)]
        table.add_row(
            group.group,
            group.owner or "none",
            *(["migrating", escape(group.migration.step)] if group.migration else states),
            arguments.local_time(group.since),
            str(group.epoch),
            escape(group.reason),
        )
    return table


def _rehearsals(reply: StatusReply) -> Table:
    table = Table("group", "standby", "rehearsal")
    for one in reply.rehearsals:
        text, bad = rehearsals.brief(one), any(rehearsals.warnings(one))
        judged = bad or one.outcome == "passed"
        table.add_row(one.group, one.node, _coloured(text, good=not bad) if judged else text)
    return table


def _coloured(text: str, *, good: bool) -> str:
    return f"[{'green' if good else 'red'}]{escape(text)}[/]"
