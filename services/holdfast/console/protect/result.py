"""The end of `holdfast protect`: a rehearsal on each standby, their schedule, and the result.

No rehearsal changes the protection or the exit code. The schedule comes last, because a group that
no standby can rehearse would only be overdue.
"""

import asyncio
import contextlib
from collections.abc import Iterator, Sequence

from holdfast import checks
from holdfast.bus import subjects
from holdfast.bus.bus import BusError
from holdfast.checks.names import endpoint
from holdfast.config import ClusterFile
from holdfast.config.model import LogChannel
from holdfast.console import rehearsing, verdict
from holdfast.console.config.sending import send
from holdfast.console.protect import preflight, reachability
from holdfast.console.protect.draft import Draft, with_keys
from holdfast.console.protect.surveying import survey
from holdfast.console.protect.takeover import Takeover
from holdfast.errors import HoldfastError
from holdfast.kinds.folders.task import printable
from holdfast.wire import Refused, TryReply, TryRequest
from holdfast.wire.comparisons import with_cure

EVERY = "7d"
TRY_WITHIN = 20.0


async def conclude(takeover: Takeover, moved: Sequence[str], originals: str) -> None:
    """Say only what the nodes confirm. `originals` names what is kept of the `moved` paths."""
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
    failed = [one.node for one in rehearsed if one.result.outcome == "failed"]
    for differs in await _differences(takeover) if draft.data else ():
        console.print(printable(f"! {with_cure(group, differs)}"), style="yellow")
    known = any(one.result.outcome in ("passed", "failed") for one in rehearsed)
    scheduled = known and await _schedule(takeover)

    untouched = not draft.data and preflight.home(draft.found, answers) == home
    headline = f"\n{draft.found.title} is protected" + " and was not restarted" * untouched
    headline += f", but a failover to {', '.join(failed)} may fail" * bool(failed)
    headline += ", but clients may not reach it" if tried.fails and not failed else ""
    console.print(headline, style="bold yellow" if failed or tried.fails else "bold green")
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
    if failed:
        console.print(f"correct that, then: holdfast rehearse {group} --on {failed[0]}")
    elif others:
        console.print(f"to see it move: holdfast switchover {group}")
    if not failed:
        await verdict.mention(takeover.bus, cluster)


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


async def _rehearse(takeover: Takeover, node: str) -> rehearsing.Rehearsed:
    rehearsed = await rehearsing.rehearse(
        takeover.bus,
        takeover.group,
        node,
        on_step=lambda step: takeover.details.print(f"{node}: {step}", style="dim"),
    )
    for line in rehearsing.lines(rehearsed)[1:]:
        acts = rehearsed.result.outcome == "failed" or line.startswith("cure:")
        (takeover.console if acts else takeover.details).print(line)
    return rehearsed


async def _differences(takeover: Takeover) -> list[str]:
    """The restart has shown further configuration. If no answer comes, `status` tells later."""
    with contextlib.suppress(BusError):
        subject, request = subjects.admin("decider"), TryRequest(group=takeover.group)
        reply: TryReply | Refused = await takeover.bus.request(
            subject, request, TryReply | Refused, timeout=TRY_WITHIN
        )
        if isinstance(reply, TryReply):
            return [one.differs for one in reply.nodes if one.differs]
    return []


async def _schedule(takeover: Takeover) -> bool:
    """`send` refuses the key while a place is of an earlier version, or may be."""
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
