"""Builds a group's actor, with its kinds and wrappers, from the plan and the journal."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from weakref import WeakSet, WeakValueDictionary

from holdfast import clock
from holdfast.bus.bus import Bus
from holdfast.config.model import ClusterFile, Resource
from holdfast.kinds import registry
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.adoptable import Adoptable, unmanaged
from holdfast.kinds.base import Announcing, Kind
from holdfast.kinds.site import Site
from holdfast.recovery.core.messages import Resumed, Spawned
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.core.state import GroupState, blank
from holdfast.recovery.shell.emitter import Emitter
from holdfast.recovery.shell.groups.actor import Actor, Inputs
from holdfast.recovery.shell.groups.executor import Executor
from holdfast.recovery.shell.groups.footprints import FootprintTracker
from holdfast.recovery.shell.groups.strays import Sweeper
from holdfast.recovery.shell.groups.wrappers import ChangedKind, ConfirmedKind, UnmanagedKind
from holdfast.recovery.shell.journal import Journal
from holdfast.recovery.shell.maintenance import Maintenance
from holdfast.recovery.shell.turns import Turns
from holdfast.rescue.orders import StorageSocket
from holdfast.structs import replace
from holdfast.workloads.deadman import DeadMan


class Builder:
    """What all groups of the node share."""

    def __init__(
        self,
        *,
        bus: Bus | StorageSocket,
        journal: Journal,
        dead_man: DeadMan,
        emitter: Emitter,
        changed: Callable[[], None],
        maintenance: Maintenance,
        sockets: Callable[[], dict[str, str]],
        booted: asyncio.Event | None = None,
        unwatched: Callable[[str], Awaitable[None]] | None = None,
        cluster: Callable[[], ClusterFile] | None = None,
        secrets: Path | None = None,
    ) -> None:
        """`sockets`: where this node serves its volumes, by the cluster file in use."""
        self._bus, self._journal, self._dead_man = bus, journal, dead_man
        self._emitter, self._changed, self._maintenance = emitter, changed, maintenance
        self._sockets, self._booted, self._unwatched = sockets, booted, unwatched
        self._cluster, self._secrets = cluster, secrets
        self._addresses: dict[object, tuple[AddressResource, Kind]] = {}
        self._turns = Turns()
        self._announcing: WeakSet[Announcing] = WeakSet()
        self._trackers: dict[str, list[FootprintTracker]] = {}
        """Of each group's newest actor."""
        self._actors: WeakValueDictionary[str, Actor] = WeakValueDictionary()
        """Each group's newest actor."""

    def announce(self) -> None:
        """Tell the network again what runs here."""
        for kind in self._announcing:
            kind.announce()

    def actor(self, plan: GroupPlan, *, lease_lasts: bool, known: bool = False) -> Actor:
        """A group as the journal left it. What it may have left running is held at once.

        `known`: this run of the service has seen to it before, so nothing is found running.
        """
        state = self._journal.load(plan.group) or blank(plan.group, plan.names)
        inputs = Inputs()
        kinds: dict[str, Kind] = {
            n: self._kind(plan, n, c, inputs.send) for n, c in plan.resources.items()
        }
        kept = {**plan.resources, **plan.former}
        for name, config in plan.former.items():
            former = self._kind(plan, name, config, inputs.send)
            kinds[name] = ChangedKind(former, kinds[name], self._forgetting(plan, name, kept))
        for tracker in self._trackers.pop(plan.group, []):
            tracker.pause()
        kinds = {name: self._confirmed(plan, name, kind) for name, kind in kinds.items()}
        executor = Executor(kinds, plan.resources, plan.node, self._turns, plan.storage)
        actor = Actor(
            plan,
            state,
            inputs,
            executor,
            self._journal,
            self._emitter,
            self._changed,
            lambda: self._maintenance.until(plan.group),
            self._booted,
            self._unwatched,
            lambda: self._users(plan.group),
        )
        self._actors[plan.group] = actor
        resumed = self._resumed(plan, state, kinds, lease_lasts=lease_lasts)
        actor.send(replace(resumed, alive=frozenset()) if known else resumed)
        return actor

    def _users(self, group: str) -> list[Sweeper]:
        """The sweepers of the groups that may use this group's data."""
        configured = self._cluster().groups if self._cluster else self._actors
        return [
            actor.sweeper
            for name, actor in self._actors.items()
            if name in configured and group in actor.plan.may_use
        ]

    def _resumed(
        self, plan: GroupPlan, state: GroupState, kinds: dict[str, Kind], *, lease_lasts: bool
    ) -> Resumed:
        alive = set()
        arrived = state.boot == plan.boot and state.held_arrival() is not None
        for name, kind in kinds.items():
            known = state.resource(name)
            kind.hold(known if state.boot == plan.boot else replace(known, earlier=True))
            if arrived and name in plan.discarding and isinstance(kind, ConfirmedKind):
                kind.hold_arrival(known)
            # Of what has no process nobody has checked whether it runs: the monitor will.
            if known.state == "running" and known.pid and kind.alive(known):
                alive.add(name)
        return Resumed(boot=plan.boot, adopt=lease_lasts, alive=frozenset(alive))

    def _confirmed(self, plan: GroupPlan, name: str, kind: Kind) -> Kind:
        """The kind behind the rule for all stops, unless Holdfast must not touch the resource."""
        config = plan.resources[name]
        if unmanaged(config):
            return kind
        claims = config.on_node(plan.node).claims()
        tracker = FootprintTracker(kind, claims, self._journal, f"{plan.group}.{name}", plan.boot)
        self._trackers.setdefault(plan.group, []).append(tracker)
        return ConfirmedKind(kind, tracker, self._dead_man, f"{plan.group}/{name}")

    def _forgetting(
        self, plan: GroupPlan, name: str, kept: dict[str, Resource]
    ) -> Callable[[], Awaitable[None]]:
        async def forget() -> None:
            kept[name] = plan.resources[name]
            await asyncio.to_thread(self._journal.store_plan, plan.group, dict(kept))

        return forget

    def _kind(
        self, plan: GroupPlan, name: str, config: Resource, spawned: Callable[[Spawned], None]
    ) -> Kind:
        guest = plan.guest_of(name)
        site = Site(
            node=plan.node,
            boot=plan.boot,
            log=self._journal.logs / f"{plan.group}.{name}.log",
            dead_man=self._dead_man,
            spawned=spawned,
            bus=self._bus,
            volumes=self._sockets(),
            in_maintenance=lambda: self._maintenance.covers(plan.group, clock.monotonic()),
            guest=plan.resources[guest] if guest else None,
            screenshots=self._journal.screenshots,
            cluster=self._cluster,
            secrets=self._secrets,
        )
        kind = registry.make(config, site)
        if isinstance(kind, Announcing):
            self._announcing.add(kind)
        if unmanaged(config) and isinstance(kind, Adoptable):
            return UnmanagedKind(kind, self._dead_man, f"{plan.group}/{name}")
        if isinstance(config, AddressResource):
            return self._address(plan, name, config, kind)
        return kind

    def _address(self, plan: GroupPlan, name: str, config: AddressResource, kind: Kind) -> Kind:
        """The object that started an address keeps putting it back until it is told to stop, so
        it must outlive its actor when the cluster file changes."""
        key = (plan.group, name, config.ending())
        if key in self._addresses:
            was, running = self._addresses[key]
            kind = running if was == config else ChangedKind(running, kind, _nothing_to_forget)
        self._addresses[key] = config, kind
        return kind


async def _nothing_to_forget() -> None:
    """The journal keeps no former section of what is stopped in the same way."""
