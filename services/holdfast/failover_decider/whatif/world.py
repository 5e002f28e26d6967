"""The cluster ahead of time: every decider's and voter's real core, from their live state. Pure.

Virtual time in seconds, 0 is the moment of the question; each place keeps its own clock.
"""

import heapq
import itertools
from collections.abc import Callable, Iterator
from typing import Any, Literal

from holdfast.config.agent_table import why_no_proof
from holdfast.config.hypervisor_agents import levels
from holdfast.config.machines import devices_outlive
from holdfast.config.model import ClusterFile
from holdfast.events import Draft
from holdfast.events.ownership import FenceFinished, FenceStarted
from holdfast.failover_decider.core.decide import decide
from holdfast.failover_decider.core.messages import (
    Answer,
    AskVoters,
    BucketsChecked,
    Configured,
    Emit,
    FenceDone,
    GroupAsked,
    Input,
    LeaderSeen,
    OrderAnswered,
    OverrideAsked,
    OverridesSeen,
    OverridesWritten,
    PreflightDone,
    PrepareStreams,
    PulseHeard,
    RecordSeen,
    RunFence,
    RunPreflight,
    SendOrder,
    Tick,
    VoteReceived,
    Write,
    WriteDone,
    WriteOverrides,
)
from holdfast.failover_decider.core.rules import precautions
from holdfast.failover_decider.core.state import State
from holdfast.failover_decider.inputs.codec import Snapshot
from holdfast.failover_decider.whatif.hosts import FENCE_TAKES, Host
from holdfast.lease import LEADER_LEASE, answer
from holdfast.overrides import Overrides
from holdfast.ownership import OwnershipRecord
from holdfast.structs import replace
from holdfast.wire import (
    Begun,
    GroupRequest,
    MaintenanceRequest,
    PreflightReply,
    Refused,
    Release,
    Vote,
)

TICK = 0.1
DELAY = 0.002
"""Seconds that a message takes."""
_REPEATED = (FenceStarted, FenceFinished)


class Place:
    """A place with a decider and a voter."""

    def __init__(self, snapshot: Snapshot) -> None:
        self.state, self.voter = _unfinished_again(snapshot.state), snapshot.voter
        self._clock_at_start = snapshot.now

    def clock(self, now: float) -> float:
        """This place's own monotonic seconds."""
        return self._clock_at_start + now


def _unfinished_again(state: State) -> State:
    """What was under way when the state was taken is begun again: its end is not known here."""
    groups = {
        name: replace(
            view,
            in_flight=False,
            retry_at=0.0,
            preflights={node: one for node, one in view.preflights.items() if one.answered},
        )
        for name, view in state.groups.items()
    }
    nodes = {
        name: replace(view, suspicion=replace(view.suspicion, fencing=None))
        if view.suspicion
        else view
        for name, view in state.nodes.items()
    }
    overrides = replace(state.overrides, in_flight=False, retry_at=0.0)
    return replace(state, groups=groups, nodes=nodes, overrides=overrides)


def _preflights(snapshot: Snapshot) -> Iterator[PreflightDone]:
    """The recent objections of nodes that this decider knows."""
    for group, view in snapshot.state.groups.items():
        for name, node in snapshot.state.nodes.items():
            known = view.preflight(node, snapshot.now)
            if known is not None and (known.unable or known.held or known.not_live):
                reply = PreflightReply(
                    unable=known.unable, held=known.held, not_live=known.not_live
                )
                yield PreflightDone(group, name, known.boot, reply)


