"""Waiting until the groups are as the plan promised."""

from collections.abc import Iterator, Mapping

from rich.console import Console
from rich.text import Text

from holdfast.bus.bus import Bus
from holdfast.console.ask import status_where
from holdfast.wire import StatusReply


def unmet(status: StatusReply, promised: Mapping[str, bool]) -> Iterator[str]:
    """A sentence for each group that does not run, or stop, as promised yet. Pure."""
    groups = {one.group: one for one in status.groups}
    for name, runs in promised.items():
        group = groups.get(name)
        if group is None:
            yield f"{name} is not loaded"
        elif not (group.phase == group.reported == "active" if runs else group.owner is None):
            yield f"{name} is {group.phase}" + (f": {group.reason}" if group.reason else "")


async def fulfilled(
    bus: Bus, promised: Mapping[str, bool], timeout: float, console: Console
) -> bool:
    """`promised`: by group, whether it is to run. Prints the progress, and what is left."""
    left = ["no decider answers"]

    def met(status: StatusReply) -> bool:
        nonlocal left
        before, left = left, list(unmet(status, promised))
        for sentence in left:
            if sentence not in before:
                console.print(Text(f"waiting: {sentence}", "dim"))
        return not left

    status = await status_where(bus, met, timeout)
    if status is None:
        said = f"the configuration is in use, but after {timeout:g} s {'; '.join(left)}"
        console.print(Text(said, "bold red"))
        console.print("`holdfast why GROUP` explains it, `holdfast config rollback` goes back")
        return False
    for group in status.groups:
        if group.group in promised:
            state = f"runs on {group.owner}" if group.owner else "is stopped"
            console.print(Text(f"{group.group} {state}", "green"))
    return True
