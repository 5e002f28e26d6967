"""Proposes a group for a service, and checks it on the nodes. Nothing is changed."""

import asyncio
import os
from dataclasses import dataclass, field, replace
from itertools import islice

import msgspec

from holdfast import structs
from holdfast.bus.bus import Bus
from holdfast.client import configurations
from holdfast.config import ClusterFile
from holdfast.config.capacity import refused
from holdfast.config.model import Group
from holdfast.config.problem import did_you_mean
from holdfast.config.volume_check import replicated
from holdfast.config.volumes import ReplicatedVolume
from holdfast.console.config.validation import claim_problems
from holdfast.console.protect import (
    accounting,
    data_plan,
    disk_search,
    firewalls,
    folders,
    host_names,
    idle_data,
    port_check,
    preflight,
    reachability,
    routing,
    timers,
)
from holdfast.console.protect.data_plan import MoveOptions
from holdfast.console.protect.draft import (
    Draft,
    Found,
    Owners,
    appended,
    as_name,
    as_new,
    without,
)
from holdfast.console.protect.observation import Observation
from holdfast.console.protect.processes import below, outermost
from holdfast.console.protect.surveying import ask, proposal_of, survey
from holdfast.errors import HoldfastError
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.folders.task import Measured, Task
from holdfast.kinds.section import Check
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local.mounts import is_shared_storage, within
from holdfast.wire.surveys import MOST, Proposal


@dataclass(frozen=True, kw_only=True)
class GroupOptions:
    """The operator's options."""

    group: str | None
    nodes: list[str]
    address: AddressResource | None
    local_data: bool
    move: MoveOptions | None = None
    leave: list[str] = field(default_factory=list)
    any_host_name: bool = False
    any_firewall: bool = False


@dataclass(frozen=True, kw_only=True)
class Proposed:
    """`base` is the cluster file in use, without what an earlier attempt left of the group, and
    with the volume for the data."""

    draft: Draft
    base: bytes
    answers: preflight.Answers
    problems: list[str]
    volume: ReplicatedVolume | None = None
    measured: Measured | None = None
    """Of a move that has not begun."""
    staying: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    dataless: bool = False
    """--move-data has found nothing to move."""


async def propose(
    bus: Bus,
    now: configurations.Revision,
    found: Found,
    options: GroupOptions,
    observation: Observation,
) -> Proposed:
    """Raises HoldfastError."""
    cluster = now.cluster()
    begun = preflight.group_with(cluster, found.service)
    group = begun or options.group or as_name(found.name)
    nodes = options.nodes or list(cluster.nodes)
    check_names(cluster, None if begun else group, nodes)
    extras = [extra for extra in found.extras if not preflight.mounting(cluster, extra.file)]
    found = await timers.joined(bus, cluster, replace(found, extras=extras), nodes, options.leave)
    if begun:
        found, checks = _as_begun(cluster.groups[begun], found)
        unchecked, misnamed = list[str](), list[str]()
    else:
        # The requests come first, since they may make the service write.
        checks, unchecked = await port_check.of_members(found, options.address)
        found, misnamed = await _observed(found, options, observation)
    answers = await survey(bus, found, options.address, nodes)
    home = preflight.home(found, answers)
    if home is None:
        reasons = [f"{node}: {one.unable or 'not this host'}" for node, one in answers.items()]
        cure = "fix that, and run this on one of the group's nodes"
        raise HoldfastError("; ".join(reasons), place=found.title, cure=cure)
    draft = Draft(
        group=group,
        nodes=list(dict.fromkeys([home, *nodes])),
        found=found,
        address=options.address,
        checks=checks,
        local_data=options.local_data or options.leave or False,
    )
    base = without(now.text, group) if begun else now.text
    proposed = Proposed(draft=draft, base=base, answers=answers, problems=[])
    if options.move and begun:
        proposed = _with_begun_data(cluster, proposed, options.move)
    elif options.move:
        name = data_plan.volume_name(
            cluster, group, was_stopped=group in now.stopped, number=now.latest + 1
        )
        proposed = await _with_data(cluster, proposed, options, name, options.move)
    proposed = await _accounted(bus, cluster, proposed, options)
    for companion in found.companions:
        proposed = await with_companion(bus, as_new(base).cluster, proposed, companion)
    proposed = await _with_ports(bus, proposed, accepted=options.any_firewall)
    problems = await _problems(proposed, cluster, options, resumed=bool(begun))
    warnings = [
        *preflight.warnings(proposed.draft, proposed.answers),
        *unchecked,
        *proposed.warnings,
    ]
    return replace(
        proposed,
        problems=list(dict.fromkeys([*problems, *proposed.problems, *misnamed])),
        warnings=list(dict.fromkeys(warnings)),
    )


