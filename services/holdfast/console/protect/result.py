"""The end of `holdfast protect`: a rehearsal on each standby, their schedule, and the result.

A service is called protected only if nothing is known that would defeat its failover. The schedule
comes after the rehearsals, because a group that no standby can rehearse would only be overdue.
"""

import asyncio
from collections.abc import Iterator, Sequence

from rich.console import Console

from holdfast import checks
from holdfast.checks.names import endpoint
from holdfast.client.leader import read_status
from holdfast.config import ClusterFile
from holdfast.config.model import LogChannel
from holdfast.console import rehearsing, verdict
from holdfast.console.config.sending import send
from holdfast.console.protect import failover, firewalls, preflight, reachability
from holdfast.console.protect.changing import AGAIN, GroupChange
from holdfast.console.protect.draft import Draft, Found, with_keys
from holdfast.console.protect.surveying import survey
from holdfast.console.protect.takeover import Takeover
from holdfast.errors import HoldfastError
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.folders.task import printable

EVERY = "7d"


async def conclude(takeover: Takeover, moved: Sequence[str], originals: str, within: float) -> int:
    """Say only what the nodes confirm, and return the exit code.

    `originals` names what is kept of the `moved` paths. The nodes get `within` seconds to be ready.
    """
    console, draft, group = takeover.console, takeover.draft, takeover.group
    home, *others = draft.nodes
    answers = await survey(takeover.bus, draft.found, None, draft.nodes)
    cluster = (await takeover.in_use()).cluster()
    for node in filter(lambda node: answers[node].running, others):
        console.print(f"! it was started on {node} meanwhile; Holdfast stops it there")
    if others:
        console.print(f"rehearsing a failover to {', '.join(others)}; Ctrl-C skips only that")
    tried = await reachability.trial(takeover.bus, cluster, draft)
    rehearsed = await asyncio.gather(*(_rehearse(takeover, node) for node in others))
    known = [*_failures(rehearsed), *unreached(draft, tried)]
    problems = await assess(takeover, cluster, known, within)
    ran = any(one.result.outcome in ("passed", "failed") for one in rehearsed)
    scheduled = ran and await _schedule(takeover)

    untouched = not draft.data and preflight.home(draft.found, answers) == home
    headline = f"\n{draft.found.title} is protected" + " and was not restarted" * untouched
    console.print("" if problems else headline, style="bold green")
    for line in (
        *tried.lines(moves=draft.address is not None),
        *summary(draft, cluster, moved, originals),
    ):
        console.print(printable(line))
    for one in rehearsed:
        console.print(rehearsing.lines(one)[0])
    if scheduled:
        console.print("the rehearsal is repeated each week")
    elif others:
        console.print(f'no rehearsal is scheduled: the key for that is rehearse_every = "{EVERY}"')
    if problems:
        return deny(console, draft.found, problems)
    console.print(f"to see it move: holdfast switchover {group}")
    await verdict.mention(takeover.bus, cluster)
    return 0


async def reassess(
    change: GroupChange,
    found: Found,
    known: Sequence[str] = (),
    *,
    within: float,
    any_firewall: bool = False,
) -> list[str]:
    """Return what would defeat the failover of a group that exists, besides what is `known`.

    A rehearsal that has failed is repeated, since the operator may have removed its cause.
    """
    cluster, owner = (await change.in_use()).cluster(), await change.owner()
    group, status = cluster.groups[change.group], await read_status(change.bus)
    failed = [
        one.node
        for one in status.rehearsals
        if one.group == change.group and one.outcome == "failed" and one.node != owner
    ]
    rehearsed = [] if found.dry_run else [await _rehearse(change, node) for node in failed]
    passed = {one.node for one in rehearsed if one.result.outcome == "passed"}
    addresses = (one for one in group.resources.values() if isinstance(one, AddressResource))
    draft = Draft(
        group=change.group,
        nodes=[owner],
        found=found,
        address=next(addresses, None),
        client_ports=[] if any_firewall or group.client_ports == [] else None,
    )
    problems = [*known, *(_failure(change.group, node) for node in failed if node not in passed)]
    problems += await firewalls.closed_now(change.bus, cluster, change.group, accepted=any_firewall)
    if not found.dry_run:  # a dry run sends the service nothing
        problems += unreached(draft, await reachability.trial(change.bus, cluster, draft))
    return await assess(change, cluster, problems, within)


