"""`holdfast config check`: every problem of a cluster file at once, fence devices included."""

import asyncio
from pathlib import Path

import msgspec
from rich.text import Text

from holdfast.client.tables import Table
from holdfast.client.terminal import Console, print_json
from holdfast.config.load import in_order, read
from holdfast.config.problem import ConfigError, Problem
from holdfast.console.config import validation
from holdfast.console.config.explain import Facts, facts, lines
from holdfast.fence_agents.check import check_devices

MAX_SHOWN = 50


class _Result(msgspec.Struct, frozen=True, kw_only=True):
    """The fields are the keys of `--json`."""

    problems: list[Problem]
    claims: list[str] = []
    weaknesses: list[str] = []
    notes: list[str] = []
    unchecked: list[str] = []
    explained: Facts | None = None


def check(file: Path, /, *, explain: bool = False, json: bool = False) -> int:
    """Check a cluster file, and list all of its problems.

    The options of fence devices are checked if their agents are installed on this machine. The
    command also lists the nodes whose loss the cluster could not survive (N+1). These are errors if
    `admission` is `"enforce"`.

    The command exits with 0 if the file can be used, and 2 if it cannot.

    Parameters
    ----------
    file
        The cluster file.
    explain
        Also explain the places, groups, start order and checks, and the effect of losing each
        place.
    json
        Print the result as JSON: file, problems (each with key, problem, cure and line), claims
        (the keys of problems that are conflicting claims), weaknesses, notes and unchecked
        (agents). `--explain` adds the key explained.
    """
    try:
        result = _examine(file, explain=explain)
    except ConfigError as error:
        result = _Result(problems=error.problems)
    console = Console()
    if json:
        report = {"file": str(file), **msgspec.structs.asdict(result)}
        if not explain:
            del report["explained"]
        print_json(report)
    else:
        _show(console, file, result)
    return 2 if result.problems else 0


def _examine(file: Path, *, explain: bool) -> _Result:
    """Raises ConfigError."""
    cluster, text = read(file, verify_files=True, new=True)
    devices = asyncio.run(check_devices(cluster))
    judged = validation.judge(cluster)
    return _Result(
        problems=in_order(text, [*judged.problems, *devices.problems]),
        claims=judged.claims,
        weaknesses=judged.weaknesses,
        notes=[*text.notes, *devices.notes],
        unchecked=devices.unchecked,
        explained=facts(cluster) if explain else None,
    )


def _show(console: Console, file: Path, result: _Result) -> None:
    if result.problems:
        table = Table(title=Text(f"{file} cannot be used"))
        table.add_column("line", justify="right")
        for heading in ("key", "problem", "cure"):
            table.add_column(heading, overflow="fold")
        for problem in result.problems[:MAX_SHOWN]:
            texts = (str(problem.line or ""), problem.key, problem.problem, problem.cure)
            table.add_row(*map(Text, texts))
        console.print(table)
        if len(result.problems) > MAX_SHOWN:
            console.print(f"and {len(result.problems) - MAX_SHOWN} more; `--json` has all of them")
    else:
        console.print(Text(f"{file} can be used", style="green"))
        for one in [*result.notes, *result.weaknesses]:
            console.print(Text(f"! {one}", style="yellow"))
        if result.explained is not None:
            console.print()
            for line in lines(result.explained):
                console.print(Text(line), soft_wrap=True)
    if result.unchecked:
        agents = ", ".join(result.unchecked)
        console.print(Text(f"not installed here, so their options were not checked: {agents}"))
