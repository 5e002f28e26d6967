"""Serves operators' requests on `ha.admin.decider`.

Requests that change something go to the core. `try`, `health`, the survey and the questions to one
place are answered here, by asking recovery or by inspecting this place.
"""

import asyncio
import itertools
import time
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Protocol

from holdfast import clock, log_reading
from holdfast.applied import restarts
from holdfast.applied.cluster_file import one_line
from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.bus.requests import Gate
from holdfast.config import ClusterFile
from holdfast.config.comparison import same
from holdfast.errors import HoldfastError
from holdfast.events.fields import service_entity
from holdfast.failover_decider.core.differences import Standby
from holdfast.failover_decider.core.messages import (
    FenceAsked,
    GroupAsked,
    Input,
    LeadAsked,
    OverrideAsked,
    ScheduleAsked,
)
from holdfast.failover_decider.core.placement.placement import alive, failed_start, why_not
from holdfast.failover_decider.core.state import NodeView, State
from holdfast.failover_decider.inputs.codec import Snapshot, pack
from holdfast.failover_decider.shell.accounts import compare_accounts
from holdfast.failover_decider.shell.bundles import Bundles
from holdfast.failover_decider.shell.comparisons import Comparisons
from holdfast.failover_decider.shell.configurations import Configurations
from holdfast.failover_decider.shell.rehearsals import offer_turns
from holdfast.failover_decider.shell.voter import Voter
from holdfast.failover_decider.status.reply import status
from holdfast.failover_decider.status.standbys import standbys
from holdfast.fence_agents.check import check_devices
from holdfast.keys.confirmation import ConfirmationError, verify
from holdfast.kinds.adoptable import stays_behind
from holdfast.ownership import Phase
from holdfast.service import Runtime
from holdfast.structs import replace
from holdfast.wire import (
    AdminRequest,
    Begun,
    ClearRequest,
    FenceRequest,
    GroupRequest,
    LeadRequest,
    MaintenanceRequest,
    PreflightReply,
    Refused,
    ScheduleRequest,
    SnapshotReply,
    SnapshotRequest,
    StatusReply,
    StatusRequest,
    Tried,
    TryReply,
    TryRequest,
)
from holdfast.wire.changes import request_event
from holdfast.wire.configurations import (
    AppliedReply,
    ApplyRequest,
    ConfigurationReply,
    ConfigurationRequest,
    PlaceReply,
    PlaceRequest,
)
from holdfast.wire.logs import LogsRequest
from holdfast.wire.observations import MONITOR_WITHIN, ObservationsReply, ObservationsRequest
from holdfast.wire.replies import StandbysReply
from holdfast.wire.surveys import Proposal, Survey, Surveyed, SurveyReply, SurveyRequest

SURVEY_WITHIN = 45.0
SILENT = "its recovery does not answer: is it up, and of this version? See `holdfast status`"
SEARCHING = "its owner still searches for what a move would disturb: try again"
UNANSWERED = PreflightReply(
    obstacles=["nothing was checked: recovery there did not answer"], unchecked=[0]
)
Ask = Callable[[str, str, str], Awaitable[PreflightReply | None]]
"""A thorough preflight by recovery on a node: group, node, boot."""
MOST_PROBLEMS = 10
Applying = AppliedReply | ConfigurationReply | PlaceReply
FromNodes = TryReply | SurveyReply | ObservationsReply
Reply = StatusReply | StandbysReply | Begun | Refused | SnapshotReply | FromNodes | Applying


async def survey(bus: Bus, state: State, request: SurveyRequest) -> SurveyReply:
    """A node that does not answer counts as unable: the service may run there."""
    found = await asyncio.gather(
        *(_survey_node(bus, state, n, request.proposal) for n in request.nodes)
    )
    return SurveyReply(nodes=dict(zip(request.nodes, found, strict=True)))


async def _survey_node(bus: Bus, state: State, node: str, proposal: Proposal) -> Surveyed:
    view = state.nodes.get(node)
    if view is None or view.boot is None:
        return Surveyed(unable=SILENT)
    subject, asked = subjects.command(node, "recovery"), Survey(proposal=proposal, boot=view.boot)
    try:
        return await bus.request(subject, asked, Surveyed, timeout=SURVEY_WITHIN)
    except BusError:
        return Surveyed(unable=SILENT)


async def observations(bus: Bus, node: str) -> ObservationsReply:
    """What the node's probes saw last. Deciders may not address a monitor, so recovery relays."""
    subject, timeout = subjects.command(node, "recovery"), MONITOR_WITHIN + 1.0
    try:
        return await bus.request(subject, ObservationsRequest(), ObservationsReply, timeout=timeout)
    except BusError:
        return ObservationsReply(node=node, problem=SILENT)


