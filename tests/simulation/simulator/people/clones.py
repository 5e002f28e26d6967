"""People copy hosts and boot the copies beside them; and they misconfigure fence agents.

A copy has the original's name, its votes as they were, hands that want its lease, and a cable to
wherever the original has one. It is booted while the original is well, so that both are heard, and
is switched off again before the end. Its world is drawn apart, and only in a share of the seeds.
"""

from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING, Any

import msgspec

from holdfast.lease import (
    HolderState,
    Seat,
    VoterState,
    answer,
    electorate,
    forgotten,
    node_lease,
)
from holdfast.wire import GroupReport, LeaseTerm, MonitorPulse, RecoveryPulse, Vote
from tests.simulation.simulator.decider import DeciderService, Request
from tests.simulation.simulator.fences import MISLEADS
from tests.simulation.simulator.places import Place, Service
from tests.simulation.simulator.violation import Violation

if TYPE_CHECKING:
    from tests.simulation.simulator.world import World

TRY_AGAIN, TRIES = 1.0, 30
LOOKS = 5


def has_clones(seed: int) -> bool:
    """The seeds in which they do so; the others are what they were."""
    return seed % 7 == 3


class Clones:
    """Plans one copy, a stall of its original, and an agent that errs."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._chance = Random(f"clones of {world.seed}")

    def plan(self) -> None:
        """In their share of the seeds."""
        if not has_clones(self._world.seed):
            return
        engine, chance = self._world.engine, self._chance
        name = chance.choice(list(self._world.file.nodes))
        engine.at(chance.uniform(8.0, 30.0), self._boot_copy, name, TRIES)
        if chance.random() < 0.6:
            engine.at(chance.uniform(3.0, 40.0), self._misconfigure)

    def _boot_copy(self, name: str, tries: int) -> None:
        world, place = self._world, self._world.places[name]
        well = place.powered and not place.paused and world.recovery(name) is not None
        if not well or world.network.cut or place.votes is None:
            if tries:
                world.engine.after(TRY_AGAIN, self._boot_copy, name, tries - 1)
            return
        copy = Copy(world, place)
        copy.boot()
        world.seen["a copy of a host"] += 1
        world.note(place, f"a copy of it is booted beside it, as {copy.place.boot}", fault=True)
        world.engine.after(self._chance.uniform(6.0, 12.0), self._stall, place)
        world.engine.at(max(world.engine.now + 5.0, self._chance.uniform(40.0, 58.0)), copy.end)

    def _stall(self, place: Place) -> None:
        """The original stands still for less than its lease: that moves nothing."""
        timing, recovery = self._world.timing, self._world.recovery(place.name)
        stall = self._chance.uniform(0.5, 0.8) * timing.stall
        lasts = recovery is None or recovery.holder.valid(
            recovery.clock() + stall + timing.stop_before
        )
        if self._world.lease_only and not lasts:
            return  # recovery frozen at the end of its lease: the risk that docs/fencing.md states
        services = [s for s in place.services.values() if s.alive]
        self._world.note(place, "its services stand still for a moment", fault=True)
        for service in services:
            service.freeze()
        self._world.engine.after(stall, _thaw, services)

    def _misconfigure(self) -> None:
        world, mode = self._world, self._world.fences.mode
        hosts = [name for name, node in world.file.nodes.items() if len(node.fence) == 1]
        if hosts:
            host = self._chance.choice(hosts)
            mode[host] = MISLEADS
            world.note(host, "its fence agent lacks its key, and ends with the code of off")
            lasts = self._chance.uniform(10.0, 25.0)
            world.engine.after(lasts, lambda: mode.pop(host, None))


def _thaw(services: list[Service]) -> None:
    for service in services:
        if service.frozen:
            service.thaw()


class Copy:
    """The second machine of a name: a voter and hands that have the first one's disk."""

    def __init__(self, world: World, original: Place) -> None:
        self._world, self._original = world, original
        self.place = Place(original.name, original.rate, host=True)
        self.place.boot, self.place.powered = f"{original.boot}-copy", True
        self.place.booted_at = world.engine.now
        self.recovery = CopiedRecovery(world, self.place, original)
        self.voter = CopiedVoter(world, self.place, original)
        self._seats: dict[Service, Seat] = {}

    def boot(self) -> None:
        """Its services start."""
        self._world.network.beside[self.place.name] = self.voter
        self._world.sits = self.sits
        self.recovery.start()
        self._look()

    def end(self) -> None:
        """Somebody switches it off."""
        self._world.note(self.place, "its copy is switched off")
        self.recovery.alive = self.voter.alive = False
        del self._world.network.beside[self.place.name]

    def sits(self, service: Service) -> bool:
        """Whether a voter of this name may vote."""
        if service.place.name != self.place.name:
            return True
        return not self._seat(service).objection(service.clock())

    def _seat(self, service: Service) -> Seat:
        if service not in self._seats:
            now, patience = service.clock(), self._world.timing.ttl
            # The original voted in this boot before; its copy is new.
            since = now if service is self.voter else now - patience
            seat = Seat(boot=service.place.boot, ttl=patience, since=since)
            self._seats[service] = seat
            self._meet(service)
        return self._seats[service]

    def _look(self) -> None:
        """Each asks under its own name whether another one answers."""
        for service in self._there():
            self._seat(service)
            self._meet(service)
        self._world.engine.after(self._world.timing.ttl / LOOKS, self._look)

    def _there(self) -> list[Service]:
        original = self._original.service("decider")
        return [s for s in (original, self.voter) if s is not None and s.alive and not s.frozen]

    def _meet(self, service: Service) -> None:
        others = [other for other in self._there() if other is not service]
        if not others:
            self._seats[service] = self._seats[service].alone(service.clock())
            return
        for one, other in ((service, others[0]), (others[0], service)):
            theirs = self._seats.get(other)
            settled = theirs is not None and theirs.settled(other.clock())
            if one in self._seats:
                before = self._seats[one]
                now = one.clock()
                self._seats[one] = before.meets(other.place.boot, now, settled=settled)
                if self._seats[one].met != before.met:
                    self._forget(one)

    def _forget(self, service: Service) -> None:
        if isinstance(service, DeciderService):
            service.make_way()
        else:
            self.voter.state = forgotten(self.voter.state, service.clock())


