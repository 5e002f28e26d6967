"""The recovery service of one node: connects its groups, its lease and its pulse to the bus."""

import asyncio
import logging
import os
from pathlib import Path
from typing import Any, Literal

from msgspec import UNSET

from holdfast import log_reading
from holdfast.bus import subjects
from holdfast.bus.requests import Gate
from holdfast.checks import names
from holdfast.clock import monotonic
from holdfast.codes import Code, SentCode
from holdfast.config.check import longest_watchdog
from holdfast.errors import HoldfastError
from holdfast.events import Draft, EventData, Health, Layer
from holdfast.events.fields import node_entity
from holdfast.events.hands import LeaseAcquired, LeaseLost
from holdfast.events.health import HealthSignal
from holdfast.ids import uuid7
from holdfast.kinds.volume.served import sockets
from holdfast.lease import electorate
from holdfast.limits import MAX_CHECKS
from holdfast.local.descriptors import allow_descriptors
from holdfast.local.stopping import end
from holdfast.probes import ProbeName
from holdfast.recovery.core.messages import LeaseEnded, OrderReceived, ProbeNow
from holdfast.recovery.core.orders import NOT_ARMED, begins, refuse
from holdfast.recovery.core.resume import LEASE_PASSED
from holdfast.recovery.shell import file_sync, schedulers
from holdfast.recovery.shell.ancestry import AncestryTracker
from holdfast.recovery.shell.domains import Domains
from holdfast.recovery.shell.emitter import Emitter
from holdfast.recovery.shell.flushes.requests import Flushes
from holdfast.recovery.shell.groups.builder import Builder
from holdfast.recovery.shell.groups.manager import GroupManager
from holdfast.recovery.shell.journal import Journal
from holdfast.recovery.shell.lease import watchdog_driver
from holdfast.recovery.shell.lease.holder import LeaseHolder
from holdfast.recovery.shell.lease.watchdog import Watchdog
from holdfast.recovery.shell.lease.watchdog_device import counts, device
from holdfast.recovery.shell.lifecycle import Booting, Leaving
from holdfast.recovery.shell.maintenance import Maintenance
from holdfast.recovery.shell.originals import Originals
from holdfast.recovery.shell.questions import Question, Questions
from holdfast.recovery.shell.rehearsals.manager import Rehearsals
from holdfast.recovery.shell.releases import Releases
from holdfast.recovery.shell.reporter import Reporter
from holdfast.recovery.shell.roles import Roles
from holdfast.recovery.shell.signals import Failures, Reconnections
from holdfast.service import Runtime
from holdfast.structs import replace
from holdfast.wire import MonitorPulse, Order, OrderReply, Pulse, Suspend
from holdfast.wire.behaviour import Production
from holdfast.wire.domains import DefineRequest, Offer
from holdfast.wire.images import FlushRequest
from holdfast.wire.logs import LogsRequest
from holdfast.wire.message import Message
from holdfast.wire.rehearsals import FollowRequest, RehearsalTurn, RehearseRequest
from holdfast.workloads.deadman import DeadMan
from holdfast.workloads.launcher import forbid_posix_spawn

LOST = "no majority of voters renewed the lease in time, or it was taken away"
_log = logging.getLogger("holdfast.recovery")


class NotANode(HoldfastError):
    """Recovery was started at a place that is no host."""


async def main(rt: Runtime) -> None:
    """Run recovery on this node until it is asked to stop. The workloads go on (I10)."""
    if rt.place not in rt.cluster.nodes:
        raise NotANode(
            f"{rt.place} is not one of the nodes ({', '.join(rt.cluster.nodes)})",
            place="--place",
            cure="run recovery on nodes only; a witness runs nothing",
        )
    forbid_posix_spawn()
    if (watchdog := rt.cluster.nodes[rt.place].watchdog) is not None:
        await asyncio.to_thread(watchdog_driver.restore, Path(watchdog.device), rt.state)
    recovery = Recovery(rt)
    try:
        await recovery.run()
    finally:
        recovery.close()


