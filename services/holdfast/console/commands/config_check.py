"""`holdfast config check`: every problem of a cluster file at once, fence devices included."""

import asyncio
from pathlib import Path

import msgspec
from rich.console import Console
from rich.table import Table
from rich.text import Text

from holdfast.config import addresses, machines, volume_check
from holdfast.config.capacity import refused, voter_weaknesses, weaknesses
from holdfast.config.load import in_order, read
from holdfast.config.problem import ConfigError, Problem
from holdfast.console.config import validation
from holdfast.console.config.explain import Facts, facts, lines
from holdfast.fence_agents.check import Checked, check_devices

MAX_SHOWN = 50


def check(file: Path, /, *, explain: bool = False, json: bool = False) -> int:
    """Check a cluster file. Exit code 0: it can be used, 2: it cannot.

    Options of fence devices are compared with what their agents know, if these are installed here.
    It also lists the node losses that the cluster could not survive (N+1). With `admission =
    "enforce"` they are errors.

    Parameters
    ----------
    file
        The cluster file.
    explain
        Also explain the file: places, groups, start order, checks, and what the loss of each place
        would do.
    json
        Print {"file", "problems": [{"key", "problem", "cure", "line"}], "claims": [key of a problem
        that is a conflict of claims], "weaknesses": [text], "notes": [text], "unchecked": [agent]};
        with `--explain` "explained", too.
    """
    problems: list[Problem] = []
    claimed: list[Problem] = []
    weak: list[str] = []
    notes: list[str] = []
    devices = Checked()
    explained: Facts | None = None
    try:
        cluster, text = read(file, verify_files=True, new=True)
    except ConfigError as error:
        problems = error.problems
    else:
        devices = asyncio.run(check_devices(cluster))
        explained = facts(cluster) if explain else None
        known = validation.resolve(validation.names_of(cluster))
        claimed = validation.claim_problems(cluster)
        found = [
            *refused(cluster),
            *validation.own_names(cluster, known),
            *claimed,
            *devices.problems,
        ]
        problems = in_order(text, found)
        notes = [*text.notes, *devices.notes]
        weak = [
            *weaknesses(cluster),
            *voter_weaknesses(cluster),
            *machines.weaknesses(cluster, detected=validation.virtual_here(cluster)),
            *volume_check.weaknesses(cluster),
            *addresses.weaknesses(cluster),
            *validation.unknown_names(known),
        ]
    console = Console(highlight=False)
    if json:
        report: dict[str, object] = {
            "file": str(file),
            "problems": problems,
            "claims": [one.key for one in claimed],
            "weaknesses": weak,
            "notes": notes,
            "unchecked": devices.unchecked,
        }
        if explain:
            report["explained"] = explained
        console.out(msgspec.json.encode(report).decode())
    elif problems:
        table = Table(title=Text(f"{file} cannot be used"))
        table.add_column("line", justify="right")
        for heading in ("key", "problem", "cure"):
            table.add_column(heading, overflow="fold")
        for problem in problems[:MAX_SHOWN]:
            texts = (str(problem.line or ""), problem.key, problem.problem, problem.cure)
            table.add_row(*map(Text, texts))
        console.print(table)
        if len(problems) > MAX_SHOWN:
            console.print(f"and {len(problems) - MAX_SHOWN} more; `--json` has all of them")
    else:
        console.print(Text(f"{file} can be used", style="green"))
        for one in [*notes, *weak]:
            console.print(Text(f"! {one}", style="yellow"))
        if explained is not None:
            console.print()
            for line in lines(explained):
                console.print(Text(line), soft_wrap=True)
    if devices.unchecked and not json:
        agents = ", ".join(devices.unchecked)
        console.print(Text(f"not installed here, so their options were not checked: {agents}"))
    return 2 if problems else 0