class World:
    """Everything, and what was emitted so far."""

    def __init__(self, snapshots: dict[str, Snapshot]) -> None:
        self.now = 0.0
        self.emitted: list[tuple[float, Draft]] = []
        self.answers: list[Begun | Refused] = []
        self.changed_at = 0.0
        """When something was last emitted or stored, questions to fence devices aside."""
        self.without_machine: set[str] = set()
        """Places whose physical machine is dead, and with it their hypervisor."""
        self._queue: list[tuple[float, int, Callable[[], None]]] = []
        self._order, self._ids = itertools.count(), itertools.count(1)
        self.places = {name: Place(snapshot) for name, snapshot in snapshots.items()}
        self._timing = next(iter(snapshots.values())).state.timing
        self._overrides_revision = max(one.state.overrides.revision for one in snapshots.values())
        self.records: dict[str, tuple[OwnershipRecord, int]] = {}
        for snapshot in snapshots.values():
            for name, group in snapshot.state.groups.items():
                if group.revision > self.records.get(name, (None, 0))[1]:
                    self.records[name] = (group.record, group.revision)
        self.hosts = self._hosts(snapshots)
        self._preflights = [one for place in snapshots.values() for one in _preflights(place)]
        for name in self.places:
            self._tick(name)
        for host in self.hosts.values():
            self._beat(host)

    # --- what is asked --------------------------------------------------------------------

    def remove(self, place: str, *, silent: bool) -> None:
        """A place is gone, or nobody hears it any more."""
        self.places.pop(place, None)
        if place in self.hosts:
            self.hosts[place].state = "silent" if silent else "off"

    def fail(self, host: str, group: str) -> None:
        """Recovery on a host reports a group as failed."""
        self.hosts[host].fail(group, self.mint())

    def ask(self, request: GroupRequest | MaintenanceRequest) -> None:
        """An operator asks something of the leader."""
        leader = self.leader()
        if leader is not None:
            # The nodes are asked before each request, and answer as they did before the question.
            for done in self._preflights:
                if isinstance(request, GroupRequest) and done.group == request.group:
                    self._feed(leader, done)
            self._feed(
                leader,
                GroupAsked(1, request)
                if isinstance(request, GroupRequest)
                else OverrideAsked(1, request),
            )

    def configure(self, cluster: ClusterFile) -> None:
        """Every place takes a new configuration over at once."""
        number = 1 + max(place.state.configuration for place in self.places.values())
        for host in self.hosts.values():
            host.configure(cluster, number)
        for name in list(self.places):
            self._feed(name, Configured(cluster, number, []))

    def leader(self) -> str | None:
        """Who leads now."""
        for name, place in self.places.items():
            if place.state.leading and place.state.leadership.valid(place.clock(self.now)):
                return name
        return None

    def precaution_pending(self) -> bool:
        """Whether the leader only waits for time to pass before it judges a failing host."""
        place = self.places.get(self.leader() or "")
        return place is not None and any(
            precautions.pending(place.state, view, place.clock(self.now))
            for view in place.state.groups.values()
            if view.record.owner in place.state.nodes
        )

    # --- time -----------------------------------------------------------------------------

    def run(self, seconds: float) -> None:
        """Let time pass."""
        end = self.now + seconds
        while self._queue and self._queue[0][0] <= end:
            self.now, _, act = heapq.heappop(self._queue)
            act()
        self.now = end

    def mint(self) -> str:
        """Ids count up, as wide as real ones."""
        return f"00000000-0000-7000-8000-{next(self._ids):012d}"

    def _after(self, delay: float, act: Callable[[], None]) -> None:
        heapq.heappush(self._queue, (self.now + delay, next(self._order), act))

    def _feed(self, name: str, happened: Input) -> None:
        place = self.places.get(name)
        if place is None:
            return
        place.state, effects = decide(place.state, happened, place.clock(self.now), self.mint)
        for effect in effects:
            self._carry_out(name, effect)

    def _tick(self, name: str) -> None:
        if name in self.places:
            self._feed(name, Tick())
            self._after(TICK, lambda: self._tick(name))

    # --- effects --------------------------------------------------------------------------

    def _carry_out(self, name: str, effect: Any) -> None:
        match effect:
            case Emit(draft):
                self.emitted.append((self.now, draft))
                if not isinstance(draft.data, _REPEATED):
                    self.changed_at = self.now
            case AskVoters(request):
                for voter in self.places:
                    self._ask(voter, request, lambda vote: self._feed(name, VoteReceived(vote)))
            case Write(record, revision):
                self._after(DELAY, lambda: self._write(name, record, revision))
            case WriteOverrides(overrides, revision):
                self._after(DELAY, lambda: self._write_overrides(name, overrides, revision))
            case PrepareStreams():
                self._after(DELAY, lambda: self._feed(name, BucketsChecked()))
            case RunPreflight():
                self._after(DELAY, lambda: self._feed(name, self._preflight(effect)))
            case RunFence():
                self._after(FENCE_TAKES, lambda: self._fence(name, effect))
            case SendOrder():
                self._after(DELAY, lambda: self._deliver(name, effect))
            case Answer(_, reply):
                self.answers.append(reply)
            case _:
                pass  # streams and rejected messages change no decision

    def _preflight(self, run: RunPreflight) -> PreflightDone:
        """Return the node's last objection, or else a reply without one."""
        known = (one for one in self._preflights if (one.group, one.node) == (run.group, run.node))
        return next(known, PreflightDone(run.group, run.node, run.boot, PreflightReply()))

    def _ask(self, name: str, request: Any, done: Callable[[Vote], None]) -> None:
        def arrive() -> None:
            voter = self.places.get(name)
            if voter is None:
                return
            result = answer(voter.voter, request, voter.clock(self.now))
            voter.voter = result.state
            if request.lease == LEADER_LEASE and result.vote.granted:
                until = result.state.promised_until.get(LEADER_LEASE, 0.0)
                successor = request.successor if isinstance(request, Release) else ""
                stored = result.state.stored(LEADER_LEASE)
                self._feed(name, LeaderSeen(stored, until, successor))
            self._after(DELAY, lambda: done(result.vote))

        self._after(DELAY, arrive)

    def _write(self, name: str, record: OwnershipRecord, revision: int) -> None:
        current = self.records.get(record.group, (None, 0))[1]
        if current != revision:
            self._feed(name, WriteDone(record, "conflict"))
            return
        new = self._next_revision()
        self.records[record.group] = (record, new)
        self.changed_at = self.now
        self._feed(name, WriteDone(record, "written", new))
        for other in [place for place in self.places if place != name]:
            self._feed(other, RecordSeen(record, new))

    def _write_overrides(self, name: str, overrides: Overrides, revision: int) -> None:
        if self._overrides_revision != revision:
            self._feed(name, OverridesWritten(overrides, "conflict"))
            return
        self._overrides_revision = new = self._next_revision()
        self.changed_at = self.now
        self._feed(name, OverridesWritten(overrides, "written", new))
        for other in [place for place in self.places if place != name]:
            self._feed(other, OverridesSeen(overrides, new))

    def _next_revision(self) -> int:
        return (
            max([self._overrides_revision, *(revision for _, revision in self.records.values())])
            + 1
        )

    def _fence(self, name: str, run: RunFence) -> None:
        place, host = self.places.get(name), self.hosts[run.node]
        if place is None:
            return
        config = place.state.cluster.nodes[run.node]
        unused = all(any(map(why_no_proof, level)) for level in levels(config))
        if run.action == "off" and host.boot == run.boot and not unused:
            self.remove(run.node, silent=False)
        on = host.state != "off" and host.boot == run.boot
        agent = config.fence[0].agent
        outcome: Literal["on", "off", "failed"] = "on" if on else "off"
        detail: str = outcome
        if unused:
            outcome, detail = "failed", "its fence devices give no proof"
        elif run.node in self.without_machine and not devices_outlive(config):
            outcome, detail = "failed", "its hypervisor is lost with the machine"
        self._feed(
            name,
            FenceDone(run.node, run.boot, run.action, outcome, agent, detail, FENCE_TAKES),
        )

    # --- hosts ----------------------------------------------------------------------------

    def _hosts(self, snapshots: dict[str, Snapshot]) -> dict[str, Host]:
        """Each node as whoever heard it last knows it."""
        found: dict[str, tuple[float, Host]] = {}
        voters = {name: place.voter for name, place in self.places.items()}
        for snapshot in snapshots.values():
            for name, view in snapshot.state.nodes.items():
                silent = snapshot.now - view.heard
                if view.boot is None or (name in found and found[name][0] <= silent):
                    continue
                host = Host(view, silent, voters, self._timing)
                host.state = "on" if silent < self._timing.suspect_after else "off"
                found[name] = (silent, host)
        return {name: host for name, (_, host) in found.items()}

    def _deliver(self, name: str, sent: SendOrder) -> None:
        host = self.hosts[sent.order.node]
        if host.state == "on":
            reply = host.obey(sent.order, self.now)
            self._after(DELAY, lambda: self._feed(name, OrderAnswered(sent.order, reply)))

    def _beat(self, host: Host) -> None:
        if host.state != "on":
            return
        host.lease, request = host.lease.request(host.clock(self.now))

        def voted(vote: Vote) -> None:
            host.lease = host.lease.on_vote(vote)

        for voter in self.places:
            self._ask(voter, request, voted)
        for pulse in host.pulses(self.now):
            for place in list(self.places):
                self._feed(place, PulseHeard(pulse))
        self._after(self._timing.pulse_every, lambda: self._beat(host))
