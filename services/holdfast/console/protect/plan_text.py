"""Prints the plan of `holdfast protect`."""

import contextlib
import re
import shlex
import sys
from collections.abc import Sequence

from holdfast.client.terminal import Console
from holdfast.config.volumes import size_in_bytes
from holdfast.console.progress import roughly
from holdfast.console.protect import data_plan
from holdfast.console.protect.proposal import Proposed
from holdfast.kinds.folders.task import printable
from holdfast.local.file_trees import is_below
from holdfast.parsing.sizes import spelled


def show(console: Console, details: Console, proposed: Proposed) -> None:
    """What was found, the group, and what speaks against it. A file's name may hold any bytes."""
    draft, found = proposed.draft, proposed.draft.found
    home = draft.nodes[0]
    titles = [one.title for one in (found, *found.companions)]
    console.print(f"{' with '.join(titles)} runs on {home}", style="bold")
    listeners = sorted({port for one in found.members for port in one.listeners}, reverse=True)
    ports = sorted({(one.port, one.protocol): one for one in listeners}.values())
    console.print(f"  ports: {', '.join(map(str, ports)) or 'none found'}")
    if triggers := [
        n for one in found.members for n in getattr(one.service, "triggers", None) or ()
    ]:
        console.print(f"  moves with it: {', '.join(triggers)}")
    if path := found.named_after_host:
        console.print(printable(f"  keeps this host's name on every node, because of {path}"))
    moved = draft.data.folders.paths if draft.data else []
    storage = proposed.answers[home].storage
    for verb, paths in (("writes", found.written), ("reads", found.read)):
        for path in (one for one in paths if not is_below(one, moved)):
            console.print(printable(f"  {verb}: {path}, on {storage.get(path, 'unknown storage')}"))
    if not found.written and not draft.data:
        console.print("  writes: no data folder found")
    for sentence in proposed.staying:
        console.print(printable(f"  stays on each node: {sentence}"))
    details.print(f"\n{draft.section()}")
    _show_move(console, proposed)
    for line in (
        data_plan.hidden(draft, proposed.measured, proposed.answers) if proposed.measured else ()
    ):
        details.print(printable(line))
    for warning in proposed.warnings:
        console.print(printable(f"! {warning}"), style="yellow")
    refuse(console, proposed.problems)


def refuse(console: Console, problems: Sequence[str]) -> None:
    """Print all problems, and the operator's command with the options that cure them."""
    for problem in problems:
        console.print(printable(f"refused: {problem}"), style="bold red")
    if command := cured(sys.argv[1:], problems):
        console.print(printable(f"with these options: {command}"), style="bold")


def cured(typed: Sequence[str], problems: Sequence[str]) -> str:
    """The command with the first option that each problem offers; empty if none does. Pure."""
    offered = (re.search(r"`(--[^`]+)`", problem) for problem in problems)
    words, more = list(typed), list[str]()
    for option in dict.fromkeys(one[1] for one in offered if one):
        with contextlib.suppress(ValueError):  # a path may hold a backtick
            more += shlex.split(option) if option not in typed else []
    if "--data" in more and "--move-data" not in (*words, *more):
        more.insert(0, "--move-data")
    if "--size" in more:
        words = shlex.split(re.sub(r" (--size ('[^']*'|\S+)|--size=\S+)", "", shlex.join(words)))
    return shlex.join(["holdfast", *words, *more]) if more else ""


def _show_move(console: Console, proposed: Proposed) -> None:
    draft, measured, volume = proposed.draft, proposed.measured, proposed.volume
    if volume is None or draft.data is None:
        return
    size, file = spelled(size_in_bytes(volume.size)), volume.members[draft.nodes[0]].path
    name = draft.data.filesystem.volume
    console.print(f"the volume {name}: {size}, in {file} on {', '.join(volume.members)}")
    if measured is None:
        console.print("the move of the data has begun, and is resumed")
        return
    for path, used in measured.used.items():
        console.print(f"  gets {path}: {spelled(used)}")
    restart = sum(one.restart_takes for one in draft.found.members)
    downtime = roughly(data_plan.downtime(measured, restart))
    console.print(
        f"estimated downtime: {downtime}, and again if its restart shows more data", style="bold"
    )
