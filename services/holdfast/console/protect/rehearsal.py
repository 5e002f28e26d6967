"""The end of `holdfast protect`: a rehearsal on each standby, and then their schedule.

The service is protected by then, and nothing here changes that or the exit code. The schedule comes
last, because a group that no standby can rehearse would only be overdue.
"""

import asyncio

from holdfast.console import rehearsing
from holdfast.console.config.sending import send
from holdfast.console.protect.takeover import Takeover
from holdfast.errors import HoldfastError

EVERY = "7d"
_STYLES = {"passed": "green", "failed": "bold yellow"}


async def rehearse(takeover: Takeover) -> bool:
    """Print each standby's result. False if a rehearsal has failed."""
    console, group, standbys = takeover.console, takeover.group, takeover.draft.nodes[1:]
    console.print(f"rehearsing a failover to {', '.join(standbys)}; Ctrl-C skips it", style="bold")
    outcomes = await asyncio.gather(*(_on(takeover, node) for node in standbys))
    if {"passed", "failed"} & {*outcomes} and await _schedule(takeover):
        console.print(f'the rehearsal is repeated each week: rehearse_every = "{EVERY}"')
    else:
        line = f'rehearse_every = "{EVERY}"'
        console.print(f"no rehearsal is scheduled; `holdfast config edit` adds {line} to {group}")
    return "failed" not in outcomes


async def _on(takeover: Takeover, node: str) -> str:
    console, group = takeover.console, takeover.group
    rehearsed = await rehearsing.rehearse(
        takeover.bus,
        group,
        node,
        on_step=lambda step: console.print(f"{node}: {step}", style="dim"),
    )
    outcome, (verdict, *rest) = rehearsed.result.outcome, rehearsing.lines(rehearsed)
    console.print(
        verdict if outcome in _STYLES else f"{node}: {verdict}", style=_STYLES.get(outcome)
    )
    for line in rest:
        console.print(line)
    if outcome == "failed":
        again = f"correct that, then: holdfast rehearse {group} --on {node}"
        console.print(
            f"! a failover to {node} would be tried, but may fail; {again}", style="yellow"
        )
    return outcome


async def _schedule(takeover: Takeover) -> bool:
    """`send` refuses the key while a place is of an earlier version, or may be."""
    bus, console, new = takeover.bus, takeover.console, takeover.scheduled(EVERY)
    try:
        reason = f"protect {takeover.group}, rehearse it every {EVERY}"
        return await send(bus, takeover.where, new, await takeover.in_use(), reason, console)
    except HoldfastError as error:
        console.print(error.problem)
        return False
