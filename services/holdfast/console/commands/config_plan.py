"""`holdfast config plan`: the problems and effects of a new configuration. `apply` begins here."""

from pathlib import Path

from holdfast.applied.signed import digest
from holdfast.client.arguments import Timeout
from holdfast.client.connection import DEFAULT_CLUSTER, Which, connected
from holdfast.client.terminal import Console, print_json
from holdfast.console.apply.preparing import (
    Prepared,
    prepare,
    show,
)
from holdfast.console.config.validation import read_new
from holdfast.console.deploy.running import NO_MOVES, Moving


def _print_json(prepared: Prepared) -> None:
    """For programs."""
    report = {
        "in_use": {"number": prepared.now.number, "digest": prepared.now.digest},
        "digest": digest(prepared.new.text),
        "problems": prepared.problems,
        "differences": prepared.plan.differences,
        "additions": prepared.additions,
        "unverified": prepared.now.doubt,
        "effects": prepared.plan.effects,
        "later": prepared.plan.later,
        "stale": prepared.stale,
        "warnings": prepared.warnings,
    }
    print_json(report)


async def plan_(
    file: Path,
    /,
    *,
    json: bool = False,
    moving: Moving = NO_MOVES,
    timeout: Timeout = 120.0,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Show what a cluster file would change in the running cluster, and what would follow.

    The command simulates the deciders from their current state, and changes nothing.

    The command exits with 0 if the file can be applied or is in use, and 1 if it cannot be applied.

    Parameters
    ----------
    file
        The new cluster file.
    json
        Print the plan as JSON.
    timeout
        How long the prediction may take, such as 90s or 2m.
    """
    where = which.find()
    new = read_new(file)
    async with connected(where) as bus:
        prepared = await prepare(bus, where, new, timeout, moving)
    console = Console(soft_wrap=True)
    if json:
        _print_json(prepared)
    else:
        show(prepared, console)
    return 1 if prepared.problems else 0
