"""`holdfast unprotect`: shows how a group's service is returned to this host, and returns it."""

import os
from dataclasses import replace
from pathlib import Path

from holdfast.bus.bus import Bus
from holdfast.client import configurations
from holdfast.client.arguments import Reason, Timeout, Yes
from holdfast.client.connection import DEFAULT_CLUSTER, Which, connected
from holdfast.client.groups import require_unmoved
from holdfast.client.leader import read_status
from holdfast.client.terminal import Console, plain
from holdfast.codes import Code
from holdfast.console import verdict
from holdfast.console.config import verified
from holdfast.console.frame.endings import Unchanged, confirm, require_terminal
from holdfast.console.frame.results import framed
from holdfast.console.protect import preflight
from holdfast.console.protect.changing import AGAIN, GroupChange
from holdfast.console.protect.guest.disks import Side
from holdfast.console.protect.guest.switching import Switch
from holdfast.console.protect.mover import LONGEST_MOVE
from holdfast.console.unprotect import following, guest
from holdfast.console.unprotect import plan as plans
from holdfast.console.unprotect.plan import Local, Plan
from holdfast.errors import HoldfastError
from holdfast.kinds.folders.task import printable
from holdfast.local import aside
from holdfast.local.boot import boot_id
lazy from holdfast.console.unprotect import host, steps


@framed
async def unprotect(
    group: str,
    /,
    *,
    max_downtime: Timeout = 600.0,
    image_folder: Path = guest.IMAGES,
    newer: Side | None = None,
    dry_run: bool = False,
    yes: Yes = False,
    reason: Reason = "",
    timeout: Timeout = 60.0,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Return a group's service to this host with its current data, and remove the group.

    The command shows a plan and asks you to confirm. Data on a volume is copied back while the
    service runs, and the service is then stopped once. A guest is not stopped. No data is deleted.
    If the command is interrupted, run it again.

    The command exits with 0 if the service is no longer protected. It exits with 1 if it refuses,
    you decline or a node could not release the service, and 2 after an error.

    Parameters
    ----------
    group
        A group that `holdfast protect` has made.
    max_downtime
        If the final copy takes longer than this, start the service on the volume again.
    image_folder
        The folder for the images of a guest whose disks are on volumes.
    newer
        The side that has a guest's latest writes. Give this only if the command asks for it after a
        loss of power.
    dry_run
        Show the plan, and change nothing.
    reason
        Why you do this. It is kept in the event log, and `config history` shows it.
    timeout
        How long to wait for each step, such as 90s or 2m.
    """
    _check(max_downtime, asks=not (yes or dry_run))
    console = plain()
    try:
        from holdfast.console.unprotect.steps import Steps
    except ImportError as error:
        cure = "pip install 'holdfast[host]'"
        raise HoldfastError("it is not installed", place=str(error.name), cure=cure) from error
    where = which.find()
    async with connected(where) as bus:
        now = await verified.fetch(bus, where)
        change = GroupChange(
            bus, where, console, group=group, now=now, command="unprotect", reason=reason
        )
        if following.only_follows(now.cluster(), group):
            await following.remove(change, yes=yes, dry_run=dry_run, timeout=timeout)
            return 0
        plan, switch = await _plan(bus, now, group, timeout), None
        if plan.parts.guest and not (plan.removed or list(plans.problems(plan))):
            switch = Switch(plan.parts.guest.domain, newer)
            folder, whole = Path.cwd() / image_folder, preflight.whole(plan.cluster.groups[group])
            images = await guest.inspect(switch, plan.parts.disks, folder, whole=whole)
            plan = replace(plan, local=Local(images=images))
        problems = list(plans.problems(plan))
        _show(console, plan, problems)
        await confirm("Stop protecting it?", yes=yes, dry_run=dry_run, refused=bool(problems))
        if not yes:
            await require_unmoved(bus, [one for one in plan.status.groups if one.group == group])
        left = await Steps(change, plan, timeout=timeout, limit=max_downtime, switch=switch).run()
        _conclude(console, plan, left)
        await verdict.mention(bus, where.cluster)
    return 1 if any(left.values()) else 0


def _check(max_downtime: float, *, asks: bool) -> None:
    if not 0 < max_downtime <= LONGEST_MOVE:
        cure = f"give at most {LONGEST_MOVE / 60:.0f}m"
        raise HoldfastError("nothing, or too long", place="--max-downtime", cure=cure)
    require_terminal(unless=not asks)


async def _plan(bus: Bus, now: configurations.Revision, group: str, timeout: float) -> Plan:
    cluster = now.cluster()
    notes = (Code.UNPROTECTED.phrase.search(change.reason) for change in now.history)
    returned = any(note["group"] == group for note in notes if note)
    if returned and group not in (*cluster.groups, *(cluster.unprotected or ())):
        raise Unchanged(f"{group} is no longer protected")
    parts = plans.parts_of(cluster, group)
    status = await read_status(bus, timeout)
    node = next((one.node for one in status.nodes if one.boot == boot_id()), "")
    local, outdated = Local(), []
    if group in cluster.groups and not parts.foreign:
        if not node or os.geteuid():
            cure = "run this as root on the node that is to keep the service"
            if not node:
                cure += "; if it has just booted, try again in a few seconds"
            problem = "you are not root" if node else "this machine is no running node"
            raise HoldfastError(problem, place=f"group {group}", cure=cure)
        if node in cluster.groups[group].nodes:
            local = await host.inspect(parts)
        alive = [one.node for one in status.nodes if one.state == "alive"]
        answers = await steps.unreleased(bus, next(iter(parts.services.values())), alive)
        outdated = [name for name, one in answers.items() if one is None]
    return Plan(
        text=now.text,
        cluster=cluster,
        status=status,
        group=group,
        node=node,
        parts=parts,
        local=local,
        outdated=outdated,
    )


def _show(console: Console, plan: Plan, problems: list[str]) -> None:
    if plan.removed:
        console.print(f"{plan.group} is removed already; this finishes that", style="bold")
    elif not plan.parts.foreign:
        console.print(f"the service of {plan.group} returns to {plan.node}", style="bold")
    if plan.removed or not plan.parts.foreign:
        for sentence in plans.sentences(plan):
            console.print(f"  {printable(sentence)}")
        for warning in plans.warnings(plan):
            console.print(f"! {warning}", style="yellow")
    for problem in problems:
        console.print(f"refused: {problem}", style="bold red")


def _conclude(console: Console, plan: Plan, left: dict[str, str]) -> None:
    runs = "" if plan.removed else f", and runs on {plan.node}"
    console.print(f"{plan.group} is no longer protected{runs}", style="green")
    for path in plan.parts.folders.paths if plan.parts.folders else []:
        for old in aside.find_all(path):
            console.print(f"older data stays until you delete it: {printable(old)}")
    for sentence in plans.kept(plan):
        console.print(sentence)
    for warning in plans.warnings(plan):
        console.print(f"! {warning}", style="yellow")
    for node, why in left.items():
        if why:
            console.print(f"{node} has not released it: {why}; then {AGAIN}", style="bold red")
        else:
            console.print(f"{node} is down, and releases it when it returns")
