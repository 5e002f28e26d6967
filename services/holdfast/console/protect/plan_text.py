"""Prints the plan of `holdfast protect`."""

from holdfast.client.terminal import Console
from holdfast.config.volumes import size_in_bytes
from holdfast.console.progress import roughly
from holdfast.console.protect import data_plan
from holdfast.console.protect.proposal import Proposed
from holdfast.kinds.folders.task import printable
from holdfast.parsing.sizes import spelled


def show(console: Console, proposed: Proposed) -> None:
    """What was found, the group, and what speaks against it. A file's name may hold any bytes."""
    draft, found = proposed.draft, proposed.draft.found
    home, *others = draft.nodes
    titles = [one.title for one in (found, *found.companions)]
    console.print(f"{' with '.join(titles)} runs on {home}", style="bold")
    ports = sorted({port for one in found.members for port in one.listeners})
    console.print(f"  ports: {', '.join(map(str, ports)) or 'none found'}")
    storage = proposed.answers[home].storage
    for verb, paths in (("writes", found.written), ("reads", found.read)):
        for path in paths:
            console.print(printable(f"  {verb}: {path}, on {storage.get(path, 'unknown storage')}"))
    if not found.written and not draft.data:
        console.print("  writes: no data folder found")
    for sentence in proposed.staying:
        console.print(printable(f"  stays on each node: {sentence}"))
    console.print(f"\n{draft.section()}")
    _show_move(console, proposed)
    for warning in proposed.warnings:
        console.print(printable(f"! {warning}"), style="yellow")
    for problem in proposed.problems:
        console.print(printable(f"refused: {problem}"), style="bold red")
    if others and not proposed.problems:
        console.print(f"{', '.join(others)} could run it")
        console.print("at the end it is rehearsed there, without a network, and then each week")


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
    console.print(f"  {measured.files} files; recently changed: {spelled(measured.changing)}")
    restart = sum(one.restart_takes for one in draft.found.members)
    downtime = roughly(data_plan.downtime(measured, restart))
    console.print(f"estimated downtime: {downtime}, once, after the data is copied", style="bold")
