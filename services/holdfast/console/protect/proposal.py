"""Proposes a group for a service, and checks it on the nodes. Nothing is changed."""

import asyncio
from dataclasses import dataclass, replace
from ipaddress import ip_interface

import msgspec

from holdfast import checks, structs
from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.client import configurations
from holdfast.client.connection import Unreachable
from holdfast.config import ClusterFile
from holdfast.config.capacity import refused
from holdfast.config.problem import did_you_mean
from holdfast.config.volume_check import replicated
from holdfast.config.volumes import MAX_MEMBERS, ReplicatedVolume
from holdfast.console.config.validation import claim_problems
from holdfast.console.protect import data_plan, folders, preflight
from holdfast.console.protect.data_plan import MoveOptions
from holdfast.console.protect.draft import (
    ANY,
    Draft,
    Found,
    appended,
    as_name,
    as_new,
    local_checks,
    without,
)
from holdfast.errors import HoldfastError
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.folders.task import Measured, Task
from holdfast.kinds.section import TcpCheck
from holdfast.local.mounts import is_shared_storage
from holdfast.wire.surveys import MOST, Proposal, SurveyReply, SurveyRequest

SURVEY_WITHIN = 50.0


@dataclass(frozen=True, kw_only=True)
class GroupOptions:
    """The operator's options."""

    group: str | None
    nodes: list[str]
    address: AddressResource | None
    local_data: bool
    move: MoveOptions | None = None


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


async def propose(
    bus: Bus, now: configurations.Revision, found: Found, options: GroupOptions
) -> Proposed:
    """Raises HoldfastError."""
    cluster = now.cluster()
    begun = preflight.group_with(cluster, found.service)
    group = begun or options.group or as_name(found.name)
    nodes = options.nodes or list(cluster.nodes)
    _check_names(cluster, None if begun else group, nodes)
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
        check=await _check(found, options.address),
        # An earlier version would refuse the key, and does not report local data.
        local_data=options.local_data and all(one.details for one in answers.values()),
    )
    base = without(now.text, group) if begun else now.text
    proposed = Proposed(draft=draft, base=base, answers=answers, problems=[])
    if options.move and begun:
        data, volume = data_plan.begun_data(cluster, group), replicated(cluster).get(group)
        proposed = replace(proposed, draft=replace(draft, data=data), volume=volume)
    elif options.move:
        proposed = await _with_data(bus, cluster, proposed, options, options.move)
    problems = await _problems(proposed, cluster, options, resumed=bool(begun))
    return replace(proposed, problems=[*problems, *proposed.problems])


async def _problems(
    proposed: Proposed, cluster: ClusterFile, options: GroupOptions, *, resumed: bool
) -> list[str]:
    draft, base, answers = proposed.draft, proposed.base, proposed.answers
    new = appended(base, draft.section()).cluster
    claimed = await asyncio.to_thread(claim_problems, new)
    problems = [
        *preflight.of_nodes(draft, answers, resumed=resumed),
        *preflight.of_address(draft, cluster),
        *preflight.of_data(draft, as_new(base).cluster, answers, local_data=options.local_data),
        *(f"{one.problem}: {one.cure}" for one in [*refused(new), *claimed]),
    ]
    steps = (draft.section(alone=True, managed=managed) for managed in (False, True))
    if resumed and all(appended(base, step).cluster != cluster for step in steps):
        problems.append(
            f"the group {draft.group} has it already, with other keys: give the same options as "
            "before, or use `holdfast config edit`"
        )
    return problems


async def _with_data(
    bus: Bus, cluster: ClusterFile, proposed: Proposed, options: GroupOptions, move: MoveOptions
) -> Proposed:
    """The proposal with a volume for the service's local data. Raises HoldfastError."""
    draft, found, base = proposed.draft, proposed.draft.found, proposed.base
    if not 2 <= len(draft.nodes) <= MAX_MEMBERS:
        cure = f"name 2 to {MAX_MEMBERS} nodes with --nodes"
        raise HoldfastError("each node gets a copy", place="--move-data", cure=cure)
    storage = proposed.answers[draft.nodes[0]].storage
    local = [path for path in found.written if not is_shared_storage(storage.get(path, ""))]
    verb = "measure" if found.contained else "measure-linked"
    said = await folders.run(Task(store="", paths=local + move.more), verb, *map(str, found.pids))
    measured = msgspec.json.decode(said, type=Measured)
    if not measured.used:
        problem = "; ".join(["no data folder is found that can be moved", *measured.unmovable])
        cure = "name its folder with --data, or leave --move-data out"
        raise HoldfastError(problem, place=found.title, cure=cure)
    draft = replace(draft, data=data_plan.new_data(draft, measured, move))
    volume = data_plan.new_volume(cluster, draft, measured, move)
    if new := draft.group not in cluster.volumes:
        base = appended(base, data_plan.volume_section(draft.group, volume)).text
    proposal = _proposal(found, draft.address)
    proposal = structs.replace(
        proposal,
        paths=list(dict.fromkeys([*proposal.paths, *measured.used]))[:MOST],
        copy=volume.members[draft.nodes[0]].path,
        users=[] if found.contained else measured.users[:MOST],
        groups=[] if found.contained else measured.groups[:MOST],
    )
    answers = await _ask(bus, proposal, draft.nodes)
    problems = list(data_plan.problems(draft, measured, volume, answers, new=new))
    if not options.local_data:
        problems += [f"{one}; or give --local-data to leave it" for one in measured.unmovable]
    return Proposed(
        draft=draft, base=base, answers=answers, problems=problems, volume=volume, measured=measured
    )


async def survey(
    bus: Bus, found: Found, address: AddressResource | None, nodes: list[str]
) -> preflight.Answers:
    """What each node says of the service. Raises Unreachable."""
    return await _ask(bus, _proposal(found, address), nodes)


def _proposal(found: Found, address: AddressResource | None) -> Proposal:
    return Proposal(
        service=found.service,
        address=address,
        ports=sorted({one.port for one in local_checks(found.listeners)})[:MOST],
        paths=[*found.written, *found.read][:MOST],
    )


async def _ask(bus: Bus, proposal: Proposal, nodes: list[str]) -> preflight.Answers:
    subject, request = subjects.admin("decider"), SurveyRequest(proposal=proposal, nodes=nodes)
    try:
        return (await bus.request(subject, request, SurveyReply, timeout=SURVEY_WITHIN)).nodes
    except BusError as error:
        cure = "check `holdfast status` for a leader of this version"
        raise Unreachable(error.problem, place=error.place, cure=cure) from error


def _check_names(cluster: ClusterFile, new_group: str | None, nodes: list[str]) -> None:
    if new_group in cluster.groups:
        cure = "give another name with --group"
        raise HoldfastError("it exists already", place=f"group {new_group}", cure=cure)
    for node in nodes:
        if node not in cluster.nodes:
            cure = did_you_mean(node, cluster.nodes)
            raise HoldfastError("there is no such node", place=f"--nodes {node}", cure=cure)


async def _check(found: Found, address: AddressResource | None) -> TcpCheck | None:
    """Of one port that answers now; where it can be, at the address that clients use."""
    public = {one.port for one in found.listeners if one.protocol == "tcp" and one.host in ANY}
    for check in local_checks(found.listeners)[:MOST]:
        if (await checks.run(check)).ok:
            if address is not None and check.port in public:
                return structs.replace(check, host=str(ip_interface(address.address).ip))
            return check
    return None
