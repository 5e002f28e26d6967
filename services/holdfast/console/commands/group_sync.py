"""`holdfast group sync`: copies the files in which a group's standbys differ from its owner."""

import asyncio
import os
import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

from cyclopts import Parameter

from holdfast.client.arguments import Yes
from holdfast.client.connection import DEFAULT_CLUSTER, Which, connected
from holdfast.client.terminal import Console, plain
from holdfast.console import file_sync
from holdfast.console.commands.try_group import ask_nodes
from holdfast.console.config import verified
from holdfast.console.deploy import file_steps, home
from holdfast.console.deploy.remote import Remote
from holdfast.console.frame.endings import Refusal, Unchanged, confirm, require_terminal
from holdfast.console.frame.results import framed, with_reason
from holdfast.kinds.folders.task import printable
from holdfast.local.compared import is_key_file
from holdfast.local.file_trees import is_below
from holdfast.wire import Refused, TryReply
from holdfast.wire.comparisons import with_cure
from holdfast.wire.replies import Tried


@dataclass(frozen=True)
class _Copy:
    """What one node gets."""

    remote: Remote
    source: file_sync.Entries
    target: file_sync.Entries

    @property
    def changes(self) -> dict[str, file_steps.Entry | None]:
        return file_sync.changes(self.source, self.target)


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
    """Copy the files in which a group's standbys differ from its owner, over ssh.

    The command shows the differences, and asks you to confirm. Each node keeps the files that are
    replaced, in /var/lib/holdfast-replaced. Nothing is restarted or reloaded.

    The command exits with 0 if the nodes are equal afterwards, in the given paths or in all that is
    compared. It exits with 1 if it refuses or a difference remains, and 2 after an error.

    Parameters
    ----------
    group
        The group, which must be running.
    paths
        Copy only the differing files in these files and folders.
    source
        The node whose files are copied to the others. The default is the owner.
    ssh_user
        The ssh user, who must be root or able to use sudo. The default is that of `deploy`.
    dry_run
        Show the differences, and change nothing.
    """
    require_terminal(unless=yes or dry_run)
    console, only = plain(), list(map(os.path.abspath, map(str, paths)))
    user = ssh_user or home.ssh_user(which.state)
    home.Settings(ssh_user=user).check()
    async with connected(which) as bus:
        nodes = _nodes(group, await ask_nodes(bus, group), source)
        cluster = (await verified.fetch(bus, which.find())).cluster()
        remotes = {name: Remote(name, cluster.nodes[name].address, user) for name in nodes}
        giver = remotes[source or next(name for name, node in nodes.items() if node.runs)]
        wanted = {name: _wanted(node, only) for name, node in nodes.items()}
        if not nodes[giver.place].runs:  # the standbys were compared with the owner
            wanted = dict.fromkeys(nodes, wanted[giver.place])
        own = {path for node in nodes.values() for path in (*node.own_files, *node.kept_files)}
        planned = (
            _plan(giver, remotes[name], files, spared=own - {*only})
            for name, files in wanted.items()
            if files
        )
        copies = [copy for copy in await asyncio.gather(*planned) if copy.changes]
        for copy in copies:
            _show(console, giver.place, copy, content=not yes)
        if copies:
            refused = source is None and _refuse_older(console, group, giver.place, copies)
            await confirm("Copy them?", yes=yes, dry_run=dry_run, refused=refused)
            await _carry_out(console, copies)
            nodes = _nodes(group, await ask_nodes(bus, group), source)
    remaining = [text for node in nodes.values() for text in _remaining(group, node, only)]
    for text in remaining:
        console.print(printable(f"! {text}"), style="yellow")
    if not (copies or remaining):
        raise Unchanged(f"the nodes of {group} are equal; nothing is changed")
    return 1 if remaining else 0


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


def _wanted(node: Tried, only: Sequence[str]) -> list[str]:
    """Return a node's files to replace. Those with lines of its own must be named themselves."""
    files = [path for path in node.files if not only or is_below(path, only)]
    named = {*node.own_files, *node.kept_files} & {*only}
    return [*filter(file_sync.may_copy, [*files, *named])]


async def _plan(giver: Remote, taker: Remote, files: list[str], *, spared: set[str]) -> _Copy:
    """Read the files on both nodes. A link may lead to one of `spared`, which stays as it is."""
    if taker == giver:
        return _Copy(taker, {}, {})
    source = await giver.run(file_steps.read_entries, files)
    target = await taker.run(file_steps.read_entries, [*source])
    return _Copy(taker, source | {path: target.get(path) for path in spared & {*source}}, target)


def _show(console: Console, giver: str, copy: _Copy, *, content: bool) -> None:
    """Print the plan for one node. A hook's output is logged, so it gets no file's content."""
    console.print(f"from {giver} to {copy.remote.place}:", style="bold")
    for path in copy.changes:
        for line in file_sync.describe(path, copy.source, copy.target, content=content):
            console.print(printable(f"  {line}"))


def _refuse_older(console: Console, group: str, giver: str, copies: Sequence[_Copy]) -> bool:
    """Print a refusal if a standby has the newer certificate, and return whether it does."""
    for copy in copies:
        if newer := file_sync.outlasting([*copy.changes], copy.source, copy.target):
            taker, keys = copy.remote.place, filter(is_key_file, copy.changes)
            command = shlex.join(["holdfast", "group", "sync", group, *sorted({*newer, *keys})])
            refusal = (
                f"refused: {newer[0]} lasts longer on {taker} than on {giver}: choose with "
                f"`{command} --from {taker}` or `{command} --from {giver}`"
            )
            console.print(printable(refusal), style="bold red")
            return True
    return False


async def _carry_out(console: Console, copies: Sequence[_Copy]) -> None:
    stamp = f"{datetime.now(UTC):%Y-%m-%dT%H%M%S.%fZ}"
    for copy in copies:
        kept = await copy.remote.run(file_steps.write_entries, copy.changes, stamp)
        old = f"; the old ones are in {kept}" if kept else ""
        console.print(f"{copy.remote.place} has the files{old}")


def _remaining(group: str, node: Tried, only: Sequence[str]) -> list[str]:
    """Return a sentence for each difference of a node that the command should have ended."""
    if node.differs is None or (node.unable and not node.differs and not node.runs):
        return [f"{node.node} could not be compared: {node.unable or 'it did not answer in time'}"]
    found = [
        f"{path} differed on {node.node} before, and may have settings for that node alone: edit "
        f"it there, or replace it with `holdfast group sync {group} {path}`"
        for path in node.own_files
        if not only or is_below(path, only)
    ]
    files = [path for path in node.files if not only or is_below(path, only)]
    if files or (node.differs and not only and not found):
        found.append(with_cure(group, node.differs))
    return found
