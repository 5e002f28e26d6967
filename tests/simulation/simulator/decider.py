"""A decider and its place's voter: the real cores in a modelled shell."""

from collections.abc import Callable
from typing import TYPE_CHECKING

import msgspec

from holdfast.bus.debts import Debts
from holdfast.events import event_type
from holdfast.events.owed import TYPES
from holdfast.failover_decider.core import decide
from holdfast.failover_decider.core.messages import (
    AskVoters,
    BucketsChecked,
    Effect,
    Emit,
    FenceDone,
    Frequent,
    Input,
    LeaderSeen,
    MoveStreamLeaders,
    OrderAnswered,
    OverridesSeen,
    OverridesWritten,
    PreflightDone,
    PrepareStreams,
    PulseHeard,
    Recording,
    RecordSeen,
    RecordsLoaded,
    RunFence,
    RunPreflight,
    SendOrder,
    SuspendRecovery,
    Tick,
    VoteReceived,
    Write,
    WriteDone,
    WriteOverrides,
    event_ids,
)
from holdfast.failover_decider.core.state import State, initial
from holdfast.failover_decider.shell.pace import Routine
from holdfast.failover_decider.status import owed
from holdfast.lease import (
    LEADER_LEASE,
    VoterState,
    answer,
    electorate,
    forgotten,
    inherited,
    learn,
    pledged,
    reconfiguration,
    settled,
    teach,
)
from holdfast.overrides import Overrides
from holdfast.ownership import OwnershipRecord
from holdfast.structs import replace
from holdfast.wire import (
    Claim,
    LeaseTerm,
    MonitorPulse,
    Order,
    OrderReply,
    PreflightReply,
    RecoveryPulse,
    Release,
    Renew,
    Terms,
    Vote,
)
from tests.simulation.simulator.early import EarlyQuestions
from tests.simulation.simulator.notifying.scene import notified
from tests.simulation.simulator.places import Place, Service

if TYPE_CHECKING:
    from tests.simulation.simulator.world import World

ROUTINE_SEEDS = range(100_000, 250_000)
"""Heartbeats are marked as routine only in these, so the histories of the others stay the same."""
WRITE_TIMEOUT = 3.0
CHECK_TAKES = 0.005
LEARN_AGAIN = 0.5
LOAD_AGAIN = 0.5
RECORD_AGAIN = 2.0
Request = Renew | Claim | Release


def _key(value: OwnershipRecord | Overrides) -> str:
    return getattr(value, "group", "")