async def try_group(
    state: Callable[[], State], request: TryRequest, ask: Ask, comparisons: Comparisons
) -> TryReply | Refused:
    """What every node of the group says, and what else speaks against it there."""
    group = state().cluster.groups.get(request.group)
    if group is None:
        return Refused(reason=f"there is no group {request.group} in the cluster file")
    nodes = [state().nodes[name] for name in group.nodes]
    replies, differs = await asyncio.gather(
        asyncio.gather(*(_preflight(state(), request.group, node, ask) for node in nodes)),
        comparisons.afresh(request.group),
    )
    found = zip(group.nodes, replies, strict=True)
    tried = [
        _tried(state(), request.group, name, preflight_reply or UNANSWERED)
        for name, preflight_reply in found
    ]
    compared = [_with_differences(one, differs.get(one.node, Standby(""))) for one in tried]
    return TryReply(group=request.group, nodes=compared)


def _with_differences(tried: Tried, found: Standby) -> Tried:
    return replace(
        tried,
        differs=found.differs,
        files=[*found.files],
        own_files=[*found.own_files],
        kept_files=[*found.kept_files],
    )


async def _preflight(state: State, group: str, node: NodeView, ask: Ask) -> PreflightReply | None:
    hears = node.boot is not None and node.recovery is not None
    if not hears or not alive(state, node, clock.monotonic()):
        return None
    assert node.boot is not None
    return await ask(group, node.node, node.boot)


def _tried(state: State, group: str, node: str, preflight_reply: PreflightReply) -> Tried:
    record = state.groups[group].record
    runs = record.owner == node and record.phase == Phase.ACTIVE
    unserved = preflight_reply.report.unserved if preflight_reply.report else ""
    unable = (
        preflight_reply.unable or unserved
        if runs
        else why_not(state, group, node, clock.monotonic(), asked=True)
    )
    obstacles = list(filter(None, [failed_start(state, group, node)]))
    unchecked = [len(obstacles) + index for index in preflight_reply.unchecked]
    obstacles += preflight_reply.obstacles
    if report := preflight_reply.report:
        obstacles += [stays_behind(group, *one) for one in report.local_data.items()]
        obstacles += filter(None, [report.jobs, report.id_conflict or ""])
        if report.instance and report.instance.problem and not unable:
            obstacles.append(report.instance.problem)
    not_live = SILENT if preflight_reply is UNANSWERED else preflight_reply.not_live or ""
    return Tried(
        node=node,
        unable=unable,
        runs=runs,
        obstacles=obstacles,
        unchecked=unchecked,
        versions=preflight_reply.versions,
        not_live=not_live if state.cluster.groups[group].migrates_live() else None,
    )


async def answer_place(rt: Runtime, request: PlaceRequest) -> PlaceReply:
    """Carry the request out. A configuration is checked only if an operator has signed it."""
    services = await asyncio.to_thread(restarts.reports, rt.home.state)
    problems = []
    try:
        if request.check is not None:
            new = await asyncio.to_thread(rt.home.judged, request.check)
            problems += await _unusable(rt.cluster, new, rt.place)
        if request.restart:
            rt.emit(request_event(request), entity=service_entity(rt.place, rt.service))
        if instances := [services[name].instance for name in request.restart if name in services]:
            await asyncio.to_thread(restarts.request, rt.home.state, instances)
    except HoldfastError as error:
        problems.append(one_line(error))
    except OSError as error:
        problems.append(f"{rt.home.state} cannot be written: {error.strerror}; free space there")
    return PlaceReply(services=services, problems=[one[:900] for one in problems[:MOST_PROBLEMS]])


async def _unusable(old: ClusterFile, new: ClusterFile, place: str) -> list[str]:
    """The changed fence devices and watchdog that this place could not use."""
    found = []
    changed = {
        name: node
        for name, node in new.nodes.items()
        if name not in old.nodes or not same(node.fence, old.nodes[name].fence)
    }
    if changed and place in new.cluster.all_voters():
        checked = await check_devices(replace(new, nodes=changed))
        found += [f"{one.key}: {one.problem}; {one.cure}" for one in checked.problems]
        cure = "install it on every voter (Debian: fence-agents)"
        found += [f"{agent} is missing; {cure}" for agent in checked.unchecked]
    node = new.nodes.get(place)
    if node is not None and node.watchdog not in (None, old.nodes[place].watchdog):
        assert node.watchdog is not None
        if not await asyncio.to_thread(Path(node.watchdog.device).exists):
            found.append(f"there is no {node.watchdog.device}; load its driver, at every boot too")
    return found


class PreflightRunner(Protocol):
    """Runs a preflight of a group on a node: returns the reply, and feeds it to the core."""

    def __call__(
        self, group: str, node: str, boot: str, *, thorough: bool = False
    ) -> Awaitable[PreflightReply | None]: ...


