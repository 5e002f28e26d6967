"""`holdfast config plan`, `apply`, `rollback`: a cluster file, from its author to every place."""

import asyncio
import sys
from pathlib import Path
from typing import Annotated

from cyclopts import Parameter
from rich.console import Console
from rich.text import Text

from holdfast.config import ClusterFile
from holdfast.console.configuring import asking
from holdfast.console.configuring.preparing import as_json, prepare, show
from holdfast.console.configuring.reading import New, read_new
from holdfast.console.configuring.restarting import restart
from holdfast.console.configuring.sending import send
from holdfast.console.times import Patience
from holdfast.console.whereabouts import HERE, Which
from holdfast.console.why_asked import Why
from holdfast.errors import HoldfastError


async def plan_(
    file: Path,
    /,
    *,
    json: bool = False,
    timeout: Patience = 120.0,
    which: Which = HERE,
) -> int:
    """Say what a cluster file would change in the running cluster, and what would happen then.

    It simulates the deciders from their current state, and changes nothing.
    Exit code 0: it can be applied, or is in use; 1: it cannot.

    Parameters
    ----------
    file
        The new cluster file.
    json
        Print the plan as JSON.
    timeout
        How long the prediction may take: seconds, or a duration such as 2m.
    """
    where = which.find()
    new = read_new(file)
    bus = await where.connect()
    try:
        prepared = await prepare(bus, where, new, timeout)
    finally:
        await bus.close()
    console = Console(highlight=False, soft_wrap=True)
    if json:
        console.out(as_json(prepared))
    else:
        show(prepared, console)
    return 1 if prepared.problems else 0


async def apply(
    file: Path,
    /,
    *,
    yes: Annotated[bool, Parameter(name=["--yes", "-y"])] = False,
    if_: Annotated[str, Parameter(name="--if")] = "",
    reason: Why = "",
    restart: list[str] = [],  # noqa: B006 (cyclopts takes a list; nobody changes it)
    timeout: Patience = 120.0,
    which: Which = HERE,
) -> int:
    """Make a cluster file the cluster's configuration. Every place loads it within seconds.

    It shows the plan and asks you to confirm. No service is restarted, and a changed group changes
    at its next start. A place that is down gets the file when it returns.
    Exit code 0: loaded by every live place; 1: refused, or not loaded everywhere.

    Parameters
    ----------
    file
        The new cluster file.
    yes
        Do not ask.
    if_
        Only if this is the configuration in use, by the first characters of its digest, which
        `config plan` and `config history` show.
    reason
        Why, for the record and for `config history`.
    restart
        A group to stop and start on its node, so that it changes now. May be given several times.
    timeout
        How long to wait for the plan, and for each restart: seconds, or a duration such as 2m.
    """
    return await _apply(which, read_new(file), yes, if_, reason, restart, timeout)


async def rollback(
    number: int | None = None,
    /,
    *,
    yes: Annotated[bool, Parameter(name=["--yes", "-y"])] = False,
    reason: Why = "",
    timeout: Patience = 120.0,
    which: Which = HERE,
) -> int:
    """Apply an earlier configuration again, as a new one.

    Exit codes as for `config apply`.

    Parameters
    ----------
    number
        The one to go back to: default the one before the present one. `config history` lists them.
    yes
        Do not ask.
    reason
        Why, for the record and for `config history`.
    timeout
        How long to wait for the plan: seconds, or a duration such as 2m.
    """
    bus = await which.connect()
    try:
        now = await asking.known(bus)
        before = [one.number for one in now.history if one.number < (now.number or now.latest + 1)]
        if number is None and not before:
            raise HoldfastError(
                "there is no earlier one",
                place=now.name,
                cure="apply the file that you want: `holdfast config apply FILE`",
            )
        found = await asking.known(bus, number or before[0])
    finally:
        await bus.close()
    new = New(name=found.name, text=found.text, cluster=found.cluster())
    why = reason or f"back to configuration {found.number}"
    return await _apply(which, new, yes, now.digest, why, [], timeout)


async def _apply(
    which: Which,
    new: New,
    yes: bool,
    if_: str,
    reason: str,
    restarts: list[str],
    timeout: float,
) -> int:
    console = Console(highlight=False, soft_wrap=True)
    _check_options(new.cluster, restarts, yes=yes)
    where = which.find()
    bus = await where.connect()
    try:
        prepared = await prepare(bus, where, new, timeout)
        show(prepared, console)
        if if_ and not prepared.now.digest.startswith(if_):
            said = f"{prepared.now.digest[:12]} is in use, not {if_}: it was changed meanwhile"
            console.print(Text(f"refused: {said}", "bold red"))
            return 1
        if prepared.problems:
            return 1
        in_use = new.text == prepared.now.text and prepared.now.number > 0
        if in_use and not restarts:
            return 0
        question = f"Restart {', '.join(restarts)}?" if in_use else "Apply it?"
        if not yes and not await asyncio.to_thread(confirmed, console, question):
            return 1
        if not in_use and not await send(bus, where, new, prepared.now, reason, console):
            return 1
    finally:
        await bus.close()
    groups = new.cluster.groups
    codes = [
        await restart(name, groups[name].nodes, timeout=timeout, which=which) for name in restarts
    ]
    return max(codes, default=0)


def _check_options(cluster: ClusterFile, restarts: list[str], *, yes: bool) -> None:
    """Raises HoldfastError."""
    for group in restarts:
        if group not in cluster.groups:
            known = ", ".join(cluster.groups) or "none"
            raise HoldfastError(
                "there is no such group", place=f"--restart {group}", cure=f"the file has: {known}"
            )
    if not yes and not sys.stdin.isatty():
        raise HoldfastError(
            "there is no terminal to confirm on",
            place="standard input",
            cure="review `holdfast config plan`, then add --yes",
        )


def confirmed(console: Console, question: str) -> bool:
    """Whether the operator answers yes."""
    try:
        return console.input(f"{question} (y/N) ").strip().lower() in ("y", "yes")
    except EOFError:
        return False
