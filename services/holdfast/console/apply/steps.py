"""Applies a configuration: asks, sends it, restarts what must restart, and waits for the result."""

import asyncio
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, NamedTuple

from cyclopts import Parameter
from rich.text import Text

from holdfast.bus.bus import Bus
from holdfast.client import groups
from holdfast.client.arguments import DryRun
from holdfast.client.connection import Target, Which, connected
from holdfast.client.groups import request_and_wait
from holdfast.client.leader import read_status, status_where
from holdfast.client.terminal import Console, report
from holdfast.config import ClusterFile
from holdfast.config.volume_check import replicated
from holdfast.console import verdict
from holdfast.console.apply.preparing import Prepared, prepare, show
from holdfast.console.config import copies, volumes
from holdfast.console.config.sending import fulfilled, send
from holdfast.console.config.validation import New
from holdfast.console.deploy import networks
from holdfast.console.deploy.machine import as_text
from holdfast.console.deploy.restarts import restart_all
from holdfast.console.deploy.running import Moving, Options, Running
from holdfast.console.frame.endings import Refusal, Unchanged, agrees, confirm, require_terminal
from holdfast.console.provision.files import write
from holdfast.errors import HoldfastError
from holdfast.structs import replace


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class Steps(Moving):
    """The options of every command that applies a configuration."""

    wait: Annotated[bool, Parameter(negative="--no-wait")] = True
    """Wait until the groups and volumes are as the plan says."""
    dry_run: DryRun = False


class Asked(NamedTuple):
    """The options of `config apply`."""

    yes: bool
    if_: str
    reason: str
    restart: list[str]
    timeout: float
    steps: Steps


async def apply_new(which: Which, new: New, asked: Asked) -> int:
    """Show the plan, ask, and carry it out. Returns the exit code, unless it ends early."""
    _check_options(new.cluster, asked.restart)
    require_terminal(unless=asked.yes or asked.steps.dry_run)
    console, where = Console(soft_wrap=True), which.find()
    async with connected(where) as bus:
        prepared = await prepare(bus, where, new, asked.timeout, asked.steps)
        show(prepared, console, asked.restart)
        await _refuse_obstacles(prepared, asked, where, console)
        same = prepared.in_use and not (asked.restart or prepared.restarts or prepared.networks)
        question = "Go on?" if prepared.in_use else "Apply it?"
        await confirm(question, yes=asked.yes or same, dry_run=asked.steps.dry_run)
        if not (asked.yes or same):
            named = {*asked.restart, *prepared.plan.promised}
            shown = [one for one in prepared.groups if prepared.restarts or one.group in named]
            await groups.require_unmoved(bus, shown)
        if not await _carry_out(bus, where, prepared, asked, console):
            return 1
        if same:
            raise Unchanged
        code = await _restart_groups(bus, new.cluster, asked, console) if asked.restart else 0
        if asked.steps.wait and not prepared.networks:  # a change of the networks has concluded
            await verdict.mention(bus, new.cluster)
        return code


def _check_options(cluster: ClusterFile, restarts: list[str]) -> None:
    """Raises HoldfastError."""
    for group in restarts:
        if group not in cluster.groups:
            known = ", ".join(cluster.groups) or "none"
            raise HoldfastError(
                "there is no such group", place=f"--restart {group}", cure=f"the file has: {known}"
            )


async def _refuse_obstacles(
    prepared: Prepared, asked: Asked, where: Target, console: Console
) -> None:
    now = prepared.now
    if asked.if_ and not (now.digest.startswith(asked.if_) or prepared.in_use):
        raise Refusal(f"{now.digest[:12]} is in use, not {asked.if_}: it was changed meanwhile")
    if prepared.stale and prepared.stale.unseen and not asked.if_:
        await _offer_present(prepared, where, console, ask=not (asked.yes or asked.steps.dry_run))
        raise Refusal
    if prepared.problems:
        raise Refusal("; ".join(f"{one.key}: {one.problem}" for one in prepared.problems))


async def _offer_present(prepared: Prepared, where: Target, console: Console, *, ask: bool) -> None:
    file, now = Path(prepared.new.name), prepared.now
    console.print(Text(f"refused: {file} is stale, and you have not seen {now.name}", "bold red"))
    kept = file.with_name(f"{file.name}.stale")
    if ask and await agrees(f"Replace it with {now.name}, and keep yours as {kept.name}?"):
        write(kept, prepared.new.text)
        write(await asyncio.to_thread(file.resolve), now.text)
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
    """Carry the plan out. Each step asks the cluster, so a second run does what is left."""
    new, timeout, steps = prepared.new, asked.timeout, asked.steps
    if prepared.networks:
        flags = {
            "move": steps.move,
            "move_if_needed": steps.move_if_needed,
            "move_anyway": steps.move_anyway,
        }
        options = Options(state=where.secrets, timeout=timeout, reason=asked.reason, **flags)
        await networks.change(as_text(new.text), prepared.now.latest, options)
        return True
    cluster = Running(bus, replace(where, cluster=new.cluster), "config apply", timeout, steps)
    if prepared.restarts:
        cluster.note_standing_faults(await cluster.status())
    if not prepared.in_use and not await send(bus, where, new, prepared.now, asked.reason, console):
        return False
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


async def _restart_groups(bus: Bus, new: ClusterFile, asked: Asked, console: Console) -> int:
    """And see that the file systems have grown that waited for it. Returns the exit code."""
    status = await status_where(bus, lambda _: True, asked.timeout)
    waiting = [n for n in replicated(new) if status and volumes.left(new, n, status, begun=False)]
    codes = [
        await _restart_group(bus, name, new.groups[name].nodes, asked) for name in asked.restart
    ]
    if any(codes) or not waiting:
        return max(codes)
    return 0 if await volumes.finish(bus, new, asked.timeout, console, begun=waiting) else 1


async def _restart_group(bus: Bus, group: str, nodes: list[str], asked: Asked) -> int:
    """Stop a group and start it on the same node, or else on the best of `nodes`. The exit code."""
    found = [one for one in (await read_status(bus)).groups if one.group == group]
    if not found or found[0].phase != "active":
        report(f"{group} does not run: its next start uses the new file")
        return 0
    owner, why = found[0].owner if found[0].owner in nodes else None, asked.reason
    for request in groups.order("stop", group, None, why), groups.order("start", group, owner, why):
        outcome = await request_and_wait(bus, request, asked.timeout, quiet=False, itself=False)
        groups.show(group, outcome)
        if not outcome.done:
            return 1
    return 0
