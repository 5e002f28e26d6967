"""What must hold after every step, judged by what is true and not by what the cores believe."""

from collections.abc import Callable
from typing import TYPE_CHECKING

import msgspec

from holdfast.events import Draft
from holdfast.events.audit import verify_causes
from holdfast.events.envelope import Envelope
from holdfast.events.ownership import LeaseRevoked
from holdfast.events.registry import event_name, event_type
from holdfast.failover_decider.core import decide as decider_core
from holdfast.failover_decider.core.messages import (
    Effect,
    FenceDone,
    Input,
    LeaderSeen,
    OrderAnswered,
    PulseHeard,
    RecordSeen,
    Reject,
    RunFence,
    SendOrder,
    VoteReceived,
    Write,
)
from holdfast.failover_decider.core.nodes.restraint import limit
from holdfast.lease import LEADER_LEASE, Answer, node_lease
from holdfast.ownership import OwnershipRecord, Phase
from holdfast.recovery.core import decide as recovery_core
from holdfast.recovery.core.messages import Effect as RecoveryEffect
from holdfast.recovery.core.messages import Input as RecoveryInput
from holdfast.recovery.core.messages import OrderReceived, Refuse, Reply, RunAction, SignalReceived
from holdfast.structs import replace
from holdfast.wire import Claim, Release, Renew
from tests.simulation.simulator.machine import Process
from tests.simulation.simulator.outlive import Workloads
from tests.simulation.simulator.people.reboots import said_goodbye
from tests.simulation.simulator.places import Place, Service
from tests.simulation.simulator.policy_invariants import PolicyBroken, PolicyInvariants
from tests.simulation.simulator.violation import Violation

if TYPE_CHECKING:
    from tests.simulation.simulator.decider import DeciderService
    from tests.simulation.simulator.recovery import Actor, RecoveryService
    from tests.simulation.simulator.world import World

REPEAT = 0.02
"""The share of messages that are given to a core a second time, to see that nothing changes."""
MESSAGES = frozenset({PulseHeard, LeaderSeen, VoteReceived, OrderAnswered, RecordSeen, FenceDone})
SIDE_EFFECTS = {Phase.STARTING: "start", Phase.STOPPING: "stop"}