class DeciderService(Service):
    """One decider process: it votes, listens and decides."""

    slot, title = "decider", "failover_decider"

    def __init__(self, world: World, place: Place) -> None:
        super().__init__(world, place)
        terms = (
            None if place.votes is None else msgspec.json.decode(place.votes, type=list[LeaseTerm])
        )
        file = world.files[place.name]
        self._voters = file.cluster.all_voters()
        step, among = (0, electorate(file.cluster.voters)) if terms is None else place.among
        self.voter = VoterState(
            name=place.name,
            started=self.clock(),
            max_ttl=world.timing.ttl,
            electorate=among,
            step=step,
            filed=electorate(*file.cluster.voter_lists()),
            blank=terms is None,
            terms={term.lease: term for term in terms or ()},
            lasting=inherited(place.lasting, self.clock()),
        )
        self.state: State = initial(file, world.timing, place.name, place.boot, self.clock())
        self.tick = world.chance.uniform(0.1, world.slowest_tick)
        self.disk_full = False
        self.early = EarlyQuestions(self)
        self._routine = Routine()
        self._seen = 0
        self._debts = Debts()
        self._loaded = False
        self._taught: tuple[float, dict[str, Terms]] = (0.0, {})

    def start(self) -> None:
        """As `Decider.run` does."""
        self._report("")
        self._learn()
        self._load()
        self.after(self.tick * self.world.chance.random(), self._tick)

    # --- decider --------------------------------------------------------------------------

    def feed(self, happened: Input) -> None:
        """One step of the core, and what follows from it."""
        before = self.state
        if self.world.seed in ROUTINE_SEEDS:
            happened = self._routine.marked(happened)
            self.world.seen["routine heartbeat"] += decide.is_routine(happened)
            frequent = self.world.seed % 2 and isinstance(happened, Frequent)
            if frequent and self.world.chance.random() < 0.5:
                happened = msgspec.structs.replace(happened, deferred=True)
                self.world.seen["deferred input"] += 1
        self.state, effects = decide.decide(before, happened, self.clock(), self.world.mint)
        self.world.invariants.on_decided(self, happened, effects)
        for at, effect in enumerate(effects):
            if self.blown():
                return
            if isinstance(effect, Emit) and self.disk_full:
                if self.state.recording:
                    self.feed(Recording(possible=False, unlogged=event_ids(effects[at:])))
                return
            self._carry_out(effect)
        self.world.fences.end_overtaken(self)

    def hear(self, pulse: RecoveryPulse | MonitorPulse) -> None:
        """A pulse arrives."""
        self.feed(PulseHeard(pulse))

    def _tick(self) -> None:
        self.feed(Tick())
        self.early.ask()
        if self.state.leading and not self.disk_full:
            for one in self._debts.due():
                self._carry_out(Emit(one.draft()))
        if not self.state.recording and not self.disk_full:
            self.feed(Recording(possible=True))
        if notified(self.world.seed):
            self.world.clocks.publish(self, self.state)
        self.after(self.tick, self._tick)

    def _carry_out(self, effect: Effect) -> None:
        world, here = self.world, self.place.name
        match effect:
            case Emit(draft):
                if event_type(draft.data) in TYPES:
                    self._debts.note(draft.id, True)
                    if draft.id in world.store.published:
                        return  # as the outbox does
                    world.store.published.add(draft.id)
                world.emitted(self.place, self.slot, draft)
            case AskVoters(request):
                for voter in world.places:
                    if voter in self._voters:
                        world.network.send(
                            here, voter, "decider", "vote", request, self, self.voted
                        )
            case Write(record, revision):
                self._write(record, revision, effect)
            case WriteOverrides(standing, revision):
                self._write(standing, revision, effect)
            case SuspendRecovery(suspend):
                world.network.send(here, suspend.node, "recovery", "suspend", suspend)
            case RunFence():
                if not self.early.answers(effect):
                    world.fences.run(self, effect)
            case SendOrder(order):
                world.network.send(here, order.node, "recovery", "order", order, self)
            case RunPreflight(group, node, boot) if world.programs is None:
                # Without simulated programs nothing can stand against a move.
                self.after(0.0, self.feed, PreflightDone(group, node, boot, PreflightReply()))
            case RunPreflight(group, node, _):
                world.network.send(here, node, "recovery", "look", group, self)
            case PrepareStreams():
                self.after(CHECK_TAKES, self.feed, BucketsChecked())
            case MoveStreamLeaders(away_from):
                world.store.move_leader(away_from)
            case _:
                pass

    def voted(self, vote: Vote) -> None:
        """A voter's answer arrives."""
        self.feed(VoteReceived(vote))

    def answered(self, order: Order, reply: OrderReply) -> None:
        """The hands' answer arrives."""
        if reply.intent == order.intent:
            self.feed(OrderAnswered(order, reply))

    def fenced(self, done: FenceDone) -> None:
        """A fence run ended."""
        self.feed(done)

    def _write(
        self, record: OwnershipRecord | Overrides, revision: int, effect: Write | WriteOverrides
    ) -> None:
        ended = False
        owes = self._debts.carried(_key(record), owed.drafts(self.state, effect, self.clock()))
        self.world.store.owed[record.event] = owes

        def end(outcome: str, written: int) -> None:
            nonlocal ended
            if not ended:
                ended = True
                self._debts.stored(_key(record), owes, written)
                of = OverridesWritten if isinstance(record, Overrides) else WriteDone
                self.run(self.feed, (of(record, outcome, written),))  # type: ignore[arg-type]

        self.world.store.write(self.place.name, record, revision, end)
        self.after(WRITE_TIMEOUT, end, "unknown", 0)

    # --- the watch ------------------------------------------------------------------------

    def _load(self) -> None:
        store = self.world.store
        if not store.load(self):
            self.after(LOAD_AGAIN, self._load)
            return
        self._loaded = True
        self.show()
        self.feed(RecordsLoaded())

    def show(self) -> None:
        """What is new in this place's replica. What skips over a change shows only the latest."""
        store, upto = self.world.store, self.world.store.replicas[self.place.name]
        if not self._loaded or upto <= self._seen:
            return
        fresh = store.log[self._seen : upto]
        self._seen = upto
        for record, revision in fresh:
            self._debts.stored(_key(record), store.owed[record.event], revision)
            if isinstance(record, Overrides):
                self.feed(OverridesSeen(record, revision))
            else:
                self.feed(RecordSeen(record, revision))

    # --- voter ----------------------------------------------------------------------------

    def vote(self, request: Request, asker: Service, back: Callable[[Vote], None]) -> None:
        """A request for a lease arrives. What must be stored is stored before the answer leaves."""
        if not self.world.sits(self):
            return
        voter = settled(self.voter, self.clock())
        self.place.lasting = pledged(voter.lasting)
        result = answer(voter, request, self.clock())
        if result.pledges(voter):
            self.place.lasting = pledged(result.state.lasting)
        self.world.invariants.on_vote(self, request, result)
        self.voter = result.state
        if result.store is not None:
            self._store()
            if self.blown():
                return
        if request.lease == LEADER_LEASE and result.vote.granted:
            self._report(request.successor if isinstance(request, Release) else "")
        self.world.network.reply(self.place.name, asker, back, result.vote)

    def make_way(self) -> None:
        """A copy of this machine votes: what is remembered here is not what was voted."""
        self.voter = forgotten(self.voter, self.clock())
        self.place.lose_votes()
        self._learn()

    def teach(self, asker: DeciderService) -> None:
        """A voter without memory asks for ours."""
        terms = teach(self.voter, self.clock())
        self.world.network.reply(self.place.name, asker, asker.taught, asker._taught[0], terms)

    def taught(self, asked_at: float, terms: Terms) -> None:
        """Another voter tells its terms."""
        if self._taught[0] == asked_at:
            self._taught[1][terms.voter] = terms

    def _learn(self) -> None:
        if not self.voter.blank and reconfiguration.arrived(self.voter):
            return
        voters = self._voters
        asked_at, replies = self._taught
        if asked_at and not self.voter.blank:
            now, nodes = self.clock(), self.world.file.nodes
            voter = settled(self.voter, now)
            self.voter = reconfiguration.advance(voter, replies, nodes, asked_at=asked_at, now=now)
            self._store()
        elif asked_at:
            now = self.clock()
            learnt = learn(self.voter, replies, len(voters), asked_at=asked_at, now=now)
            if not learnt.blank:
                self.place.lasting = pledged(learnt.lasting)
                self.voter = learnt
                self._store()
                self.world.on_learnt(self.place)
                if reconfiguration.arrived(learnt):
                    return
        self._taught = (self.clock(), {})
        for other in voters:
            if other != self.place.name:
                self.world.network.send(self.place.name, other, "decider", "teach", self)
        self.after(LEARN_AGAIN, self._learn)

    def _store(self) -> None:
        self.place.votes = msgspec.json.encode(list(self.voter.terms.values()))
        self.place.among = self.voter.step, self.voter.electorate
        self.place.votes_lost = False
        self.voter = replace(self.voter, blank=False)

    def _report(self, successor: str) -> None:
        until = self.voter.promised_until.get(LEADER_LEASE, 0.0)
        self.feed(LeaderSeen(self.voter.stored(LEADER_LEASE), until, successor))
