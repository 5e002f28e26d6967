"""Adds further units, as `--with` names them, to the group of a protected service."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from holdfast.config import ClusterFile, moving
from holdfast.console.protect import accounting, disk_search, port_check, preflight
from holdfast.console.protect.changing import GroupChange
from holdfast.console.protect.draft import Draft, Found, with_members
from holdfast.console.protect.processes import below
from holdfast.console.protect.surveying import survey
from holdfast.kinds.adoptable import may_stay, needs_its_data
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
    change: GroupChange,
    cluster: ClusterFile,
    found: Found,
    leave: Sequence[str],
    more: Sequence[str] | None,
) -> Joining:
    """Check the new units on the nodes. Raises HoldfastError.

    `more` has the folders of --data, and is None without --move-data.
    """
    new = [u for u in found.companions if preflight.group_with(cluster, u.service) != change.group]
    if not new:
        return Joining()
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
        decided = [*alone.idle, *(more or ()), *leave]
        problems += await staying(change, cluster, alone, decided)
    local = [
        p for p in dict.fromkeys(data) if not preflight.mounting(cluster, p) and not below(p, leave)
    ]
    problems += [
        f"{path} would stay on this node: move it with `--move-data`, or accept that with "
        f"--leave {path}"
        for path in (local if more is None else [])
    ]
    return Joining(units=units, data=local, problems=problems, warnings=warnings)


async def staying(
    change: GroupChange, cluster: ClusterFile, found: Found, decided: Sequence[str] = ()
) -> list[str]:
    """Return a sentence for each path of the units that the group would leave behind unasked."""
    group = cluster.groups[change.group]
    sections = group.resources.values()
    if not all(map(needs_its_data, sections)) or len(group.nodes) < 2:
        return []
    leave = [*decided, *(path for section in sections for path in may_stay(section))]
    nodes = list(dict.fromkeys([await change.owner(), *group.nodes]))
    whole = await disk_search.searched(change.bus, cluster, found, nodes, leave)
    return accounting.account(
        whole, moving.folders(cluster, change.group, nodes[0]), leave
    ).undecided


async def join(change: GroupChange, joining: Joining, leave: Sequence[str], timeout: float) -> None:
    """Add the units to the group, whose owner takes them over as they run. Raises HoldfastError."""
    text = (await change.in_use()).text
    await change.apply(with_members(text, change.group, joining.units, leave), "further units")
    if not await change.until(lambda group: group.runs, timeout):
        raise change.failed("it does not run with the further units")
