"""`holdfast doctor`: finds the mistakes that would otherwise show only in a failover."""

from rich.text import Text

from holdfast.client.connection import DEFAULT_CLUSTER, Which
from holdfast.client.terminal import Console, print_json
from holdfast.console.doctor import access, checks, collecting, hosts

_STYLES = {"pass": "green", "warn": "yellow", "fail": "bold red", "skip": "dim"}


async def doctor(
    *, host: list[str] | None = None, json: bool = False, which: Which = DEFAULT_CLUSTER
) -> int:
    """Check every place of the cluster for mistakes, and name the cure of each. It changes nothing.

    Each line is pass, warn, fail or skip. As root on a place it needs no operator's key.
    Exit code 0: no line fails; 1: one does; 2: the checks could not be run.

    Parameters
    ----------
    host
        Examine this machine over ssh instead, also before anything is installed: [USER@]ADDRESS,
        a place of the cluster file, or `all` of them. Repeat it to try the network between them.
    json
        Print {"lines": [{"check", "result", "places", "text", "cure"}], "counts": {result: count}}.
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