async def _with_ports(bus: Bus, proposed: Proposed, *, accepted: bool) -> Proposed:
    """The proposal with its clients' ports, and with what the firewalls have against it."""
    draft = firewalls.with_client_ports(proposed.base, proposed.draft, accepted=accepted)
    problems, warnings = await firewalls.closed_ports(bus, proposed.base, draft, accepted=accepted)
    problems += [] if accepted else await reachability.refusals(draft)
    return replace(
        proposed,
        draft=draft,
        problems=[*proposed.problems, *problems],
        warnings=[*proposed.warnings, *warnings],
    )


async def _observed(
    found: Found, options: GroupOptions, observation: Observation
) -> tuple[Found, list[str]]:
    """The service with its observed data and its host name, and why it cannot keep that name."""
    found = await observation.added(found, options.leave)
    if options.any_host_name or (options.local_data and not options.move):
        return found, []
    more = [*options.move.more, *found.idle] if options.move else []
    return await asyncio.to_thread(host_names.kept, found, outermost([*found.written, *more]))


def _as_begun(group: Group, found: Found) -> tuple[Found, dict[str, list[Check]]]:
    """The service and its checks as an earlier attempt saw them: a second look may differ."""
    sections = {one.title: preflight.resource_of(group, one.service)[1] for one in found.members}

    def named(unit: Found) -> Found:
        begun = sections[unit.title]
        if not isinstance(begun, SystemdResource) or not isinstance(unit.service, SystemdResource):
            return unit
        kept = structs.replace(unit.service, host_name=begun.host_name, stop_holds=begun.stop_holds)
        return replace(unit, service=kept)

    whole = replace(named(found), companions=[named(one) for one in found.companions])
    return whole, {title: one.checks for title, one in sections.items()}


async def _problems(
    proposed: Proposed, cluster: ClusterFile, options: GroupOptions, *, resumed: bool
) -> list[str]:
    draft, base, answers = proposed.draft, proposed.base, proposed.answers
    new = appended(base, draft.section()).cluster
    claimed = await asyncio.to_thread(claim_problems, new)
    problems = [
        *preflight.of_nodes(draft, answers, resumed=resumed),
        *preflight.of_address(draft, cluster),
        *await routing.refusals(draft.address, draft.nodes[0]),
        *preflight.of_data(draft, as_new(base).cluster, answers, local_data=options.local_data),
        *(f"{one.problem}: {one.cure}" for one in [*refused(new, cluster), *claimed]),
    ]
    if resumed:
        problems += preflight.of_begun(draft, base, cluster)
    return problems


def _with_begun_data(cluster: ClusterFile, proposed: Proposed, move: MoveOptions) -> Proposed:
    """The proposal with the volume of a move that is resumed."""
    data = data_plan.begun_data(cluster, proposed.draft.group)
    if data is None:
        return proposed
    problems = [
        f"--data {path}: the move has begun without it: leave it out, or begin anew after "
        f"`holdfast unprotect {proposed.draft.group}`"
        for path in move.more
        if not below(os.path.realpath(path), data.folders.paths)
    ]
    volume = replicated(cluster).get(data.filesystem.volume or "")
    draft = replace(proposed.draft, data=data)
    return replace(proposed, draft=draft, volume=volume, problems=problems)


async def _with_data(
    cluster: ClusterFile, proposed: Proposed, options: GroupOptions, name: str, move: MoveOptions
) -> Proposed:
    """The proposal with the volume `name` for the service's local data. Raises HoldfastError."""
    draft, found, base = proposed.draft, proposed.draft.found, proposed.base
    data_plan.check_members(draft.nodes)
    local = [path for path in found.written if path not in _shared(proposed)]
    verb = "measure" if found.contained else "measure-linked"
    pids = [pid for one in found.members for pid in one.pids]
    idle, (here, *others) = list[str](), (proposed.answers[n].details for n in draft.nodes)
    for there in filter(None, others):
        idle += idle_data.self_configured(found, here.settings if here else {}, there.settings)
    idle = await asyncio.to_thread(idle_data.movable, idle, pids, options.leave)
    local += [path for path in (*found.idle, *idle) if not preflight.mounting(cluster, path)]
    said = await folders.run(Task(store="", paths=local + move.more), verb, *map(str, pids))
    measured = msgspec.json.decode(said, type=Measured)
    used = {path: size for path, size in measured.used.items() if path not in options.leave}
    if not used:
        return replace(proposed, problems=measured.unmovable, dataless=True)
    measured = structs.replace(measured, used=used)
    owners = accounting.owners(found, measured.users, measured.groups)
    draft = replace(draft, data=data_plan.new_data(draft, name, measured, move, owners))
    volume = data_plan.new_volume(cluster, draft, name, measured, move)
    if name not in cluster.volumes:
        base = appended(base, data_plan.volume_section(name, volume)).text
    problems = [] if options.local_data else measured.unmovable
    return replace(
        proposed, draft=draft, base=base, problems=problems, volume=volume, measured=measured
    )


