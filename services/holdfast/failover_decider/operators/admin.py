"""What operators ask of this decider over the bus, and what they are told."""

import asyncio
import itertools
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from functools import partial
from typing import Protocol

from holdfast import clock
from holdfast.bus import subjects
from holdfast.confirmation import ConfirmationError, verify
from holdfast.failover_decider.inputs.codec import Snapshot, pack
from holdfast.failover_decider.leadership.voter import Voter
from holdfast.failover_decider.messages import (
    FenceAsked,
    GroupAsked,
    Input,
    LeadAsked,
    ScheduleAsked,
    StandingAsked,
)
from holdfast.failover_decider.operators.configurations import Configurations
from holdfast.failover_decider.operators.place import answer
from holdfast.failover_decider.operators.status import status
from holdfast.failover_decider.operators.surveying import survey
from holdfast.failover_decider.operators.trying import try_group
from holdfast.failover_decider.placement.placement import alive
from holdfast.failover_decider.state import State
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
    TryReply,
    TryRequest,
)
from holdfast.wire.configurations import (
    AppliedReply,
    ApplyRequest,
    ConfigurationReply,
    ConfigurationRequest,
    PlaceReply,
    PlaceRequest,
)
from holdfast.wire.surveys import SurveyReply, SurveyRequest

Applying = AppliedReply | ConfigurationReply | PlaceReply
Reply = StatusReply | Begun | Refused | SnapshotReply | TryReply | SurveyReply | Applying


class Observer(Protocol):
    """Has the hands of a node look at a group: what they say, and the core is told."""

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
        look: Observer,
        configurations: Configurations,
    ) -> None:
        self._rt, self._voter = runtime, voter
        self._state, self._feed, self._answers = state, feed, answers
        self._look, self._configurations = look, configurations
        self._numbers = itertools.count(1)

    async def asked(self, request: AdminRequest) -> Reply | None:
        """The reply; None where another decider is to answer."""
        if isinstance(request, SnapshotRequest):
            if request.place != self._rt.place:
                return None  # the decider meant answers
            now = clock.monotonic()
            return pack(Snapshot(state=self._state(), voter=self._voter.state, now=now))
        if isinstance(request, PlaceRequest):
            return await answer(self._rt, request) if request.place == self._rt.place else None
        if not self._state().leading:
            return None  # whoever leads answers
        match request:
            case StatusRequest():
                reply = status(self._state(), clock.monotonic())
                return replace(reply, overridden=list(self._rt.overridden))
            case GroupRequest():
                await self._ask_first(request)
                number = next(self._numbers)
                return self._answer(number, GroupAsked(number, request))
            case ScheduleRequest():
                number, wall = next(self._numbers), datetime.now(UTC).timestamp()
                return self._answer(number, ScheduleAsked(number, request, wall))
            case TryRequest():
                return await try_group(self._state, request, partial(self._look, thorough=True))
            case SurveyRequest():
                return await survey(self._rt.bus, self._state(), request)
            case MaintenanceRequest() | ClearRequest():
                number = next(self._numbers)
                return self._answer(number, StandingAsked(number, request))
            case FenceRequest():
                return self._fence(request)
            case ApplyRequest():
                return await self._configurations.apply(request)
            case ConfigurationRequest():
                return await self._configurations.tell(request)
            case LeadRequest(place=place) if place not in self._rt.cluster.cluster.all_voters():
                return Refused(reason=f"{place} is not a voter of this cluster")
            case LeadRequest():
                reply = status(self._state(), clock.monotonic())
                self._feed(LeadAsked(request))
                return reply

    async def _ask_first(self, request: GroupRequest) -> None:
        """Have the hands of the group's nodes look now, if they know how: whether each could run
        it, or stop it. What was repaired a moment ago counts, and who must refuse stops nothing."""
        state = self._state()
        group = state.cluster.groups.get(request.group)
        if group is None or request.action == "stop":
            return
        nodes = [state.nodes[name] for name in group.nodes]
        asked = [
            self._look(request.group, node.node, node.boot)
            for node in nodes
            if node.boot is not None and node.hands is not None and node.hands.looks
            if alive(state, node, clock.monotonic())
        ]
        await asyncio.gather(*asked)

    def _fence(self, request: FenceRequest) -> Begun | Refused:
        """An operator's word about a fence counts only with his signature."""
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
