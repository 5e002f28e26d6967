"""`holdfast config apply`, `edit`, `rollback`: bring a cluster file to every place."""

import asyncio
import os
import shlex
import shutil
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, NamedTuple

from cyclopts import Parameter
from rich.text import Text

from holdfast.bus.bus import Bus
from holdfast.client import configurations
from holdfast.client.arguments import Reason, Timeout
from holdfast.client.connection import DEFAULT_CLUSTER, Target, Which
from holdfast.client.leader import status_where
from holdfast.client.terminal import Console, confirmed
from holdfast.config import ClusterFile
from holdfast.config.volume_check import replicated
from holdfast.console.commands.config_history import fetch_revision
from holdfast.console.commands.config_plan import Prepared, prepare, show
from holdfast.console.commands.group import start, stop
from holdfast.console.config import copies, volumes
from holdfast.console.config.sending import fulfilled, send
from holdfast.console.config.validation import New, read_new
from holdfast.console.config.verified import Verifier, trusted
from holdfast.console.deploy import networks
from holdfast.console.deploy.machine import as_text
from holdfast.console.deploy.restarts import restart_all
from holdfast.console.deploy.rollout import Options
from holdfast.console.deploy.running import Moving, Running
from holdfast.console.provision.files import write
from holdfast.errors import HoldfastError
from holdfast.structs import replace

ANSWER_WITHIN = 5.0
Yes = Annotated[bool, Parameter(name=["--yes", "-y"])]


async def _restart_group(group: str, nodes: list[str], *, timeout: float, which: Which) -> int:
    """Stop a group and start it on the same node, so that it runs as the cluster file has it now.

    On the best of `nodes`, if that node is none of them.

    Exit code 0: it runs again; 1: it did not run, or does not now.
    """
    bus = await which.connect()
    try:
        status = await status_where(bus, lambda _: True, ANSWER_WITHIN)
    finally:
        await bus.close()
    found = [one for one in status.groups if one.group == group] if status else []
    if not found or found[0].phase != "active":
        Console(highlight=False).print(f"{group} does not run: its next start uses the new file")
        return 0
    owner = found[0].owner if found[0].owner in nodes else None
    stopped = await stop(group, timeout=timeout, which=which)
    return stopped or await start(group, on=owner, timeout=timeout, which=which)


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class Steps(Moving):
    """The options of every command that applies a configuration."""

    wait: Annotated[bool, Parameter(negative="--no-wait")] = True
    """Wait until the groups and volumes are as the plan says."""


USUAL = Steps()