def _shared(proposed: Proposed) -> list[str]:
    """The service's data on shared storage."""
    storage = proposed.answers[proposed.draft.nodes[0]].storage
    return [one for one in proposed.draft.found.written if is_shared_storage(storage.get(one, ""))]


def _linked(found: Found, moved: list[str]) -> list[str]:
    """The service's folders that move, also those that a container mounts through a link."""
    return [path for path in found.written if below(os.path.realpath(path), moved)]


async def _accounted(
    bus: Bus, cluster: ClusterFile, proposed: Proposed, options: GroupOptions
) -> Proposed:
    """The proposal with what stays, and with what the nodes say about the data that follows."""
    draft, found, shared = proposed.draft, proposed.draft.found, _shared(proposed)
    moved = draft.data.folders.paths if draft.data else []
    following = [*moved, *shared]
    known = [*following, *_linked(found, moved)]
    whole = await disk_search.searched(bus, cluster, found, draft.nodes, [*known, *options.leave])
    account = accounting.account(whole, known, options.leave)
    problems = [
        f"--leave {path}: it lies in {folder}, which moves whole"
        for path in options.leave
        for folder in moved
        if within(path, folder)
    ]
    accepted = options.local_data or len(draft.nodes) == 1
    problems += [] if accepted else account.undecided
    if proposed.dataless and (accepted or not account.undecided):
        problems.append(
            "no data folder is found that can be moved: name it with --data, or repeat this while "
            "a client writes. If the service keeps no data, leave --move-data out"
        )
    # Without --move-data, this also names the jobs that the next attempt would be refused for.
    local = [] if options.local_data else [path for path in found.written if path not in shared]
    leave = None if draft.local_data is True else options.leave
    problems += await timers.refusals(bus, found, draft.nodes, moved or local, leave)
    warnings = account.undecided * accepted
    if following:
        aliases = await asyncio.to_thread(accounting.aliases, found, following, options.leave)
        aliases = dict(islice(aliases.items(), MOST))
        answers = await ask(bus, _data_proposal(proposed, following, aliases), draft.nodes)
        problems += preflight.of_aliases(draft, answers, aliases)
        problems += preflight.of_accounts(draft, answers)
        if draft.data and proposed.measured and proposed.volume:
            new = draft.data.filesystem.volume not in cluster.volumes
            problems += data_plan.problems(
                draft, proposed.measured, proposed.volume, answers, new=new
            )
            warnings += proposed.measured.warnings
        proposed = replace(proposed, answers=answers)
    problems = [*proposed.problems, *problems]
    return replace(proposed, problems=problems, staying=account.staying, warnings=warnings)


def _data_proposal(proposed: Proposed, following: list[str], aliases: dict[str, str]) -> Proposal:
    draft, volume = proposed.draft, proposed.volume
    proposal = proposal_of(draft.found, draft.address)
    # A volume's ids are translated on each node, but those on a share are not.
    owners = accounting.owners(draft.found, [], []) if _shared(proposed) else Owners({}, {})
    return structs.replace(
        proposal,
        paths=list(dict.fromkeys([*proposal.paths, *following]))[:MOST],
        copy=volume.members[draft.nodes[0]].path if volume else "",
        users=list(owners.users.values())[:MOST],
        groups=list(owners.groups.values())[:MOST],
        needs=[draft.data.filesystem, draft.data.folders] if draft.data else [],
        places=[*aliases, *aliases.values()],
    )


async def with_companion(
    bus: Bus, others: ClusterFile, proposed: Proposed, companion: Found
) -> Proposed:
    """The proposal with what the nodes say about a further unit. `others`: the other groups."""
    alone = replace(companion, written=[], read=[])
    draft = Draft(
        group=proposed.draft.group,
        nodes=proposed.draft.nodes,
        found=alone,
        address=None,
    )
    answers = await survey(bus, alone, None, draft.nodes)
    problems = list(preflight.of_nodes(draft, answers, resumed=False))
    if group := preflight.group_with(others, companion.service):
        problems.append(f"{companion.title} is in the group {group}: a unit has one group")
    return replace(
        proposed,
        problems=[*proposed.problems, *problems],
        warnings=[*proposed.warnings, *preflight.warnings(draft, answers)],
    )


def check_names(cluster: ClusterFile, new_group: str | None, nodes: list[str]) -> None:
    """Raises HoldfastError if the group exists, or a node does not."""
    if new_group in cluster.groups:
        cure = "give another name with --group"
        raise HoldfastError("it exists already", place=f"group {new_group}", cure=cure)
    for node in nodes:
        if node not in cluster.nodes:
            cure = did_you_mean(node, cluster.nodes)
            raise HoldfastError("there is no such node", place=f"--nodes {node}", cure=cure)