class CopiedVoter(Service):
    """Votes as the original would, with what was on its disk when that was copied."""

    def __init__(self, world: World, place: Place, original: Place) -> None:
        super().__init__(world, place)
        # If it heard all that the original hears, it would always vote alike.
        self._misses = Random(f"link of {world.seed}").choice(list(world.places))
        stored = msgspec.json.decode(original.votes or b"[]", type=list[LeaseTerm])
        self.state = VoterState(
            name=place.name,
            started=self.clock(),
            max_ttl=world.timing.ttl,
            electorate=electorate(world.voters),
            terms={term.lease: term for term in stored},
        )

    def vote(self, request: Request, asker: Service, back: Callable[[Vote], None]) -> None:
        """A request reaches whoever answers under the name."""
        if asker.place.name == self._misses and asker.place is not self.place:
            return
        if self.world.sits(self):
            result = answer(self.state, request, self.clock())
            self.state = result.state
            self.world.seen["a copy votes"] += result.vote.granted
            self._one_vote(request.lease)
            self.world.invariants.on_vote(self, request, result)
            self.world.network.reply(self.place.name, asker, back, result.vote)

    def _one_vote(self, lease: str) -> None:
        """Two majorities must share a voter: that helps only if a name makes one promise."""
        original = self.world.decider(self.place.name)
        if original is None:
            return
        promised = {
            (state.terms[lease].holder, state.terms[lease].boot)
            for state, now in ((self.state, self.clock()), (original.voter, original.clock()))
            if state.promised_until.get(lease, now) > now
        }
        if len(promised) > 1:
            raise Violation("I3", f"{self.place.name} and its copy promise {lease} to two")


class CopiedRecovery(Service):
    """Beats under the original's name, and asks for its lease. No order is meant for it."""

    def __init__(self, world: World, place: Place, original: Place) -> None:
        super().__init__(world, place)
        self._original = original
        self._holder = HolderState(
            lease=node_lease(place.name),
            holder=place.name,
            boot=place.boot,
            voters=len(world.voters),
            ttl=world.timing.ttl,
            margin=world.timing.margin,
            electorate=electorate(world.voters),
        )

    def start(self) -> None:
        """Begin to ask and to beat."""
        self._renew()
        self._beat()

    def voted(self, vote: Vote) -> None:
        """A voter's answer arrives."""
        self._holder = self._holder.on_vote(vote)
        recovery = self.world.recovery(self.place.name)
        if recovery is None or not self._holder.valid(self.clock()):
            return
        if recovery.holder.valid(recovery.clock()):
            raise Violation("I3", f"{self.place.name} and its copy hold one lease")

    def _renew(self) -> None:
        self._holder, request = self._holder.request(self.clock())
        self._send_all(self.world.voters, "vote", request, self, self.voted)
        self.after(self.world.timing.renew_every, self._renew)

    def _beat(self) -> None:
        name, boot, now = self.place.name, self.place.boot, self.clock()
        records, programs = self.world.store.current, self.world.programs
        groups = [
            GroupReport(
                group=group,
                epoch=record.epoch,
                state="stopped",
                unable=programs.unable(name, group) if programs else "",
            )
            for group, (record, _) in records.items()
        ]
        pulse = RecoveryPulse(
            node=name,
            boot=boot,
            now=now,
            term=self._holder.term,
            lease_valid=self._holder.valid(now + self.world.timing.stop_before),
            groups=groups,
        )
        self._send_all(self.world.voters, "hear", pulse)
        self._send_all(self.world.voters, "hear", MonitorPulse(node=name, boot=boot, now=now))
        self.after(self.world.timing.pulse_every, self._beat)

    def _send_all(self, places: list[str], method: str, *args: Any) -> None:
        for place in places:
            self.world.network.send(self.place.name, place, "decider", method, *args)