async def apply(
    file: Path | None = None,
    /,
    *,
    yes: Yes = False,
    if_: Annotated[str, Parameter(name="--if")] = "",
    reason: Reason = "",
    restart: list[str] = [],  # noqa: B006 (cyclopts takes a list; nobody changes it)
    timeout: Timeout = 120.0,
    steps: Steps = USUAL,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Make a cluster file the cluster's configuration, and carry out the steps that this needs.

    It shows the plan and asks you to confirm. A changed group changes at its next start. A place
    that is down gets the file when it returns. If the command is interrupted, run it again.
    Exit code 0: all that the plan says has happened; 1: refused, or not all has happened.

    Parameters
    ----------
    file
        The new cluster file. Without it, finish an interrupted apply.
    yes
        Do not ask.
    if_
        Only if this is the configuration in use, by the first characters of its digest, which
        `config plan` and `config history` show. A file that looks stale is then applied, too.
    reason
        Why, for the record and for `config history`.
    restart
        A group to stop and start on its node, so that it changes now. May be given several times.
    timeout
        How long to wait for the plan, and for each step: seconds, or a duration such as 2m.
    """
    if file is None:
        now = await fetch_revision(which, 0)
        new, if_ = _as_new(now), if_ or now.digest
    else:
        new = read_new(file)
    return await apply_new(which, new, Asked(yes, if_, reason, restart, timeout, steps))


async def rollback(
    number: int | None = None,
    /,
    *,
    yes: Yes = False,
    reason: Reason = "",
    timeout: Timeout = 120.0,
    steps: Steps = USUAL,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Apply an earlier configuration again, as a new one.

    Exit codes as for `config apply`.

    Parameters
    ----------
    number
        The one to go back to: default the last one with another text. `config history` lists them.
    yes
        Do not ask.
    reason
        Why, for the record and for `config history`.
    timeout
        How long to wait for the plan, and for each step: seconds, or a duration such as 2m.
    """
    where = which.find()
    bus = await where.connect()
    try:
        verifier = Verifier(bus, where)
        now = await verifier.examine()
        if number is None and now.doubt:
            cure = "name the one to go back to; `holdfast config history` lists them"
            raise HoldfastError(now.doubt, place=now.name, cure=cure)
        wanted = number or now.previous
        if wanted is None:
            raise HoldfastError(
                "there is no earlier one with another text",
                place=now.name,
                cure="apply the file that you want: `holdfast config apply FILE`",
            )
        found = trusted(await verifier.examine(wanted))
    finally:
        await bus.close()
    why = reason or f"back to configuration {found.number}"
    return await apply_new(which, _as_new(found), Asked(yes, now.digest, why, [], timeout, steps))


def _as_new(found: configurations.Revision) -> New:
    """A configuration of the cluster, to be applied."""
    return New(name=found.name, text=found.text, cluster=found.cluster())


class Asked(NamedTuple):
    """The options of `config apply`."""

    yes: bool
    if_: str
    reason: str
    restart: list[str]
    timeout: float
    steps: Steps


async def apply_new(which: Which, new: New, asked: Asked) -> int:
    """Show the plan, ask, and carry it out. Returns the exit code; raises HoldfastError."""
    console = Console(highlight=False, soft_wrap=True)
    _check_options(new.cluster, asked.restart, yes=asked.yes)
    where = which.find()
    bus = await where.connect()
    try:
        prepared = await prepare(bus, where, new, asked.timeout, asked.steps)
        show(prepared, console, asked.restart)
        if not await asyncio.to_thread(_permitted, prepared, asked, where, console):
            return 1
        if not await _carry_out(bus, where, prepared, asked, console):
            return 1
        return (
            await _restart_groups(bus, which, new.cluster, asked, console) if asked.restart else 0
        )
    finally:
        await bus.close()


async def _restart_groups(
    bus: Bus, which: Which, new: ClusterFile, asked: Asked, console: Console
) -> int:
    """And see that the file systems have grown that waited for it. Returns the exit code."""
    status = await status_where(bus, lambda _: True, asked.timeout)
    waiting = [n for n in replicated(new) if status and volumes.left(new, n, status, begun=False)]
    codes = [
        await _restart_group(name, new.groups[name].nodes, timeout=asked.timeout, which=which)
        for name in asked.restart
    ]
    if any(codes) or not waiting:
        return max(codes)
    return 0 if await volumes.finish(bus, new, asked.timeout, console, begun=waiting) else 1


def _permitted(prepared: Prepared, asked: Asked, where: Target, console: Console) -> bool:
    """Whether nothing speaks against the plan, and the operator agrees."""
    now = prepared.now
    if asked.if_ and not now.digest.startswith(asked.if_):
        message = f"{now.digest[:12]} is in use, not {asked.if_}: it was changed meanwhile"
        console.print(Text(f"refused: {message}", "bold red"))
        return False
    if prepared.stale and prepared.stale.unseen and not asked.if_:
        _offer_present(prepared, where, console, ask=not asked.yes)
        return False
    if prepared.problems:
        return False
    if prepared.in_use and not (asked.restart or prepared.restarts or prepared.networks):
        return True
    return asked.yes or confirmed(console, "Go on?" if prepared.in_use else "Apply it?")


def _offer_present(prepared: Prepared, where: Target, console: Console, *, ask: bool) -> None:
    file, now = Path(prepared.new.name), prepared.now
    console.print(Text(f"refused: {file} is stale, and you have not seen {now.name}", "bold red"))
    kept = file.with_name(f"{file.name}.stale")
    if ask and confirmed(console, f"Replace it with {now.name}, and keep yours as {kept.name}?"):
        write(kept, prepared.new.text)
        write(file.resolve(), now.text)
        copies.note(where.secrets, now.text)
        console.print(Text(f"{file} is current: make your change there, and apply it"))
        return
    message = (
        "make your change in the present one: `holdfast config edit`, or `holdfast config show`; "
        f"to undo those changes on purpose, add `--if {now.digest[:12]}`"
    )
    console.print(Text(message))


async def _carry_out(
    bus: Bus, where: Target, prepared: Prepared, asked: Asked, console: Console
) -> bool:
    """Each step goes by what the cluster reports, so a second run does what is left."""
    new, timeout, steps = prepared.new, asked.timeout, asked.steps
    if prepared.networks:
        flags = {"move": steps.move, "move_if_needed": steps.move_if_needed}
        options = Options(state=where.secrets, timeout=timeout, **flags)
        await networks.change(as_text(new.text), prepared.now.latest, options)
        return True
    if not prepared.in_use and not await send(bus, where, new, prepared.now, asked.reason, console):
        return False
    cluster = Running(bus, replace(where, cluster=new.cluster), "config apply", timeout, steps)
    status = await cluster.status()
    if prepared.restarts:
        await restart_all(cluster, new.cluster, status.configuration)
    if not asked.steps.wait:
        return True
    promised = prepared.plan.promised
    if prepared.in_use:  # groups that have never run are still to start
        unstarted = {one.group for one in status.groups if not one.epoch}
        promised = {
            n: True for n, one in new.cluster.groups.items() if one.enabled and n in unstarted
        }
    if not await fulfilled(bus, promised, timeout, console):
        return False
    return await volumes.finish(bus, new.cluster, timeout, console, asked.restart)


def _check_options(cluster: ClusterFile, restarts: list[str], *, yes: bool) -> None:
    """Raises HoldfastError."""
    for group in restarts:
        if group not in cluster.groups:
            known = ", ".join(cluster.groups) or "none"
            raise HoldfastError(
                "there is no such group", place=f"--restart {group}", cure=f"the file has: {known}"
            )
    need_terminal(yes=yes)


def need_terminal(*, yes: bool) -> None:
    """Raises HoldfastError if the operator can neither be asked nor has said yes."""
    if not yes and not sys.stdin.isatty():
        raise HoldfastError(
            "there is no terminal to confirm on",
            place="standard input",
            cure="review `holdfast config plan`, then add --yes",
        )


async def edit(
    *,
    yes: Yes = False,
    reason: Reason = "",
    timeout: Timeout = 120.0,
    steps: Steps = USUAL,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Change the configuration in use with $VISUAL or $EDITOR, then apply it, as `apply` does.

    Your changes are kept in a file if they are not applied.
    Exit codes as for `config apply`.

    Parameters
    ----------
    yes
        Do not ask.
    reason
        Why, for the record and for `config history`.
    timeout
        How long to wait for the plan, and for each step: seconds, or a duration such as 2m.
    """
    need_terminal(yes=yes)
    now = await fetch_revision(which, 0)
    folder = Path(tempfile.mkdtemp(prefix="holdfast-"))  # nobody else may read what is in it
    file = folder / "cluster.toml"
    applied = False
    try:
        await asyncio.to_thread(file.write_bytes, now.text)
        await _edited(file)
        if await asyncio.to_thread(file.read_bytes) == now.text:
            Console(highlight=False).print("nothing was changed")
            applied = True
            return 0
        new = replace(read_new(file), in_file=False)
        code = await apply_new(which, new, Asked(yes, now.digest, reason, [], timeout, steps))
        applied = code == 0
        return code
    finally:
        if applied:
            await asyncio.to_thread(shutil.rmtree, folder, ignore_errors=True)
        else:
            Console(highlight=False, soft_wrap=True).print(f"your changes are saved in {file}")


async def _edited(file: Path) -> None:
    """Raises HoldfastError when the editor does not end well."""
    editor = shlex.split(os.environ.get("VISUAL") or os.environ.get("EDITOR") or "vi")
    try:
        process = await asyncio.create_subprocess_exec(*editor, str(file))
        code = await process.wait()
    except OSError as error:
        problem = f"cannot be started: {error.strerror}"
        raise HoldfastError(problem, place=editor[0], cure="name one in $EDITOR") from error
    if code:
        raise HoldfastError(f"ended with {code}", place=editor[0], cure="nothing was applied")
