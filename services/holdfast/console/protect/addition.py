"""Adds folders to the volume of a protected service, or paths to its `local_data`.

The group keeps all its nodes, and the command is safe to end at any point:
see `kinds/folders/adding.py`.
"""

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import msgspec

from holdfast import structs
from holdfast.config import ClusterFile
from holdfast.console.protect import accounting, data_plan, folders, preflight, timers
from holdfast.console.protect.changing import GroupChange
from holdfast.console.protect.draft import Found, with_keys
from holdfast.console.protect.mover import Mover
from holdfast.console.protect.processes import below, outermost
from holdfast.console.protect.surveying import ask
from holdfast.kinds.adoptable import may_stay, needs_its_data
from holdfast.kinds.folders import task as notes
from holdfast.kinds.folders.section import FoldersResource
from holdfast.kinds.folders.task import Measured, Started, Task
from holdfast.parsing.sizes import spelled
from holdfast.wire.surveys import Proposal


@dataclass(frozen=True, kw_only=True)
class Addition:
    """`used`: the bytes of each new folder. `section`: the group's folders with them."""

    used: dict[str, int] = field(default_factory=dict)
    section: FoldersResource | None = None
    downtime: float = 0.0
    problems: list[str] = field(default_factory=list)


async def propose(
    change: GroupChange,
    cluster: ClusterFile,
    found: Found,
    paths: Sequence[str],
    leave: Sequence[str],
) -> Addition:
    """Changes nothing. Raises HoldfastError."""
    anew = f"run `holdfast unprotect {change.group}` first"
    if (data := data_plan.begun_data(cluster, change.group)) is None:
        return Addition(problems=[f"its group has no volume for folders: {anew}"])
    old, nodes = data.folders, cluster.groups[change.group].nodes
    if (started := notes.read(old.task(), Started)) is None:
        raise change.failed("its folders are not mounted on this host")
    wanted = outermost(map(os.path.realpath, [*paths, *notes.unmounted(old.task())]))
    if not (new := [path for path in wanted if not below(path, started.mounted)]):
        return Addition()
    if above := [path for path in new if any(below(one, [path]) for one in started.mounted)]:
        return Addition(problems=[f"{above[0]} holds a folder that has moved: {anew}"])
    pids = await accounting.pids_of(cluster.groups[change.group], found)
    pids += [pid for unit in found.companions for pid in unit.pids]
    verb = "measure" if found.contained else "measure-linked"
    said = await folders.run(Task(store="", paths=new), verb, *map(str, pids))
    measured = msgspec.json.decode(said, type=Measured)
    owners = accounting.owners(found, measured.users, measured.groups)
    section = structs.replace(
        old,
        paths=list(dict.fromkeys([*old.paths, *measured.used])),
        users=_on_volume(owners.users, started.translation.users) | old.users,
        groups=_on_volume(owners.groups, started.translation.groups) | old.groups,
    )
    problems = [*measured.unmovable, *measured.problems]
    room, needed = os.statvfs(old.store), data_plan.needed(measured)
    if room.f_bavail * room.f_frsize < needed and set(new) - set(old.paths):
        problems.append(
            f"the volume {data.filesystem.volume} has no room for {spelled(needed)} more: raise "
            "its `size` with `holdfast config edit`"
        )
    proposal = Proposal(service=found.service, needs=[data.filesystem, section])
    for node, answer in (await ask(change.bus, proposal, nodes)).items():
        if answer.details is None:
            problems.append(f"{node}: {answer.unable}")
        else:
            problems += [f"{node}: {why}" for why in answer.details.lacks]
    group = cluster.groups[change.group]
    _, config = preflight.resource_of(group, found.service)
    members = list(group.resources.values())
    left = [*leave, *(path for one in members for path in may_stay(one))]
    owner_first = list(dict.fromkeys([await change.owner(), *nodes]))
    problems += await timers.refusals(
        change.bus,
        found,
        owner_first,
        list(measured.used),
        left if needs_its_data(config) else None,
        members,
    )
    downtime = data_plan.downtime(measured, found.restart_takes)
    return Addition(used=measured.used, section=section, downtime=downtime, problems=problems)


async def move(
    change: GroupChange, found: Found, addition: Addition, timeout: float, limit: float
) -> None:
    """`limit`: the seconds for which the service may be stopped. Raises HoldfastError."""
    section, group = addition.section, await change.until(lambda one: one.runs, timeout)
    if section is None or group is None or group.owner is None:
        raise change.failed("it does not run")
    task = structs.replace(section.task(), paths=list(addition.used))
    mover = Mover(change, task, found.service, group.owner, timeout)
    await mover.copy("copy-more")
    keys = {"paths": section.paths, "users": section.users, "groups": section.groups}
    text = (await change.in_use()).text
    await change.apply(with_keys(text, change.group, keys, "folders"), "further folders")
    # The last pass is a part of the folders' start, and must leave that time to mount them.
    runs, problem = await mover.restart("volume", min(limit, 0.75 * section.start_timeout))
    if not runs or notes.unmounted(section.task()):
        raise change.failed(problem or "the last pass was interrupted")


async def leave(change: GroupChange, found: Found, paths: Sequence[str]) -> None:
    """Accept that each node has its own of these paths. Raises HoldfastError."""
    now = await change.in_use()
    name, config = preflight.resource_of(now.cluster().groups[change.group], found.service)
    if needs_its_data(config):
        keys = {"local_data": list(dict.fromkeys([*may_stay(config), *paths]))}
        await change.apply(with_keys(now.text, change.group, keys, name), "data that stays")


def _on_volume(here: Mapping[str, int], translation: Mapping[int, int]) -> dict[str, int]:
    back = {ours: theirs for theirs, ours in translation.items()}
    return {name: back.get(number, number) for name, number in here.items()}
