"""`holdfast doctor`: finds the mistakes that would otherwise show only in a failover."""

from rich.text import Text

from holdfast.client.connection import DEFAULT_CLUSTER, Which
from holdfast.client.terminal import Console, print_json
from holdfast.console.doctor import access, checks, collecting, hosts

_STYLES = {"pass": "green", "warn": "yellow", "fail": "bold red", "skip": "dim"}


async def doctor(
    *, host: list[str] | None = None, json: bool = False, which: Which = DEFAULT_CLUSTER
) -> int:
    """Check every place for mistakes and say how to fix them, without changing anything.

    The result of each check is pass, warn, fail or skip. Root on a place needs no operator's key.

    The command exits with 0 if no check fails, 1 if one fails, and 2 if the checks cannot be run.

    Parameters
    ----------
    host
        Examine a machine over ssh instead, even before anything is installed. Give [USER@]ADDRESS,
        a place in the cluster file, or `all`. Repeat the flag to test the network between machines.
    json
        Print JSON with lines (each with check, result, places, text and cure) and counts by result.
    """
    console = Console(soft_wrap=True)
    with Console(stderr=True).status("examining the places"):
        if host:
            evidence = await hosts.collect(which, host)
        else:
            found = access.find(which)
            async with access.connected(found) as asker:
                evidence = await collecting.collect(found, asker)
    lines = checks.lines(evidence)
    counts = checks.counts(lines)
    if json:
        print_json({"lines": lines, "counts": counts})
    else:
        text = Text(checks.as_text(lines, console.width))
        for result, style in _STYLES.items():
            text.highlight_regex(f"(?m)^{result}", style)
        console.print(text)
    return 1 if counts["fail"] else 0