async def assess(
    change: GroupChange, cluster: ClusterFile, known: Sequence[str], within: float
) -> list[str]:
    """Return the `known` problems with those that the nodes find, and print how they differ."""
    judged = await failover.judge(change.bus, cluster, change.group, 0.0 if known else within)
    for sentence in judged.differences:
        change.console.print(printable(f"! {sentence}"), style="yellow")
    return [*known, *judged.problems]


def unreached(draft: Draft, tried: reachability.Trial) -> list[str]:
    """Return the ports that clients cannot use, unless --any-firewall has accepted that. Pure."""
    failures = [] if draft.client_ports == [] else tried.failures
    return [f"{failure}, or {firewalls.ACCEPT} if clients need no more" for failure in failures]


def deny(console: Console, found: Found, problems: Sequence[str]) -> int:
    """Say that the service is not protected, and return the exit code."""
    console.print(f"its group stays as it is; correct what follows, and {AGAIN}")
    # With --json, the last line is the reason.
    sentence = f"{found.title} is not protected yet: {'; '.join(problems)}"
    console.print(printable(sentence), style="bold red")
    return 1


def _failures(rehearsed: Sequence[rehearsing.Rehearsed]) -> list[str]:
    return [_failure(one.group, one.node) for one in rehearsed if one.result.outcome == "failed"]


def _failure(group: str, node: str) -> str:
    return f"its rehearsal on {node} has failed, as `holdfast rehearse {group} --on {node}` shows"


def summary(
    draft: Draft, cluster: ClusterFile, moved: Sequence[str], originals: str
) -> Iterator[str]:
    """Yield what has moved, what is checked, and who is told. Pure."""
    kept = f"; {draft.nodes[0]} keeps {originals} until you remove that"
    yield f"moved: {', '.join(moved)}{kept}" if moved else "moved: no data"
    if timers := [unit.title for unit in draft.found.members if unit.title.endswith(".timer")]:
        yield f"timers that move with it: {', '.join(timers)}"
    for unit in (unit for unit in draft.found.members if unit.title not in timers):
        asked = [
            f"{checks.kind(one)} on port {at[1]}"
            for one in draft.checks.get(unit.title, [])
            if (at := endpoint(one))
        ]
        yield f"checks of {unit.title}: {', '.join(asked) or 'only that it runs'}"
    channels = cluster.notifications.channels.items()
    told = ", ".join(name for name, one in channels if not isinstance(one, LogChannel))
    nobody = "nobody; add a channel under [notifications] with `holdfast config edit`"
    yield f"alerts go to: {told or nobody}"


async def _rehearse(change: GroupChange, node: str) -> rehearsing.Rehearsed:
    rehearsed = await rehearsing.rehearse(
        change.bus,
        change.group,
        node,
        on_step=lambda step: change.details.print(f"{node}: {step}", style="dim"),
    )
    for line in rehearsing.lines(rehearsed)[1:]:
        acts = rehearsed.result.outcome == "failed" or line.startswith("cure:")
        (change.console if acts else change.details).print(line)
    return rehearsed


async def _schedule(takeover: Takeover) -> bool:
    """Add `rehearse_every` to the group, and return whether that was applied."""
    try:
        now = await takeover.in_use()
        new = with_keys(now.text, takeover.group, {"rehearse_every": EVERY})
        reason = f"protect {takeover.group}, rehearse it every {EVERY}"
        return await send(
            takeover.bus, takeover.where, new, now, reason, takeover.console, takeover.details
        )
    except HoldfastError as error:
        takeover.console.print(error.problem)
        return False