class Invariants:
    """Watches the whole world; raises Violation."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._policies = PolicyInvariants(world)
        self._ballots: dict[str, dict[tuple[str, str], dict[str, float]]] = {}
        """Per lease and holder's boot: which voter promised it last, and at what true time."""
        self._epochs: dict[str, int] = {}
        self._steps: dict[str, OwnershipRecord] = {}
        self._starts: dict[tuple[str, int], tuple[str | None, str | None]] = {}
        self._started: dict[str, tuple[int, str]] = {}
        self._epochs: dict[tuple[str, str], int] = {}
        self._taken: set[tuple[str, str, int]] = set()
        self._offs: dict[DeciderService, dict[str, float]] = {}
        """When each decider's process ordered which host off."""
        self._workloads = Workloads(world, self._steps)

    # --- leases ---------------------------------------------------------------------------

    def on_vote(self, voter: Service, request: Renew | Claim | Release, result: Answer) -> None:
        """Remember who truly promised what to whom."""
        if result.vote.granted and not isinstance(request, Release):
            term, name = result.vote.stored, voter.place.name
            of_lease = self._ballots.setdefault(term.lease, {})
            mine = dict(of_lease.get((term.holder, term.boot), {}))
            for ballots in of_lease.values():
                ballots.pop(name, None)
            longer = max(0.0, result.vote.promised - self._world.timing.ttl)
            before = of_lease.setdefault((term.holder, term.boot), {})
            before[name] = max(self._world.engine.now + longer, mine.get(name, 0.0))

    def _supported(self, lease: str, place: Place, ttl: float) -> bool:
        """Whether a majority's promise to this boot of a place cannot have run out yet."""
        ballots = self._ballots.get(lease, {}).get((place.name, place.boot), {})
        since = self._world.engine.now - ttl * 1.05
        fresh = {voter for voter, at in ballots.items() if at >= since}
        lists = filter(None, [self._world.file.cluster.voters, self._world.next_voters])
        return any(2 * len(fresh & {*voters}) > len(voters) for voters in lists)

    def _must_lead(self, decider: DeciderService, what: str) -> None:
        if not self._supported(LEADER_LEASE, decider.place, self._world.timing.leader_ttl):
            raise Violation("I3", f"{decider.place.name} {what} without a majority behind it")

    # --- deciders -------------------------------------------------------------------------

    def on_decided(self, decider: DeciderService, happened: Input, effects: list[Effect]) -> None:
        """One leader at a time, its effects allowed, its steps idempotent."""
        state = decider.state
        if effects and state.leading and state.leadership.valid(decider.clock()):
            self._alone(decider)
        for effect in effects:
            match effect:
                case SendOrder():
                    self._must_lead(decider, "sends an order")
                    self._ordered(effect)
                case Write():
                    self._must_lead(decider, "changes ownership")
                    self._policy(self._policies.on_write, state, effect.record)
                case _:
                    pass
        if type(happened) in MESSAGES and self._world.chance.random() < REPEAT:
            now = decider.clock()
            again, more = decider_core.decide(state, happened, now, self._world.mint)
            more = [effect for effect in more if not isinstance(effect, Reject)]
            if again != state or more:
                kind = type(happened).__name__
                raise Violation("I8", f"{kind} at {decider.place.name} repeated: {more or 'state'}")

    def _alone(self, decider: DeciderService) -> None:
        for name in self._world.voters:
            other = self._world.decider(name)
            if other is None or other is decider or not other.state.leading:
                continue
            if other.state.leadership.valid(other.clock()):
                raise Violation("I3", f"{decider.place.name} and {name} lead at once")

    def _ordered(self, effect: SendOrder) -> None:
        order = effect.order
        if order.action == "discard":
            return  # it starts and stops nothing
        stored = self._steps.get(order.intent)
        if stored is None:
            if order.action == "stop" and order.epoch < self._epochs.get(order.group, 0):
                return  # a former owner is stopped on the ground of the later epoch's record
            raise Violation(
                "I9", f"{order.action} of {order.group} was ordered before it was stored"
            )
        wanted = (stored.group, stored.epoch, stored.owner, stored.boot)
        action = SIDE_EFFECTS.get(stored.phase)
        if stored.migration == "preparing":
            wanted, action = (*wanted[:2], stored.intent.target, order.boot), "receive"
        if wanted != (order.group, order.epoch, order.node, order.boot):
            raise Violation("I2", f"an order says {order}, but stored is {stored}")
        if action != order.action:
            raise Violation("I9", f"{order.action} is not what {stored.phase} calls for")

    def on_power_cut(self, asker: DeciderService, run: RunFence) -> None:
        """I6 where it acts: no boot is cut off that the order does not name, if that is known."""
        known, boot = asker.state.nodes[run.node].boot, self._world.places[run.node].boot
        if asker.alive and known == boot != run.boot:
            raise Violation("I6", f"{boot} of {run.node} is cut off by an order for {run.boot}")
        if asker.alive and asker.clock() > run.not_after + self._world.slowest_tick:
            raise Violation("I6", f"an order to cut off {run.node} acts after its expiry")

    def on_fence(self, asker: DeciderService, run: RunFence) -> None:
        """I3, I6 and I9 of a fence order."""
        node, boot = run.node, run.boot
        if run.action != "off":
            return
        self._must_lead(asker, f"fences {node}")
        records = [record for record, _ in self._world.store.current.values()]
        fencing = [(r.owner, r.boot) for r in records if r.phase == Phase.FENCING]
        if (node, boot) not in fencing:
            raise Violation("I9", f"no stored intent says to fence {boot} of {node}")
        if said_goodbye(asker.state, node, records):
            raise Violation("goodbye", f"{node} shut down in order, and is fenced for it")
        self._not_too_many(asker, node)
        self._not_in_vain(asker, node, records)

    def _not_in_vain(
        self, asker: DeciderService, node: str, records: list[OwnershipRecord]
    ) -> None:
        """Unless an operator allows it, some other node of its groups is heard and has a lease."""
        views, groups = asker.state.nodes, asker.state.cluster.groups
        others = {n for r in records if r.owner == node for n in groups[r.group].nodes} - {node}
        heard = [views[n].recovery for n in others if views[n].suspicion is None]
        suspicion = views[node].suspicion
        if not any(one and one.lease_valid for one in heard) and not suspicion.allowed:
            raise Violation("in vain", f"{node} is fenced, and no other node can run its groups")

    def _not_too_many(self, asker: DeciderService, node: str) -> None:
        """I6: mass fencing is held, unless an operator allows it."""
        now, window = self._world.engine.now, 0.98 * self._world.file.cluster.fence_window
        mine = {n: at for n, at in self._offs.get(asker, {}).items() if now - at < window}
        self._offs[asker] = {**mine, node: now}
        suspicion = asker.state.nodes[node].suspicion
        allowed = suspicion is not None and suspicion.allowed
        if node not in mine and len(mine) >= limit(self._world.file) and not allowed:
            others = ", ".join(mine)
            raise Violation("I6", f"{asker.place.name} fences {node} right after {others}")

    def on_pet(self, place: Place, timeout: float) -> None:
        """What a watchdog is granted, a majority must have promised."""
        lasts = self._world.timing.ttl - timeout
        if not self._supported(node_lease(place.name), place, lasts):
            raise Violation("I3", f"the watchdog of {place.name} is petted beyond its lease")

    def on_stored(self, old: OwnershipRecord | None, new: OwnershipRecord) -> None:
        """I2 in the bucket; and nobody may run what is about to be started."""
        if old is not None and replace(new, event=old.event) == old:
            return  # a new leader made sure that it is the latest
        if old is not None and new.epoch < old.epoch:
            raise Violation("I2", f"the epoch of {new.group} falls from {old.epoch} to {new.epoch}")
        moved = old is None or (new.owner, new.boot) != (old.owner, old.boot)
        if old is not None and new.owner == old.owner and new.phase == Phase.STOPPING:
            moved = False  # whatever boot it runs by now: it is emptied, and nothing is given to it
        if new.owner is not None and moved and new.epoch <= (old.epoch if old else 0):
            raise Violation("I2", f"{new.group} changes its owner within epoch {new.epoch}")
        self._epochs[new.group] = new.epoch
        if old is not None:
            self._policy(self._policies.on_stored, old, new)
        if new.intent is not None and not (new.intent.live and new.phase == Phase.FENCING):
            self._steps[new.intent.step] = new
        if new.phase == Phase.ACTIVE and (new.owner, new.group, new.epoch) not in self._taken:
            raise Violation("I9", f"{new.group} is active on {new.owner}, which never started it")
        goes_on = new.migration == "arrived" and old is not None and old.epoch == new.epoch
        if new.phase == Phase.STARTING and not goes_on:
            self._starts[new.group, new.epoch] = (new.owner, new.boot)
            for machine in self._world.machines.values():
                for process in machine.of(new.group):
                    if self._runs(process):
                        text = f"{new.group} is given to {new.owner} while {process.host} runs it"
                        raise Violation("I4", text)

    def on_emitted(self, place: Place, draft: Draft) -> None:
        """Policies are kept, and a lease that was taken away is not believed in any more."""
        decider = self._world.decider(place.name)
        if decider is not None:
            self._policy(self._policies.on_decision, decider.state, draft)
        if not isinstance(draft.data, LeaseRevoked):
            return
        self._true(draft.data)
        recovery = self._world.recovery(draft.data.node)
        if recovery is None or recovery.place.boot != draft.data.boot:
            return
        if recovery.holder.valid(recovery.clock()):
            raise Violation("I3", f"{draft.data.node} holds the lease that {place.name} took away")

    def _true(self, revoked: LeaseRevoked) -> None:
        """What is said to be off is off, but for a device that lies.

        A node with a watchdog may live: it stopped everything in time, and then disarmed it.
        """
        place = self._world.places[revoked.node]
        lies = revoked.node in self._world.fences.lies_off
        runs = place.powered and place.boot == revoked.boot and not lies
        if revoked.proof == "fenced_off" and runs:
            raise Violation("I4", f"{revoked.boot} of {revoked.node} is called off, and runs on")

    def _policy(self, check: Callable[..., None], *about: object) -> None:
        try:
            check(*about)
        except PolicyBroken as broken:
            raise Violation(f"policy {broken.name}", str(broken)) from broken

    # --- hands and machines ---------------------------------------------------------------

    def _runs(self, process: Process) -> bool:
        """In a lease-only cluster a host that stands still runs nothing: when it goes on, its dead
        man's switch is the first to act. With fence devices it must be off, still or not."""
        place = self._world.places[process.host]
        return process.alive and not (self._world.lease_only and place.paused)

    def on_spawned(self, process: Process) -> None:
        """I1, I2, I3 and I9 at the moment when something truly starts."""
        group, epoch, where = process.group, process.epoch, process.boot
        for machine in self._world.machines.values():
            for other in machine.of(group):
                if other is process or not self._runs(other):
                    continue
                if other.host != process.host:
                    text = f"{group} runs on {other.host} (epoch {other.epoch}) and {process.host}"
                    raise Violation("I1", f"{text} (epoch {epoch})")
                if other.resource == process.resource:
                    raise Violation("I1", f"{group}/{other.resource} runs twice on {other.host}")
        before, there = self._started.get(group, (0, where))
        if epoch < before or (epoch == before and there != where):
            raise Violation("I2", f"{group} is started at epoch {epoch} after {before} on {there}")
        self._started[group] = (epoch, where)
        if self._starts.get((group, epoch)) != (process.host, process.boot):
            raise Violation("I9", f"no stored intent starts {group} at epoch {epoch} on {where}")
        place, recovery = self._world.places[process.host], self._world.recovery(process.host)
        if recovery is not None and recovery.leaving:
            raise Violation("goodbye", f"{group} is started on {place.name}, which shuts down")
        timer = self._world.machines[process.host].timer
        if timer is not None and not timer.armed:
            raise Violation("I3", f"{place.name} starts {group} without its watchdog")
        if not self._supported(node_lease(place.name), place, self._world.timing.ttl):
            raise Violation(
                "I3", f"{place.name} starts {group} without a majority behind its lease"
            )

    def on_recovery(
        self,
        recovery: RecoveryService,
        actor: Actor,
        event: RecoveryInput,
        effects: list[RecoveryEffect],
    ) -> None:
        """I4, I2, I8 and I10 of a group's core."""
        state, place = actor.state, recovery.place
        self._workloads.on_turn(recovery, actor, event)
        if effects:
            for process in self._world.machines[place.name].of(state.group):
                known = state.resource(process.resource)
                if "stopped" in (state.phase, known.state):
                    text = f"{state.group}/{process.resource} is called stopped and runs"
                    raise Violation("I4", f"{text} on {place.name}")
            if state.epoch < self._epochs.get((place.name, state.group), 0):
                raise Violation("I2", f"{place.name} forgot an epoch of {state.group}")
        if isinstance(event, OrderReceived) and any(isinstance(e, RunAction) for e in effects):
            order = event.order
            if recovery.clock() > order.not_after or order.boot != place.boot:
                raise Violation("I6", f"{place.name} obeys an order that is over: {order}")
            least = self._epochs.get((place.name, state.group), 0) + (order.action == "start")
            if order.epoch < least and order.action != "discard":
                raise Violation("I2", f"{place.name} obeys an order of a past epoch: {order}")
        if isinstance(event, OrderReceived | SignalReceived) and self._world.chance.random() < 0.2:
            now = recovery.clock()
            again, more = recovery_core.decide(actor.plan, state, event, now, self._world.mint)
            if again != state or any(not isinstance(e, Reply | Refuse) for e in more):
                raise Violation("I8", f"{type(event).__name__} at {place.name} repeated: {more}")

    def on_journal(self, place: Place, group: str, epoch: int) -> None:
        """What is on disk is not forgotten."""
        self._epochs[place.name, group] = epoch
        self._taken.add((place.name, group, epoch))

    def forget(self, place: Place) -> None:
        """A lost disk takes the highest epochs with it."""
        self._epochs = {key: e for key, e in self._epochs.items() if key[0] != place.name}

    def on_action(self, recovery: RecoveryService, actor: Actor, action: RunAction) -> None:
        """I9: what touches the machine is in the journal first. I10: it stops nothing unbidden."""
        if action.verb == "verify":
            return
        if recovery.place.journal.get(action.group) != msgspec.json.encode(actor.state):
            raise Violation("I9", f"{action.verb} of {action.group} begins before it is stored")
        if action.verb == "start":
            self._world.guests.on_start(recovery.place, action.group, action.move)
        if action.verb == "stop":
            self._workloads.on_stop(recovery, actor, action)

    def on_dead_man(self, recovery: RecoveryService) -> None:
        """I10 of the last resort."""
        self._workloads.on_dead_man(recovery)

    # --- the record -----------------------------------------------------------------------

    def check_record(self) -> None:
        """I7: every action descends from a signal or a request."""
        for finding in verify_causes(map(sealed, self._world.drafts)):
            raise Violation("I7", f"{finding.kind}: {finding.detail}")


def sealed(emitted: tuple[str, Draft]) -> Envelope:
    """The event as on the record, but for the chain, which is not simulated."""
    source, draft = emitted
    return Envelope(
        id=draft.id,
        source=source,
        type=event_type(draft.data),
        subject=draft.entity,
        time="",
        dataschema=event_name(draft.data),
        correlationid=draft.correlation,
        causationid=draft.cause,
        sequence="",
        previoushash="",
        hash="",
        data=msgspec.Raw(msgspec.json.encode(draft.data)),
    )
