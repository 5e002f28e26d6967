"""A new configuration beside the one in use: what speaks against it, and what it would do."""

import asyncio
from typing import Any

import msgspec
from rich.console import Console
from rich.text import Text

from holdfast.applied.record import digest
from holdfast.bus.bus import Bus
from holdfast.config.capacity import refused
from holdfast.config.live import fixed
from holdfast.config.problem import Problem
from holdfast.console.configuring import asking
from holdfast.console.configuring.differences import Difference, differences
from holdfast.console.configuring.plan import Plan, plan
from holdfast.console.configuring.reading import New
from holdfast.console.names import claim_problems
from holdfast.console.whatif import foreseen
from holdfast.console.whereabouts import Whereabouts


class Prepared(msgspec.Struct, frozen=True, kw_only=True):
    """A new configuration, and what it would change."""

    new: New
    now: asking.Known
    problems: list[Problem]
    """Why it cannot be applied."""
    plan: Plan


async def prepare(bus: Bus, where: Whereabouts, new: New, timeout: float) -> Prepared:
    """Ask the leader, and the deciders' cores. Raises HoldfastError."""
    now = await asking.known(bus)
    old = now.cluster()
    problems = [*fixed(old, new.cluster), *refused(new.cluster)]
    problems += await asyncio.to_thread(claim_problems, new.cluster)
    answer: dict[str, Any] | None = None
    if not problems and differences(old, new.cluster):
        answer = await foreseen(bus, where.cluster, new.text, timeout)
        problems = [_running(group, owner) for group, owner in answer["removed"].items() if owner]
    return Prepared(new=new, now=now, problems=problems, plan=plan(old, new.cluster, answer))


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
    }
    return msgspec.json.encode(told).decode()


def show(prepared: Prepared, console: Console) -> None:
    """For people."""
    now, wanted = prepared.now, prepared.plan
    console.print(f"in use: {now.name} ({now.digest[:12]})")
    for one in wanted.differences:
        console.print(_difference(one))
    for problem in prepared.problems:
        console.print(Text(f"! {problem.key}: {problem.problem}; {problem.cure}", "red"))
    if not wanted.differences:
        same = prepared.new.text == now.text
        console.print("nothing differs" if same else "only comments and formatting differ")
    for effect in wanted.effects:
        console.print(Text(f"- {effect}", "bold"))
    for note in prepared.new.notes:
        console.print(Text(f"! {note}", "yellow"))
    if wanted.later:
        options = " ".join(f"--restart {name}" for name in wanted.later)
        console.print(Text(f"to change them now: {options}", "dim"))


def _difference(one: Difference) -> Text:
    return Text.assemble("  ", one.key, (f": {one.old} → {one.new}", "dim"))