class Recovery:
    """One node's recovery. It works without the bus: what must end with the lease ends then."""

    def __init__(self, rt: Runtime) -> None:
        """Take up what the journal holds. Raises JournalError."""
        self._rt = rt
        self._subject = subjects.command(rt.place, "recovery")
        self._dead_man = DeadMan()
        self._maintenance = Maintenance(rt.place, rt.boot, monotonic())
        self._originals = Originals(lambda: rt.cluster, rt.state)
        journal = Journal(rt.state)
        self._ancestry = AncestryTracker(self._dead_man, journal.logs)
        self._starting = 0
        self._reviews = False
        self._booting = Booting()
        self._last_pet: asyncio.TimerHandle | None = None
        config = rt.cluster.nodes[rt.place].watchdog
        self._watchdog = Watchdog(
            device(config.device) if config else None,
            (config and config.timeout) or longest_watchdog(rt.cluster),
            lambda: config is not None and os.path.exists(config.device),
            lambda: config is not None and counts(config.device),
        )
        self._lease = self._new_lease(journal)
        self._emitter = Emitter(
            rt.outbox.emit, lambda kind, why: rt.rejects.reject(self._subject, kind, why)
        )
        self._reporter = Reporter(rt, self._lease, self._watchdog, self._emitter.emit)
        builder = Builder(
            bus=rt.bus,
            journal=journal,
            dead_man=self._dead_man,
            emitter=self._emitter,
            changed=self._group_changed,
            maintenance=self._maintenance,
            sockets=self._sockets,
            booted=self._booting.over,
            unwatched=self._reporter.unwatched,
            cluster=lambda: rt.cluster,
            secrets=rt.secrets,
        )
        self._reconnections = Reconnections(rt.timing.suspect_after, builder.announce)
        self._lease.voted = self._reconnections.voted
        self._groups = GroupManager(rt, journal, builder, lambda: self._lease.tenure.held)
        self._actors = self._reporter.actors = self._groups.actors
        self._leaving = Leaving(rt, self._actors, self._emitter.emit, self._reporter.changed.set)
        self._failures = Failures(rt, self._actors, self._lease, self._maintenance, self._leaving)
        self._reporter.leaving = lambda: self._leaving.reason
        self._reporter.booting = lambda: self._booting.reason
        self._roles = Roles(rt, self._actors, lambda: self._lease.tenure.act_until, self._emitter)
        self._domains = Domains(rt.place, self._emitter.emit)
        self._file_sync = file_sync.FileSync(rt, self._actors, self._emitter.emit)
        self._releases = Releases(lambda: rt.cluster, rt.place, self._groups.dropped)
        self._questions = Questions(rt, self._actors, self._releases.pending)
        self._rehearsals = Rehearsals(rt, self._actors, self._emitter, self._booting, self._leaving)
        self._flushes = Flushes(rt, self._actors, self._sockets)
        rt.reconfigured = self._reconfigured
        self._dead_man.start()
        self._ancestry.start()

    def _sockets(self) -> dict[str, str]:
        return sockets(self._rt.cluster, self._rt.place, self._rt.state.parent)

    def _new_lease(self, journal: Journal) -> LeaseHolder:
        rt = self._rt
        lease = LeaseHolder(
            node=rt.place,
            boot=rt.boot,
            electorate=electorate(*rt.cluster.cluster.voter_lists()),
            timing=rt.timing,
            paths=rt.paths,
            reject=lambda subject, why: rt.rejects.reject(subject, "forged", why),
            journal=journal,
            dead_man=self._dead_man,
            polled=self._lease_polled,
            changed=self._lease_changed,
            maintenance=self._maintenance,
        )
        if rt.telemetry is not None:
            rt.telemetry.gauge(
                "holdfast.lease.left", "s", lambda: max(0.0, lease.valid_until - monotonic())
            )
        return lease

    async def run(self) -> None:
        """Work until stopping."""
        self._rt.paths.start(self._rt.spawn)
        self._allow_descriptors()
        self._record_lapse()
        self._groups.run()
        self._rehearsals.resume()
        self._flushes.guests.resume()
        self._rt.before_stopping = self._leaving.before_exit
        lease = self._rt.spawn(self._lease.run(), "lease")
        answers = self._rt.spawn(self._roles.answer(), "answers to load balancers")
        await self._booting.poll()  # before the first pulse and the first order
        tasks = [
            lease,
            self._rt.spawn(self._booting.wait(self._booted), "boot"),
            self._rt.spawn(self._reporter.run_pulse(), "pulse"),
            self._rt.spawn(self._reporter.run_watch(), "watch"),
            self._rt.spawn(self._reporter.run_accounts(), "accounts"),
            self._rt.spawn(self._reporter.run_lease(), "lease of volumes"),
            self._rt.spawn(self._file_sync.undo_unfinished(), "unfinished sync"),
            self._rt.spawn(self._listen(), "listen"),
            self._rt.spawn(self._roles.run(), "changes of role"),
            answers,
            self._rt.spawn(self._releases.run(self._booting.over), "releases"),
            self._rt.spawn(self._originals.run(self._booting.over), "originals"),
            self._rt.spawn(names.keep_known(lambda: self._rt.cluster, self._rt.place), "names"),
            self._rt.spawn(schedulers.keep_off(lambda: self._sockets().values()), "schedulers"),
        ]
        await self._rt.stopping.wait()
        await self._flushes.guests.end()
        await self._rehearsals.end()
        await self._groups.end()
        await end(*tasks)
        if self._leaving.reason and not self._owns():
            await self._lease.release()

    def close(self) -> None:
        """End without touching a workload. An armed watchdog stays so: a successor must come."""
        if self._last_pet is not None:
            self._last_pet.cancel()
        self._ancestry.close()
        self._dead_man.close()

    async def _listen(self) -> None:
        await self._rt.bus.ready.wait()
        await self._rt.bus.subscribe(subjects.pulse(self._rt.place), Pulse, self._on_pulse)
        requests = Order | Suspend | RehearsalTurn | Production | Question
        await self._rt.bus.serve(self._subject, requests, self._on_request)
        asked = RehearseRequest | FollowRequest | Offer | DefineRequest | LogsRequest
        admin = subjects.recovery_admin(self._rt.place)
        await self._rt.bus.serve(
            admin, asked | file_sync.Request, self._on_operator, Gate(self._rt)
        )
        await self._rt.bus.serve(subjects.flush(self._rt.place), FlushRequest, self._flushes.serve)

    async def _on_operator(self, request: Any) -> Message:
        if isinstance(request, LogsRequest):
            return await log_reading.answer(self._rt.home.state, log_reading.NODE_FOLDERS, request)
        if isinstance(request, Offer | DefineRequest):
            return await self._domains.serve(request)
        if isinstance(request, file_sync.Request):
            return await self._file_sync.serve(request)
        return await self._rehearsals.serve(request)

    async def _on_request(self, request: Any) -> Message | None:
        if isinstance(request, Order):
            return await self._on_order(request)
        if isinstance(request, RehearsalTurn):
            return self._rehearsals.take_turn(request)
        if isinstance(request, Production):
            return self._rehearsals.compare_with(request)
        if isinstance(request, Suspend):
            self._maintenance.update(request, monotonic())
            return None
        return await self._questions.answer(request)

    async def _on_order(self, order: Order) -> OrderReply | None:
        await self._rehearsals.make_way(order)
        if order.group not in self._actors:
            await self._rt.catch_up()  # who leads has a new cluster file a moment before
        current = self._groups.renewed(order.group)
        actor = self._actors.get(order.group)
        if actor is None:
            reason = f"{self._rt.place} does not run group {order.group}"
            refusal = refuse(order, self._rt.place, uuid7(), "forged", reason)
            self._emitter.refused(refusal)
            return refusal.reply if order.boot == self._rt.boot else None
        if not current and actor.settles:
            return None  # it goes on with a new file in a moment: ask again
        if order.action == "start" and not self._groups.knows_times(order.group):
            return None  # a start would be cut short by the default times: ask again
        if order.action == "start" and self._file_sync.is_changing(order.group):
            return None  # its files are whole in a moment: ask again
        leaving = self._leaving.reason
        unarmed = "" if leaving else NOT_ARMED
        received = OrderReceived(order, self._lease.tenure.act_until, unarmed, leaving)
        # Only for what would begin: nobody disarms what a refused order armed on an idle node.
        if not leaving and begins(actor.plan, actor.state, received, monotonic()):
            unguarded = self._booting.reason or self._watchdog.arm(
                self._lease.valid_until, monotonic(), owns=self._owns()
            )
            received = replace(received, unguarded=unguarded)
        # Counted until the group itself says that it starts: else the watchdog had no reason.
        self._starting += 1
        try:
            reply = await actor.order(received)
        except asyncio.CancelledError:
            return None
        finally:
            self._starting -= 1
            self._group_changed()
        if reply is not None and reply.accepted and not reply.done:
            reply = await actor.outcome(received, reply)
        # Another machine may live under this name, and its answer must not be overtaken.
        return reply if order.boot == self._rt.boot else None

    def _owns(self) -> bool:
        """Whether anything may run here: a group counts until each part was seen to be stopped."""
        return self._starting > 0 or any(
            actor.state.work is not None or not actor.state.all_stopped()
            for actor in self._actors.values()
        )

    def _booted(self) -> None:
        """What could not be probed while the machine was booting may answer now."""
        for actor in self._actors.values():
            if actor.state.phase == "unknown" and actor.state.action == 0:
                actor.send(ProbeNow())
        self._reporter.changed.set()

    def _reconfigured(self) -> None:
        """The cluster file is another one now."""
        self._allow_descriptors()
        self._groups.reconfigured()
        self._releases.reconfigured()
        self._roles.reconfigured()
        self._rehearsals.changed()
        self._reporter.changed.set()

    def _allow_descriptors(self) -> None:
        """Each running program takes one, and each group some more while it starts."""
        groups = self._rt.cluster.groups.values()
        allow_descriptors(sum(len(group.resources) + 2 * MAX_CHECKS for group in groups))

    def _group_changed(self) -> None:
        if not self._reviews:
            self._reviews = True
            asyncio.get_running_loop().call_soon(self._review_groups)
        if not self._owns():
            self._watchdog.idle()
        self._leaving.group_changed()
        self._roles.changed()

    def _review_groups(self) -> None:
        """After the step that changed a group, and once for all that changed together."""
        self._reviews = False
        self._groups.renew()
        self._reporter.group_changed()
        self._rehearsals.changed()

    def _lease_polled(self, valid_until: float) -> None:
        now = monotonic()
        self._watchdog.tick(valid_until, now, owns=self._owns())
        if self._last_pet is not None:
            self._last_pet.cancel()
            self._last_pet = None
        at = self._watchdog.last_pet(valid_until)
        if at is not None and at > now:
            loop = asyncio.get_running_loop()
            self._last_pet = loop.call_later(at - now, self._lease_polled, valid_until)

    def _on_pulse(self, pulse: Pulse) -> None:
        if not isinstance(pulse, MonitorPulse):
            return
        if (pulse.node, pulse.boot) != (self._rt.place, self._rt.boot):
            reason = f"a pulse of {pulse.node}, boot {pulse.boot}"
            self._rt.rejects.reject(subjects.pulse(self._rt.place), "stale", reason)
            return
        if pulse.service == "monitor":
            self._reporter.turns.heard_other(monotonic())
        self._reconnections.monitored(pulse)
        self._rehearsals.heard(pulse.signals)
        self._failures.heard(pulse)

    def _record_lapse(self) -> None:
        """After a stall, systemd may end this service before it has noticed the lease's end."""
        states = (one.state for one in self._actors.values() if one.state.boot == self._rt.boot)
        ran = any(one.may_run for state in states for one in state.resources.values())
        if ran and not self._lease.tenure.held:
            self._lease_changed("lost", LEASE_PASSED, Code.LEASE_PASSED)

    def _lease_changed(
        self, change: Literal["acquired", "lost"], why: str = LOST, code: SentCode = UNSET
    ) -> None:
        """Say so, and if it is lost stop the groups. The signal is what everything follows from."""
        held = change == "acquired"
        place, boot, term = self._rt.place, self._rt.boot, self._lease.term
        reason = f"a majority of voters granted term {term}" if held else why
        signal = HealthSignal(
            layer=Layer.NETWORK,
            node=place,
            observer=place,
            probe=ProbeName.LEASE,
            state=Health.OK if held else Health.FAILED,
            previous=Health.FAILED if held else Health.OK,
            reason=reason,
        )
        seen = self._emit(signal, None, None)
        if held:
            ttl = self._rt.timing.ttl
            acquired = LeaseAcquired(node=place, boot=boot, term=term, ttl=ttl)
            self._emit(acquired, seen, seen)
        else:
            lost = self._emit(
                LeaseLost(node=place, boot=boot, term=term, reason=reason), seen, seen
            )
            for actor in self._actors.values():
                actor.send(LeaseEnded(lost, seen, reason, code))
        _log.warning("lease %s: %s", change, reason)
        self._roles.changed()
        self._reporter.changed.set()

    def _emit(self, data: EventData, incident: str | None, cause: str | None) -> str:
        draft = Draft(
            id=uuid7(),
            data=data,
            entity=node_entity(self._rt.place),
            incident=incident,
            cause=cause,
        )
        self._emitter.emit(draft)
        return draft.id
