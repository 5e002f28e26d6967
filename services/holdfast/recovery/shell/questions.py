"""Answers the leader's questions about this node. None of them starts or stops anything."""

from collections.abc import Callable, Mapping

from holdfast.bus import subjects
from holdfast.bus.bus import BusError
from holdfast.kinds.base import ActionFailed, Host
from holdfast.kinds.vm.route import without_tls
from holdfast.local import programs
from holdfast.recovery.shell.groups.actor import Actor
from holdfast.recovery.shell.readiness import older_data, settings
from holdfast.recovery.shell.readiness.survey import Surveyor
from holdfast.recovery.shell.turns import Turns
from holdfast.service import Runtime
from holdfast.structs import replace
from holdfast.wire import Acknowledged, PreflightReply, PreflightRequest
from holdfast.wire.accounts import CheckOwners, ListOwners
from holdfast.wire.comparisons import Compared, Describe, Described
from holdfast.wire.domains import NeedsRequest
from holdfast.wire.message import Message
from holdfast.wire.observations import MONITOR_WITHIN, ObservationsReply, ObservationsRequest
from holdfast.wire.surveys import Survey

Question = (
    PreflightRequest
    | Survey
    | ObservationsRequest
    | Describe
    | Compared
    | NeedsRequest
    | ListOwners
    | CheckOwners
)
MOST_PROGRAMS, TURN_PAUSE = 4, 0.5
"""Of all inspections together. Their programs share the processors with the lease's renewal."""


class Questions:
    """`unreleased` tells, by former group, why it is not released yet."""

    def __init__(
        self, rt: Runtime, actors: Mapping[str, Actor], unreleased: Callable[[], dict[str, str]]
    ) -> None:
        self._rt, self._actors, self._unreleased = rt, actors, unreleased
        self._turns = Turns(MOST_PROGRAMS, TURN_PAUSE)
        self._surveyor = Surveyor(Host(rt.place, rt.boot), rt.secrets)

    async def answer(self, asked: Question) -> Message | None:
        """None if it is meant for another boot, or is about a group that this node lacks."""
        if isinstance(asked, Describe) or (isinstance(asked, PreflightRequest) and asked.thorough):
            with programs.in_turns(self._turns.taken):  # no move waits for these
                return await self._answer(asked)
        return await self._answer(asked)

    async def _answer(self, asked: Question) -> Message | None:
        if isinstance(asked, ObservationsRequest):
            return await self._ask_monitor(asked)
        if asked.boot != self._rt.boot:
            return None
        if isinstance(asked, Survey):
            surveyed = await self._surveyor.survey(asked.proposal)
            return replace(surveyed, unreleased=self._unreleased())
        if (actor := self._actors.get(asked.group)) is None:
            return None
        if isinstance(asked, PreflightRequest):
            return await self._preflight(actor, asked)
        if isinstance(asked, NeedsRequest):
            return await actor.readiness.live_moves.needs()
        if isinstance(asked, ListOwners):
            return await actor.readiness.owners.list_owners(asked, len(self._actors))
        if isinstance(asked, CheckOwners):
            await actor.readiness.owners.check(asked)
            return Acknowledged(ok=True)
        if isinstance(asked, Describe):
            return await self._describe(actor, asked)
        actor.readiness.compared(asked.differs)
        if asked.unequal is not None:
            actor.readiness.written.older.compared(asked.unequal)
        return await settings.keep(self._rt.state, asked)

    async def _describe(self, actor: Actor, asked: Describe) -> Described:
        older = actor.readiness.written.older
        if asked.older:
            return Described(replicas=older.question)
        if asked.replicas:
            try:
                return Described(equal=await older_data.equal(asked.replicas))
            except ActionFailed:
                return Described()
        if asked.behaviour:
            group = self._rt.cluster.groups.get(asked.group)
            return await settings.observe(
                actor.plan, (group.rehearse_without or ()) if group else ()
            )
        nodes = self._rt.cluster.nodes
        hosts = [*nodes, *(address for node in nodes.values() for address in node.all_addresses())]
        described = await settings.describe(actor.plan, self._rt.state, asked.read, hosts)
        older.waits, read = False, actor.readiness.written.read()
        return replace(described, read=read, has_older=older.question is not None)

    async def _preflight(self, actor: Actor, asked: PreflightRequest) -> PreflightReply:
        reply = await actor.preflight(asked)
        why = actor.plan.live_guest and without_tls(self._rt.place, self._rt.secrets)
        return replace(reply, not_live=why) if why else reply

    async def _ask_monitor(self, request: ObservationsRequest) -> ObservationsReply:
        bus, node = self._rt.bus, self._rt.place
        subject = subjects.command(node, "monitor")
        try:
            return await bus.request(subject, request, ObservationsReply, timeout=MONITOR_WITHIN)
        except BusError:
            problem = "its monitor does not answer: is it up, and of this version?"
            return ObservationsReply(node=node, problem=problem)
