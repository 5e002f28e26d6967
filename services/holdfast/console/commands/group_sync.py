"""`holdfast group sync`: copies the files in which a group's standbys differ from its owner."""

import os
import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Annotated

from cyclopts import Parameter

from holdfast.client.arguments import Yes
from holdfast.client.connection import DEFAULT_CLUSTER, Which, connected, this_place
from holdfast.client.terminal import Console, plain
from holdfast.console.commands.try_group import ask_nodes
from holdfast.console.file_sync import Courier
from holdfast.console.frame.endings import Refusal, Unchanged, confirm, require_terminal
from holdfast.console.frame.results import framed, with_reason
from holdfast.kinds.folders.task import printable
from holdfast.local.file_trees import is_below
from holdfast.wire import Refused, TryReply
from holdfast.wire.comparisons import with_cure
from holdfast.wire.file_sync import Outcome
from holdfast.wire.replies import Tried

THIS_NODE = "."


@framed
@with_reason("group sync")
async def sync(
    group: str,
    /,
    *paths: Path,
    source: Annotated[str | None, Parameter(name="--from")] = None,
    ssh_user: str | None = None,
    dry_run: bool = False,
    yes: Yes = False,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Copy the files in which a group's standbys differ from its owner.

    The command shows the differences, and asks you to confirm. A certificate comes with its key
    and with certbot's files. Each node tests the result, reloads its running instance, and goes
    back to the old files if that fails. It keeps them in /var/lib/holdfast-replaced.

    The command exits with 0 if the nodes are equal afterwards, in the given paths or in all that is
    compared. It exits with 1 if it refuses or a difference remains, and 2 after an error.

    Parameters
    ----------
    group
        The group, which must be running.
    paths
        Copy only the differing files in these files and folders, and what belongs to them.
    source
        The node whose files are copied, or `.` for this one. The default is the owner.
    ssh_user
        Has no effect, because the command does not use ssh.
    dry_run
        Show the differences, and change nothing.
    """
    require_terminal(unless=yes or dry_run)
    console, only, where = plain(), list(map(os.path.abspath, map(str, paths))), which.find()
    is_chosen = source not in (None, THIS_NODE)
    source = this_place().get("PLACE", source) if source == THIS_NODE else source
    async with connected(where) as bus:
        nodes = _nodes(group, await ask_nodes(bus, group), source)
        giver = source or next(name for name, node in nodes.items() if node.runs)
        courier = Courier(bus, where, group, giver)
        own = {path for node in nodes.values() for path in (*node.own_files, *node.kept_files)}
        spared, plans = sorted(own - {*only}), {}
        for name, node in nodes.items():
            if _is_compared(node):
                # The standbys were compared with the owner, and not with each other.
                files = _wanted(node if nodes[giver].runs else nodes[giver], only)
                files = [] if name == giver else files
                plans[name] = await courier.plan(
                    name, files, named=only, spared=spared, content=not yes
                )
        outcomes = {name: plan for name, plan in plans.items() if not plan.lines}
        plans = {name: plan for name, plan in plans.items() if plan.lines}
        if plans:
            refusals = _show(console, giver, plans)
            refusals += [] if is_chosen else _older(group, giver, plans)
            for text in refusals:
                console.print(printable(f"refused: {text}"), style="bold red")
            await confirm("Go ahead?", yes=yes, dry_run=dry_run, refused=bool(refusals))
            for name, plan in plans.items():
                outcomes[name] = await courier.replace(name, plan)
                _report(console, name, outcomes[name])
            if all(outcomes[name].problems for name in plans):
                raise Refusal
            nodes = _nodes(group, await ask_nodes(bus, group), source)
    remaining = [f"on {name}, {text}" for name, done in outcomes.items() for text in done.warnings]
    remaining += [text for node in nodes.values() for text in _remaining(group, node, only)]
    for text in remaining:
        console.print(printable(f"! {text}"), style="yellow")
    if not (plans or remaining):
        raise Unchanged(f"the nodes of {group} are equal; nothing is changed")
    return 1 if remaining or any(done.problems for done in outcomes.values()) else 0


def _nodes(group: str, reply: TryReply | Refused, source: str | None) -> dict[str, Tried]:
    """Return what the leader knows of each node. Raises Refusal."""
    if isinstance(reply, Refused):
        raise Refusal(reply.reason)
    nodes = {tried.node: tried for tried in reply.nodes}
    if source not in (None, *nodes):
        raise Refusal(f"--from {source}: the nodes of {group} are {', '.join(nodes)}")
    if not any(tried.runs for tried in reply.nodes):
        raise Refusal(f"{group} does not run, so it has no owner: `holdfast start {group}` first")
    return nodes


def _is_compared(node: Tried) -> bool:
    return node.differs is not None and bool(node.differs or node.runs or not node.unable)


def _wanted(node: Tried, only: Sequence[str]) -> list[str]:
    """Return a node's files to replace. Those with lines of its own must be named themselves."""
    files = [path for path in node.files if not only or is_below(path, only)]
    return [*files, *sorted({*node.own_files, *node.kept_files} & {*only})]


def _show(console: Console, giver: str, plans: Mapping[str, Outcome]) -> list[str]:
    """Print each node's plan, and return what speaks against the plans."""
    for name, plan in plans.items():
        console.print(f"on {name}:" if name == giver else f"from {giver} to {name}:", style="bold")
        for line in plan.lines:
            console.print(printable(f"  {line}"))
    return [f"on {name}, {text}" for name, plan in plans.items() for text in plan.problems]


def _older(group: str, giver: str, plans: Mapping[str, Outcome]) -> list[str]:
    """Return a refusal for each standby that has the newer certificate."""
    refusals = []
    for name, plan in plans.items():
        if plan.newer:
            command = shlex.join(["holdfast", "group", "sync", group, *sorted(plan.newer)])
            refusals.append(
                f"{plan.newer[0]} lasts longer on {name} than on {giver}: choose with "
                f"`{command} --from {name}` or `{command} --from {giver}`"
            )
    return refusals


def _report(console: Console, node: str, outcome: Outcome) -> None:
    for line in outcome.lines:
        console.print(printable(f"{node} {line}"))
    for text in outcome.problems:
        console.print(printable(f"refused: {node} keeps its old files: {text}"), style="bold red")


def _remaining(group: str, node: Tried, only: Sequence[str]) -> list[str]:
    """Return a sentence for each difference of a node that the command should have ended."""
    if not _is_compared(node):
        return [f"{node.node} could not be compared: {node.unable or 'it did not answer in time'}"]
    found = [
        f"{path} differed on {node.node} before, and may have settings for that node alone: edit "
        f"it there, or replace it with `holdfast group sync {group} {path}`"
        for path in node.own_files
        if not only or is_below(path, only)
    ]
    files = [path for path in node.files if not only or is_below(path, only)]
    if node.differs and (files or not (only or found)):
        found.append(with_cure(group, node.differs))
    return found
