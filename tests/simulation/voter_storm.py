"""One lease while the voters change, again and again, under an operator who keeps to no order.

Any process may start with any cluster file that there ever was. Links are cut, messages are late,
voters restart, and lose their disks one at a time.
"""

from random import Random

from holdfast.lease import (
    HolderState,
    VoterState,
    answer,
    electorate,
    inherited,
    learning,
    node_lease,
    pledged,
    reconfiguration,
    settled,
)
from holdfast.lease.quorum import lists, members
from holdfast.structs import replace

TTL, MARGIN, STEPS = 6.0, 0.2, 400
PLACES = "abcdef"


class Storm:
    def __init__(self, seed):
        self.chance, self.now = Random(seed), 100.0
        first = self._draw_list()
        self.files = [first]
        self.voters = {
            name: VoterState(name=name, started=0.0, max_ttl=TTL, electorate=first, filed=first)
            for name in PLACES
        }
        self.holders = {boot: self._holder(boot, first) for boot in "XY"}
        self.reach = {name: set(PLACES) for name in [*PLACES, *self.holders]}
        self.late = []
        self.highest = (0, "")
        self.changes = 0

    def run(self):
        """What broke; empty if nothing did."""
        for _ in range(STEPS):
            self.now += self.chance.choice([0.05, 0.3, 0.3, 1.0, 2.0])
            self._operator()
            self._accident()
            for name in self.chance.sample(PLACES, 3):
                self._consult(name)
            for boot in self.chance.sample("XY", 2):
                self._ask(boot)
                if broken := self._broken():
                    return broken
        return ""

    def _broken(self):
        held = [(one.term, one.boot) for one in self.holders.values() if one.valid(self.now)]
        if len(held) > 1:
            return f"two holders at {self.now:.1f}"
        if held and held[0] != self.highest:
            if held[0][0] <= self.highest[0]:
                return f"term {held[0]} follows {self.highest}"
            self.highest = held[0]
        return ""

    def _draw_list(self):
        return electorate(self.chance.sample(PLACES, self.chance.choice([3, 3, 3, 5])))

    def _holder(self, boot, file):
        return HolderState(
            lease=node_lease("x"),
            holder="x",
            boot=boot,
            voters=len(members(file)),
            ttl=TTL,
            margin=MARGIN,
            electorate=file,
            next_round=int(self.now * 1000),
        )

    def _operator(self):
        chance, newest = self.chance, self.files[-1]
        done = all(self.voters[name].electorate == newest for name in members(newest))
        if done and chance.random() < 0.1 and (new := self._draw_list()) != newest:
            self.changes += len(self.files) > 1
            self.files += [f"{newest}>{new}", new]
        if chance.random() < 0.4:
            name = chance.choice(PLACES)
            file = self.files[-2:][0] if chance.random() < 0.93 else chance.choice(self.files)
            if file != self.voters[name].filed:
                self._restart(name, file)
        if chance.random() < 0.25:
            boot = chance.choice("XY")
            file = chance.choice(self.files[-3:] if chance.random() < 0.9 else self.files)
            old, new = self.holders[boot], self._holder(boot, file)
            if old.valid(self.now):
                new = replace(new, term=old.term, highest_seen=old.term)
            self.holders[boot] = replace(new, valid_until=old.valid_until)

    def _restart(self, name, file, *, disk=True):
        old = self.voters[name]
        new = VoterState(name, self.now, TTL, electorate=lists(file)[0], filed=file, blank=True)
        if disk and not old.blank:
            new = replace(new, electorate=old.electorate, step=old.step, terms=old.terms)
            new = replace(new, blank=False, lasting=inherited(pledged(old.lasting), self.now))
        self.voters[name] = new

    def _accident(self):
        chance = self.chance
        if chance.random() < 0.06:
            share = chance.choice([0.0, 0.3, 0.5])
            for name in self.reach:
                self.reach[name] = {one for one in PLACES if chance.random() >= share}
        if chance.random() < 0.03:
            name = chance.choice(PLACES)
            disk = chance.random() < 0.5 or any(one.blank for one in self.voters.values())
            self._restart(name, self.voters[name].filed, disk=disk)
        if self.late and chance.random() < 0.3:
            self._deliver(*chance.choice(self.late[-100:]))

    def _consult(self, name):
        state, now = settled(self.voters[name], self.now), self.now
        if not state.blank and reconfiguration.arrived(state):
            return
        named = members(state.filed)
        others = [one for one in named if one != name and one in self.reach[name]]
        replies = {one: learning.teach(self.voters[one], now) for one in others}
        if state.blank:
            self.voters[name] = learning.learn(state, replies, len(named), asked_at=now, now=now)
        else:  # it waits for no node: safety must not rest on that
            self.voters[name] = reconfiguration.advance(state, replies, [], asked_at=now, now=now)

    def _ask(self, boot):
        lasts = 4 * TTL if self.chance.random() < 0.02 else 0.0
        self.holders[boot], request = self.holders[boot].request(self.now, lasts=lasts)
        for name in members(request.electorate):
            if name in self.reach[boot]:
                self._deliver(name, request)
            else:
                self.late.append((name, request))

    def _deliver(self, name, request):
        result = answer(settled(self.voters[name], self.now), request, self.now)
        self.voters[name] = result.state
        self.holders[request.boot] = self.holders[request.boot].on_vote(result.vote, self.now)
