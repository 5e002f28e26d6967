"""A new configuration beside the one in use: what speaks against it, and what it would do."""

import asyncio
from collections.abc import Sequence
from typing import Any

import msgspec
from rich.console import Console
from rich.text import Text

from holdfast.applied.signed import digest
from holdfast.bus.bus import Bus
from holdfast.config.capacity import refused
from holdfast.config.live import fixed
from holdfast.config.problem import Problem
from holdfast.console.ask import status_where
from holdfast.console.configuring import asking, copies, volumes
from holdfast.console.configuring.differences import Difference, differences
from holdfast.console.configuring.plan import Plan, plan
from holdfast.console.configuring.reading import New
from holdfast.console.deploying import networks, restarts
from holdfast.console.deploying.running import AGAIN
from holdfast.console.names import claim_problems
from holdfast.console.whatif import foreseen
from holdfast.console.whereabouts import Whereabouts
from holdfast.errors import HoldfastError
from holdfast.structs import replace


class Prepared(msgspec.Struct, frozen=True, kw_only=True):
    """A new configuration, and what it would change."""

    new: New
    now: asking.Known
    problems: list[Problem]
    """Why it cannot be applied."""
    plan: Plan
    stale: copies.Stale | None = None
    networks: bool = False
    """The change is one of the networks, and is made over ssh."""
    restarts: bool = False
    """Services must be restarted."""

    @property
    def in_use(self) -> bool:
        """Whether the new configuration is the applied one already."""
        return self.new.text == self.now.text and self.now.number > 0


async def prepare(
    bus: Bus, where: Whereabouts, new: New, timeout: float, *, move: bool = False
) -> Prepared:
    """Ask the leader, the places and the deciders' cores. Raises HoldfastError."""
    now = await asking.known(bus)
    old = now.cluster()
    changed = differences(old, new.cluster)
    stale = None
    if changed and new.in_file:
        stale = await copies.stale(bus, where.secrets, now, new.cluster)
    if networks.due(where.secrets, old, new.cluster):
        return replace(_of_networks(new, now, changed, move=move), stale=stale)
    problems = [*fixed(old, new.cluster), *refused(new.cluster)]
    problems += await asyncio.to_thread(claim_problems, new.cluster)
    status = await status_where(bus, lambda _: True, timeout)
    if status is None:
        raise HoldfastError("no decider answers", place=old.cluster.name, cure=AGAIN)
    problems += volumes.problems(old, new.cluster, status.volumes)
    steps = restarts.Planned()
    if not problems:
        steps = await restarts.planned(bus, status, old, new.cluster, move=move)
        problems = steps.problems
    answer: dict[str, Any] | None = None
    if not problems and changed:
        answer = await foreseen(bus, where.cluster, new.text, timeout)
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
    )


def _of_networks(new: New, now: asking.Known, changed: list[Difference], *, move: bool) -> Prepared:
    problems = [
        Problem(
            key=one.key,
            problem="cannot be changed together with the networks",
            cure="apply the networks and the addresses in them by themselves",
        )
        for one in changed
        if not one.key.startswith("networks.") and one.key.split(".")[2:3] != ["addresses"]
    ]
    groups = "moves each host's groups away first" if move else "groups keep running"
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


def as_json(prepared: Prepared) -> str:
    """For programs."""
    told = {
        "in_use": {"number": prepared.now.number, "digest": prepared.now.digest},
        "digest": digest(prepared.new.text),
        "problems": prepared.problems,
        "differences": prepared.plan.differences,
        "effects": prepared.plan.effects,
        "later": prepared.plan.later,
        "stale": prepared.stale,
    }
    return msgspec.json.encode(told).decode()


def show(prepared: Prepared, console: Console, restart: Sequence[str] = ()) -> None:
    """For people. `restart`: the groups that the operator wants restarted."""
    now, wanted = prepared.now, prepared.plan
    console.print(f"in use: {now.name} ({now.digest[:12]})")
    for one in wanted.differences:
        console.print(_difference(one))
    for problem in prepared.problems:
        console.print(Text(f"! {problem.key}: {problem.problem}; {problem.cure}", "red"))
    if not wanted.differences:
        same = prepared.new.text == now.text
        console.print("nothing differs" if same else "only comments and formatting differ")
    for effect in [*wanted.effects, *(f"stops {name}, and starts it again" for name in restart)]:
        console.print(Text(f"- {effect}", "bold"))
    for note in prepared.new.notes:
        console.print(Text(f"! {note}", "yellow"))
    if stale := prepared.stale:
        said = (
            f"! this file looks stale: it is based on configuration {stale.base}, and undoes later "
            f"changes of {', '.join(stale.keys)}. `holdfast config show` prints the present one"
        )
        console.print(Text(said, "yellow"))
    if options := " ".join(f"--restart {name}" for name in wanted.later if name not in restart):
        console.print(Text(f"to change them now: {options}", "dim"))


def _difference(one: Difference) -> Text:
    return Text.assemble("  ", one.key, (f": {one.old} → {one.new}", "dim"))
