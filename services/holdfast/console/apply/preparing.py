"""The problems and effects of a new configuration, and their display."""

import asyncio
from collections.abc import Sequence
from typing import Any

import msgspec
from rich.text import Text

from holdfast.bus.bus import Bus
from holdfast.client import configurations
from holdfast.client.connection import Target
from holdfast.client.decider_programs import predict
from holdfast.client.leader import read_status
from holdfast.client.terminal import Console
from holdfast.config.capacity import refused
from holdfast.config.live import fixed
from holdfast.config.problem import Problem
from holdfast.console.config import copies, local_data, volumes
from holdfast.console.config.additions import Addition, additions
from holdfast.console.config.plan import Difference, Plan, differences, plan
from holdfast.console.config.validation import New, claim_problems
from holdfast.console.config.verified import Verifier
from holdfast.console.deploy import networks, restarts
from holdfast.console.deploy.preflight import blocked_moves
from holdfast.console.deploy.running import Moving
from holdfast.structs import replace
from holdfast.wire import GroupStatus


class Prepared(msgspec.Struct, frozen=True, kw_only=True):
    """A new configuration, and what it would change."""

    new: New
    now: configurations.Revision
    problems: list[Problem]
    """Why it cannot be applied."""
    plan: Plan
    stale: copies.Stale | None = None
    networks: bool = False
    """The change is one of the networks, and is made over ssh."""
    restarts: bool = False
    """Services must be restarted."""
    warnings: list[str] = []
    groups: list[GroupStatus] = []
    """Where the groups were when the plan was made."""

    @property
    def in_use(self) -> bool:
        """Whether the new configuration is the applied one already."""
        return self.new.text == self.now.text and self.now.number > 0 and not self.now.doubt

    @property
    def additions(self) -> list[Addition]:
        """What takes effect. Nothing is taken as known from a text that is not verified."""
        return additions(None if self.now.doubt else self.now.text, self.new.text)


async def prepare(bus: Bus, where: Target, new: New, timeout: float, moving: Moving) -> Prepared:
    """Ask the leader, the places and the deciders' cores. Raises HoldfastError."""
    now = await Verifier(bus, where).examine()
    old = now.cluster()
    changed = differences(old, new.cluster)
    stale = None
    if changed and new.in_file and not now.doubt:
        stale = await copies.stale(bus, where.secrets, now, new.cluster)
    if networks.due(where.secrets, old, new.cluster):
        return replace(_of_networks(new, now, changed, moving), stale=stale)
    problems = [*fixed(old, new.cluster), *refused(new.cluster, old)]
    problems += await asyncio.to_thread(claim_problems, new.cluster)
    status = await read_status(bus, timeout)
    problems += volumes.problems(old, new.cluster, status.volumes)
    kept = [one for one in status.groups if one.group in new.cluster.groups]
    evicted = [one for one in kept if one.owner not in new.cluster.groups[one.group].nodes]
    problems += [] if moving.move_anyway else blocked_moves(evicted)
    steps = restarts.Planned()
    if not problems:
        steps = await restarts.planned(
            bus, status, old, new.cluster, may_move=moving.may_move, anyway=moving.move_anyway
        )
        problems = steps.problems
    answer: dict[str, Any] | None = None
    if not problems and changed:
        answer = await predict(bus, where.cluster, new.text, timeout)
        problems = [_running(group, owner) for group, owner in answer["removed"].items() if owner]
    sentences = [*steps.sentences, *volumes.steps(old, new.cluster)]
    wanted = plan(old, new.cluster, answer, sentences, moves=steps.moves, stopped=now.stopped)
    return Prepared(
        new=new,
        now=now,
        problems=problems,
        plan=wanted,
        stale=stale,
        restarts=bool(steps.sentences),
        groups=status.groups,
        warnings=[] if problems else await local_data.warnings(bus, old, new.cluster),
    )


def _of_networks(
    new: New, now: configurations.Revision, changed: list[Difference], moving: Moving
) -> Prepared:
    problems = [
        Problem(
            key=one.key,
            problem="cannot be changed together with the networks",
            cure="apply the networks and the addresses in them by themselves",
        )
        for one in changed
        if not one.key.startswith("networks.") and one.key.split(".")[2:3] != ["addresses"]
    ]
    groups = "moves groups away first where needed" if moving.may_move else "groups keep running"
    groups = "moves each host's groups away first" if moving.move else groups
    steps = [
        "renews the certificates of all places, for their new addresses",
        f"restarts the bus and all services of {', '.join(new.cluster.places())} over ssh, one "
        f"place at a time; {groups}",
    ]
    wanted = plan(now.cluster(), new.cluster, None, steps)
    return Prepared(new=new, now=now, problems=problems, plan=wanted, networks=True)


def _running(group: str, owner: str) -> Problem:
    return Problem(
        key=f"groups.{group}",
        problem=f"{owner} may still run it, and it would be left unmanaged",
        cure=f"`holdfast stop {group}` first",
    )


def show(prepared: Prepared, console: Console, restart: Sequence[str] = ()) -> None:
    """For people. `restart`: the groups that the operator wants restarted."""
    now, wanted = prepared.now, prepared.plan
    console.print(f"in use: {now.name} ({now.digest[:12]})")
    if now.doubt:
        warning = f"! {now.name} {now.doubt}: do not rely on the differences, read the whole file"
        console.print(Text(warning, "yellow"))
    for one in wanted.differences:
        console.print(_difference(one))
    _show_additions(prepared, console)
    for problem in prepared.problems:
        console.print(Text(f"! {problem.key}: {problem.problem}; {problem.cure}", "red"))
    if not wanted.differences:
        same = prepared.new.text == now.text
        console.print("nothing differs" if same else "only comments and formatting differ")
    for effect in [*wanted.effects, *(f"stops {name}, and starts it again" for name in restart)]:
        console.print(Text(f"- {effect}", "bold"))
    for note in [*prepared.new.notes, *prepared.warnings]:
        console.print(Text(f"! {note}", "yellow"))
    if stale := prepared.stale:
        warning = (
            f"! this file looks stale: it is based on configuration {stale.base}, and undoes later "
            f"changes of {', '.join(stale.keys)}. `holdfast config show` prints the present one"
        )
        console.print(Text(warning, "yellow"))
    if options := " ".join(f"--restart {name}" for name in wanted.later if name not in restart):
        console.print(Text(f"to change them now: {options}", "dim"))


def _show_additions(prepared: Prepared, console: Console) -> None:
    told = {(one.key, one.new) for one in prepared.plan.differences}
    if untold := [one for one in prepared.additions if (one.key, one.value) not in told]:
        console.print("in full:")
        for one in untold:
            console.print(Text(f"  {one.key} = {one.value}"))


def _difference(one: Difference) -> Text:
    return Text.assemble("  ", one.key, (f": {one.old} → {one.new}", "dim"))
