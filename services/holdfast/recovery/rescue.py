"""Recovery during a rescue: the mark takes the place of the decider and of the lease.

The groups have their usual actors and journal. A rescued group is started, and a resource that ends
is restarted. Every other group is stopped.
"""

import asyncio
import contextlib
import logging
import math
import os
from typing import Literal

from holdfast.clock import monotonic
from holdfast.config.check import longest_watchdog
from holdfast.events import Health, Layer
from holdfast.events.fields import resource_entity
from holdfast.ids import uuid7
from holdfast.kinds import registry
from holdfast.kinds.ocf import times
from holdfast.kinds.volume.served import sockets
from holdfast.local import shutdown
from holdfast.local.stopping import end, unless_stopping
from holdfast.probes import ProbeName
from holdfast.recovery.core.messages import OrderReceived, SignalReceived
from holdfast.recovery.shell.emitter import Emitter
from holdfast.recovery.shell.groups.actor import Actor
from holdfast.recovery.shell.groups.builder import Builder
from holdfast.recovery.shell.groups.manager import all_plans
from holdfast.recovery.shell.journal import Journal
from holdfast.recovery.shell.lease.watchdog import Watchdog
from holdfast.recovery.shell.lease.watchdog_device import device
from holdfast.recovery.shell.lifecycle import Booting
from holdfast.recovery.shell.maintenance import Maintenance
from holdfast.recovery.shell.roles import Roles
from holdfast.rescue import files
from holdfast.rescue.mark import PROGRESS, Progress
from holdfast.rescue.orders import StorageSocket
from holdfast.rescue.runtime import Standalone, log_event
from holdfast.timing import LONGEST_TTL, backoff
from holdfast.wire import Order, SignalSummary, WatchedResource
from holdfast.workloads.deadman import DeadMan
from holdfast.workloads.launcher import forbid_posix_spawn

POLL = 0.25
FIRST_PAUSE, LONGEST_PAUSE = 5.0, 120.0
PATIENCE = 3600.0
"""Seconds that a start may take beyond its time-out while it lives: there is no other node."""

_log = logging.getLogger("holdfast.recovery")


async def main(rt: Standalone) -> None:
    """Until the service is stopped. The groups stop only with the machine (I10)."""
    forbid_posix_spawn()
    await times.learn(rt.cluster, rt.place)
    await RescuedHost(rt).run()


