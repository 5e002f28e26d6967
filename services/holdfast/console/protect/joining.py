"""Adds further units, as `--with` names them, to the group of a protected service."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from holdfast.config import ClusterFile
from holdfast.console.protect import accounting, firewalls, port_check, preflight
from holdfast.console.protect.changing import GroupChange
from holdfast.console.protect.draft import Draft, Found, with_members
from holdfast.console.protect.processes import below
from holdfast.console.protect.surveying import survey
from holdfast.kinds.section import Check


@dataclass(frozen=True, kw_only=True)
class Joining:
    """The units that are new to the group, each with its checks."""

    units: list[tuple[Found, list[Check]]] = field(default_factory=list)
    data: list[str] = field(default_factory=list)
    """The folders that these units write, and that do not follow the group yet."""
    problems: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)


async def propose(
    change: GroupChange, cluster: ClusterFile, found: Found, leave: Sequence[str], *, moves: bool
) -> Joining:
    """Check the new units on the nodes. `moves`: their data may move. Raises HoldfastError."""
    new = [u for u in found.companions if preflight.group_with(cluster, u.service) != change.group]
    if not new:
        return Joining()
    if not await firewalls.all_current(change.bus, cluster):
        new = [unit.without_stop_holds() for unit in new]
    units, data, problems, warnings = [], list[str](), list[str](), list[str]()
    nodes = cluster.groups[change.group].nodes
    for unit in new:
        if other := preflight.group_with(cluster, unit.service):
            problems.append(f"{unit.title} is in the group {other}: a unit has one group")
            continue
        answers = await survey(change.bus, unit, None, nodes)
        home = await change.owner()
        if answers[home].running != unit.running:
            problems.append(f"the group runs on {home}: run this command there")
            continue
        alone = replace(await accounting.completed(unit, leave), companions=[])
        draft = Draft(
            group=change.group, nodes=[*dict.fromkeys([home, *nodes])], found=alone, address=None
        )
        problems += preflight.of_nodes(draft, answers, resumed=False)
        checks, advice = await port_check.choose(unit, None)
        units.append((unit, checks))
        warnings += advice
        data += [*alone.written, *alone.idle]
    local = [
        p for p in dict.fromkeys(data) if not preflight.mounting(cluster, p) and not below(p, leave)
    ]
    problems += [
        f"{path} would stay on this node: move it with `--move-data`, or accept that with "
        f"--leave {path}"
        for path in ([] if moves else local)
    ]
    return Joining(units=units, data=local, problems=problems, warnings=warnings)


async def join(change: GroupChange, joining: Joining, leave: Sequence[str], timeout: float) -> None:
    """Add the units to the group, whose owner takes them over as they run. Raises HoldfastError."""
    text = (await change.in_use()).text
    await change.apply(with_members(text, change.group, joining.units, leave), "further units")
    if not await change.until(lambda group: group.runs, timeout):
        raise change.failed("it does not run with the further units")
