"""Proposes a group for a service, and checks it on the nodes. Nothing is changed."""

import asyncio
from dataclasses import dataclass
from ipaddress import ip_interface

from holdfast import checks
from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.client import configurations
from holdfast.client.connection import Unreachable
from holdfast.config import ClusterFile
from holdfast.config.capacity import refused
from holdfast.config.problem import did_you_mean
from holdfast.console.config.validation import claim_problems
from holdfast.console.protect import preflight
from holdfast.console.protect.draft import (
    ANY,
    Draft,
    Found,
    appended,
    as_name,
    local_checks,
    without,
)
from holdfast.errors import HoldfastError
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.section import TcpCheck
from holdfast.structs import replace
from holdfast.wire.surveys import MOST, Proposal, SurveyReply, SurveyRequest

SURVEY_WITHIN = 50.0


@dataclass(frozen=True, kw_only=True)
class GroupOptions:
    """The operator's options."""

    group: str | None
    nodes: list[str]
    address: AddressResource | None
    local_data: bool


@dataclass(frozen=True, kw_only=True)
class Proposed:
    """`base` is the cluster file in use, without what an earlier attempt left of the group."""

    draft: Draft
    base: bytes
    answers: preflight.Answers
    problems: list[str]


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
    )
    base = without(now.text, group) if begun else now.text
    new = appended(base, draft.section()).cluster
    claimed = await asyncio.to_thread(claim_problems, new)
    problems = [
        *preflight.of_nodes(draft, answers, resumed=bool(begun)),
        *preflight.of_address(draft, cluster),
        *preflight.of_data(draft, cluster, answers, local_data=options.local_data),
        *(f"{one.problem}: {one.cure}" for one in [*refused(new), *claimed]),
    ]
    steps = (draft.section(alone=True, managed=managed) for managed in (False, True))
    if begun and all(appended(base, step).cluster != cluster for step in steps):
        problems.append(
            f"the group {group} has it already, with other keys: give the same options as "
            "before, or use `holdfast config edit`"
        )
    return Proposed(draft=draft, base=base, answers=answers, problems=problems)


async def survey(
    bus: Bus, found: Found, address: AddressResource | None, nodes: list[str]
) -> preflight.Answers:
    """What each node says of the service. Raises Unreachable."""
    proposal = Proposal(
        service=found.service,
        address=address,
        ports=sorted({one.port for one in local_checks(found.listeners)})[:MOST],
        paths=[*found.written, *found.read][:MOST],
    )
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
                return replace(check, host=str(ip_interface(address.address).ip))
            return check
    return None