class RescuedHost:
    """The groups of this host. Raises JournalError."""

    def __init__(self, rt: Standalone) -> None:
        self._rt, self._wanted = rt, rt.mark.running()
        self._booting = Booting()
        self._problems: dict[str, str] = {}
        journal, dead_man = Journal(rt.state), DeadMan()
        dead_man.arm(math.inf)
        emitter = Emitter(log_event, lambda kind, why: _log.error("%s order: %s", kind, why))
        self._actors: dict[str, Actor] = {}
        self._roles = Roles(rt, self._actors, lambda: monotonic() + LONGEST_TTL, emitter)
        builder = Builder(
            bus=StorageSocket(rt.state.parent),
            journal=journal,
            dead_man=dead_man,
            emitter=emitter,
            changed=self._roles.changed,
            maintenance=Maintenance(rt.place, rt.boot, monotonic()),
            sockets=lambda: sockets(rt.cluster, rt.place, rt.state.parent),
            booted=self._booting.over,
            cluster=lambda: rt.cluster,
            secrets=rt.secrets,
        )
        for name, plan in all_plans(rt.cluster, rt.place, rt.boot, journal).items():
            self._actors[name] = builder.actor(plan, lease_lasts=True)

    async def run(self) -> None:
        """Until the service is stopped."""
        await self._booting.poll()
        async with asyncio.TaskGroup() as group:
            beside = [self._report(), self._roles.run(), self._roles.answer(), self._pet()]
            beside += [actor.run() for actor in self._actors.values()]
            tasks = [group.create_task(one) for one in beside]
            await unless_stopping(self._rt.stopping, self._keep_all(), "groups")
            await self._rt.stopping.wait()
            if await shutdown.under_way(asked_to_end=True):
                await asyncio.gather(*(self._order(one, "stop") for one in self._actors.values()))
            await end(*tasks)

    async def _keep_all(self) -> None:
        await self._booting.wait(lambda: None)
        await asyncio.gather(*map(self._keep, self._actors.values()))

    async def _keep(self, actor: Actor) -> None:
        name, failures = actor.plan.group, 0
        while True:
            await self._until_due(actor)
            began = monotonic()
            if name not in self._wanted:
                if await self._order(actor, "stop"):
                    return
            elif self._phase(actor) == "active" or await self._order(actor, "start"):
                await self._watch(actor)
            failures = 0 if monotonic() - began > LONGEST_PAUSE else failures
            await asyncio.sleep(backoff(FIRST_PAUSE, LONGEST_PAUSE, failures))
            failures += 1

    async def _until_due(self, actor: Actor) -> None:
        """Until the group's last job has ended, and the rescued groups that it requires run."""
        name = actor.plan.group
        required = self._rt.cluster.groups[name].requires if name in self._wanted else []
        first = [self._actors[one] for one in required if one in self._wanted]
        while True:
            await asyncio.sleep(POLL)
            rests = actor.state.work is None or name not in self._wanted
            if rests and all(self._phase(one) == "active" for one in first):
                return

    def _phase(self, actor: Actor) -> str:
        """What the old cluster or an earlier boot started does not count as rescued."""
        rescue, state = self._wanted.get(actor.plan.group), actor.state
        old = state.boot != self._rt.boot or (rescue is not None and state.epoch < rescue.epoch)
        return "unknown" if old else state.phase

    async def _order(self, actor: Actor, action: Literal["start", "stop"]) -> bool:
        """Whether it has succeeded. The actor limits the time of each action."""
        name, intent, epoch = actor.plan.group, uuid7(), actor.state.epoch
        order = Order(
            action=action,
            group=name,
            node=self._rt.place,
            boot=self._rt.boot,
            epoch=max(epoch + 1, self._wanted[name].epoch) if action == "start" else epoch,
            intent=intent,
            incident=intent,
            cause=intent,
            not_after=monotonic() + 86_400,
            leader_term=0,
            patience=PATIENCE,
        )
        while True:
            reply = await actor.order(OrderReceived(order, math.inf))
            if reply is not None and (reply.done or not reply.accepted):
                self._problems[name] = reply.error
                return not reply.error
            await asyncio.sleep(POLL)

    async def _watch(self, actor: Actor) -> None:
        """Until local recovery gives the group up."""
        watchers: dict[WatchedResource, asyncio.Task[None]] = {}
        try:
            while actor.state.phase in ("active", "recovering"):
                await end(*(watchers.pop(one) for one in watchers.keys() - actor.watched()))
                for one in actor.watched() - watchers.keys():
                    watchers[one] = asyncio.create_task(self._restart_if_ended(actor, one))
                await asyncio.sleep(POLL)
            self._problems[actor.plan.group] = actor.state.reason
        finally:
            await end(*watchers.values())

    async def _restart_if_ended(self, actor: Actor, watched: WatchedResource) -> None:
        """Checks do not run: only the monitor can tell a slow resource from a broken one."""
        config, failure = actor.plan.resources[watched.resource], ""

        def seen(health: Health, reason: str) -> None:
            nonlocal failure
            failure = reason if health is Health.FAILED else ""

        async with asyncio.TaskGroup() as group:
            if registry.complete(config):
                known = actor.state.resource(watched.resource)
                group.create_task(registry.watcher(config.on_node(self._rt.place), known).run(seen))
            while True:
                await asyncio.sleep(4 * POLL)
                if watched.pid and not os.access(f"/proc/{watched.pid}", os.F_OK):
                    failure = "its process has ended"
                if failure and not await shutdown.under_way():
                    actor.offer(SignalReceived(self._signal(watched, failure)))

    def _signal(self, watched: WatchedResource, reason: str) -> SignalSummary:
        event = uuid7()
        return SignalSummary(
            entity=resource_entity(watched.group, watched.resource),
            node=self._rt.place,
            layer=Layer.APPLICATION,
            probe=ProbeName.PROCESS,
            state=Health.FAILED,
            reason=reason,
            event=event,
            incident=event,
            since=monotonic(),
            instance=watched.instance,
        )

    async def _report(self) -> None:
        rt, stored = self._rt, None
        while True:
            await asyncio.sleep(POLL)
            phases = {name: self._phase(actor) for name, actor in self._actors.items()}
            problems = {name: text for name, text in self._problems.items() if text}
            now = Progress(mark=rt.mark.id, boot=rt.boot, phases=phases, problems=problems)
            if now != stored:
                with contextlib.suppress(OSError):  # the journal logs a disk that is full
                    await asyncio.to_thread(files.store, rt.state.parent / PROGRESS, now)
                    stored = now

    async def _pet(self) -> None:
        """Disarm a watchdog that the last process left armed, or pet one that cannot be."""
        config = self._rt.cluster.nodes[self._rt.place].watchdog
        if config is None:
            return
        timeout = config.timeout or longest_watchdog(self._rt.cluster)
        watchdog = Watchdog(device(config.device), timeout)
        watchdog.arm(math.inf, monotonic(), owns=False)
        while True:
            watchdog.idle()
            watchdog.tick(math.inf, monotonic(), owns=False)
            await asyncio.sleep(POLL)