class Admin:
    """Requests of `ha.admin.decider`. `answers`: where the core's effects leave its replies."""

    def __init__(
        self,
        runtime: Runtime,
        voter: Voter,
        state: Callable[[], State],
        feed: Callable[[Input], None],
        answers: dict[int, Begun | Refused],
        preflight: PreflightRunner,
        configurations: Configurations,
    ) -> None:
        self._rt, self._voter = runtime, voter
        self._state, self._feed, self._answers = state, feed, answers
        self._run_preflight, self._configurations = preflight, configurations
        self._bundles = Bundles(runtime)
        self._numbers = itertools.count(1)
        self._comparisons = Comparisons(runtime.bus, state)

    async def serve(self) -> None:
        """Begin to listen."""
        gate = Gate(self._rt, self._addressed)
        await self._rt.bus.serve(subjects.admin("decider"), AdminRequest, self.asked, gate)
        read_logs = partial(log_reading.answer, self._rt.home.state, log_reading.DECIDER_FOLDERS)
        own_subject = subjects.decider_admin(self._rt.place)
        await self._rt.bus.serve(own_subject, LogsRequest, read_logs, Gate(self._rt))
        self._rt.spawn(self._comparisons.run(), "comparisons")
        self._rt.spawn(compare_accounts(self._rt.bus, self._state), "accounts")
        self._rt.spawn(offer_turns(self._rt.bus, self._state), "turns for rehearsals")

    def _addressed(self, request: AdminRequest) -> bool:
        if isinstance(request, SnapshotRequest | PlaceRequest):
            return request.place == self._rt.place
        return self._state().leading

    async def asked(self, request: AdminRequest) -> Reply | None:
        """The reply; None where another decider is to answer."""
        if not self._addressed(request):
            return None
        match request:
            case SnapshotRequest():
                now = clock.monotonic()
                snapshot = Snapshot(state=self._state(), voter=self._voter.state, now=now)
                return await asyncio.to_thread(pack, snapshot)
            case PlaceRequest():
                return await self._bundles.answer(request, await answer_place(self._rt, request))
            case StatusRequest(observations_of=str(node)):
                return await observations(self._rt.bus, node)
            case StatusRequest(standbys=True):
                return standbys(self._state(), clock.monotonic())
            case StatusRequest(brief=brief):
                reply = status(self._state(), clock.monotonic(), time.time(), brief=brief)
                return replace(reply, overridden=list(self._rt.overridden))
            case GroupRequest():
                if not await self._preflight_first(request):
                    return Refused(reason=SEARCHING, transient=True)
                number = next(self._numbers)
                return self._answer(number, GroupAsked(number, request))
            case ScheduleRequest():
                number, wall = next(self._numbers), datetime.now(UTC).timestamp()
                return self._answer(number, ScheduleAsked(number, request, wall))
            case TryRequest():
                ask = partial(self._run_preflight, thorough=True)
                return await try_group(self._state, request, ask, self._comparisons)
            case SurveyRequest():
                return await survey(self._rt.bus, self._state(), request)
            case MaintenanceRequest() | ClearRequest():
                return self._override(request)
            case FenceRequest():
                return self._fence(request)
            case ApplyRequest():
                return await self._configurations.apply(request)
            case ConfigurationRequest():
                return await self._configurations.get(request)
            case LeadRequest(place=place) if place not in self._rt.cluster.cluster.all_voters():
                return Refused(reason=f"{place} is not a voter of this cluster")
            case LeadRequest():
                reply = status(self._state(), clock.monotonic(), time.time())
                self._feed(LeadAsked(request))
                return reply

    async def _preflight_first(self, request: GroupRequest) -> bool:
        """Run a preflight on each of the group's nodes that supports it: whether each could run
        it, or stop it. What was repaired a moment ago counts, and who must refuse stops nothing.
        False: the owner needs longer than the operator's command waits."""
        state = self._state()
        group = state.cluster.groups.get(request.group)
        if group is None or request.force:
            return True
        nodes = [state.nodes[name] for name in group.nodes]
        if request.action == "stop":
            record = state.groups[request.group].record
            nodes = [
                one for one in nodes if (one.node, Phase.ACTIVE) == (record.owner, record.phase)
            ]
        asked = [
            self._run_preflight(request.group, node.node, node.boot)
            for node in nodes
            if node.boot is not None and node.recovery is not None
            if alive(state, node, clock.monotonic())
        ]
        return not any(reply and reply.pending for reply in await asyncio.gather(*asked))

    def _override(self, request: MaintenanceRequest | ClearRequest) -> Begun | Refused:
        """`group clear` also accepts how the group's nodes differ."""
        number = next(self._numbers)
        reply = self._answer(number, OverrideAsked(number, request))
        clears = isinstance(request, ClearRequest) and request.scope == "group"
        if clears and isinstance(reply, Begun):
            self._rt.spawn(self._accept_differences(request.name), f"accept {request.name}")
        return reply

    async def _accept_differences(self, group: str) -> None:
        await self._comparisons.compare(group, everything=True)

    def _fence(self, request: FenceRequest) -> Begun | Refused:
        """An operator's request about a fence counts only with a valid signature."""
        try:
            verify(
                request,
                cluster=self._rt.cluster.cluster.name,
                secrets=self._rt.secrets,
                now=datetime.now(UTC),
            )
        except ConfirmationError as error:
            self._rt.rejects.reject(subjects.admin("decider"), "forged", str(error)[:900])
            return Refused(reason=f"{error.problem}: {error.cure}")
        number = next(self._numbers)
        return self._answer(number, FenceAsked(number, request))

    def _answer(self, number: int, asked: Input) -> Begun | Refused:
        self._feed(asked)
        return self._answers.pop(number, Refused(reason="it cannot be recorded here"))
