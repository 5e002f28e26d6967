"""Which decider leads: the same lease as everybody's, under the name `decider`.

Candidates stand in the order of the configured voters, a moment apart, so that they rarely split
the vote. Nobody waits for a leader whose host is proven dead: the proof opens the lease.
"""

import random

from msgspec import UNSET

from holdfast.events.fields import service_entity
from holdfast.events.ownership import LeaderElected, LeaderLost
from holdfast.failover_decider.core.messages import AskVoters, FenceDone, LeaderSeen, PrepareStreams
from holdfast.failover_decider.core.nodes import duplicates
from holdfast.failover_decider.core.nodes.silence import explains_silence, leaves
from holdfast.failover_decider.core.state import Cause, GroupView, Redundancy, State, Suspicion
from holdfast.failover_decider.core.step import Step
from holdfast.ownership import Phase
from holdfast.structs import replace
from holdfast.wire import FencedOff, LeadRequest, Vote
from holdfast.wire.changes import request_event

STAND_APART = 0.4
"""Seconds between two candidates' attempts."""
SUCCESSOR_HEADSTART = 2.0
"""Seconds for which everybody else leaves a hand-over to the successor."""
GIVE_UP = 1.0
"""Seconds after which a candidate without a majority frees the votes it has."""
JITTER_AFTER = 3
"""Split votes after which the order of standing has not helped."""
RENEWALS_PER_TTL = 6


def _drop_unstored_overrides(state: State) -> State:
    """What was not stored is forgotten."""
    view = replace(state.overrides, writing=None, in_flight=False, why={}, announced=False)
    return replace(state, overrides=view)


def votes(state: State) -> bool:
    """Whether this place has a vote. One without never leads, and looks into nothing by itself."""
    return state.place in state.cluster.cluster.all_voters()


def rank(state: State) -> int:
    """This candidate's place in the order of standing, the leader that is gone not counted."""
    gone = state.leader if state.leader != state.place else ""
    voters = state.cluster.cluster.all_voters()
    return [voter for voter in voters if voter != gone].index(state.place)


def on_leader_seen(step: Step, seen: LeaderSeen) -> None:
    """Our own voter promised, stored or released something of the leadership lease."""
    state = step.state
    stand_at = seen.promised_until
    if seen.successor and seen.successor != state.place:
        stand_at = step.now + SUCCESSOR_HEADSTART
    known = max(state.leadership.highest_seen, seen.term.term)
    step.state = replace(
        state,
        leadership=replace(state.leadership, highest_seen=known),
        leader=seen.term.holder,
        leader_boot=seen.term.boot,
        stand_at=stand_at,
    )


def on_vote(step: Step, vote: Vote) -> None:
    """Count a vote for our leadership. One that teaches a higher term is heeded at once."""
    before = step.state.leadership
    step.state = replace(step.state, leadership=before.on_vote(vote))
    rival = vote.stored.holder == vote.voter != step.state.place
    if step.state.candidate_since and rival:
        step.state = replace(step.state, has_rival=True)
    if step.state.leadership.highest_seen > before.highest_seen:
        step.state = replace(step.state, next_renewal=step.now)
    if not step.state.leading and step.state.leadership.valid(step.now):
        _take_up(step)
    if step.state.leading and not step.state.leadership.valid(step.now):
        step_down(step, "a majority of voters agreed to another leader")
    if step.state.leading and (owner := _owner_heard_only_by(step.state, vote, step.now)):
        _hand_over(step, vote.voter, f"it cannot hear {owner}, but {vote.voter} can")


def _owner_heard_only_by(state: State, vote: Vote, now: float) -> str:
    """An owner that this leader is about to fence, while the voter hears it and all other owners.

    Only the second half of the owner's lease counts. Earlier, the voter may remember a node that
    has died. Later, a voter that cannot lead would leave the cluster without a leader for good.
    """
    if not vote.hears or vote.voter == state.place:
        return ""
    silent = {
        view.node
        for view in state.nodes.values()
        if view.suspicion is not None
        and view.suspicion.proof is None
        and state.timing.ttl / 2 <= now - view.heard < state.timing.ttl
    }
    if not silent or vote.voter in silent:  # then it is just returning
        return ""
    records = [view.record for view in state.groups.values()]
    owners = {one.owner: one.boot for one in records if one.owner and one.phase == Phase.ACTIVE}
    return min(silent & owners.keys(), default="") if owners.items() <= vote.hears.items() else ""


def on_tick(step: Step) -> None:
    """Renew, make room for another leader, or stand."""
    state = step.state
    if state.leading and _own_recovery_gone(state, step.now):
        _make_room(step, "recovery on its own host is silent beyond its lease")
    elif state.leading and _goes_down(state) and not _moving(state):
        _make_room(step, "its own host shuts down")
    if step.now < step.state.next_renewal:
        return
    if not step.state.leading and step.state.candidate_since and _gives_up(step):
        _withdraw(step)
    elif step.state.leading or step.state.candidate_since or _may_stand(step):
        _ask(step)


def on_fence_done(step: Step, done: FenceDone) -> None:
    """A host often cannot reach its own fence device, while the other places can."""
    own = done.node == step.state.place and done.action == "off"
    if step.state.leading and own and done.outcome != "off":
        _make_room(step, "it cannot switch off its own host")
        step.state = replace(step.state, next_renewal=step.now + SUCCESSOR_HEADSTART)


def check(step: Step) -> None:
    """Notice, before anything else is done, that our lease has run out.

    After a pause the first thing that happens may be an answer to what we asked when we still led.
    """
    if step.state.leading and not step.state.leadership.valid(step.now):
        step_down(step, "the leadership lease was not renewed in time")


def step_down(step: Step, reason: str, after: Cause | None = None) -> None:
    """Stop deciding. What is under way is in the records, for the next leader."""
    state = step.state
    term = max(state.leadership.term, state.leadership.highest_seen)
    step.emit(
        LeaderLost(leader=state.place, term=term, reason=reason),
        service_entity(state.place, "failover_decider"),
        after or state.election,
    )
    _stop_leading(step)


def on_recording(step: Step, possible: bool, unlogged: tuple[str, ...] = ()) -> None:
    """Without an event log there is no leading: leave it to a decider whose disk is well.

    Nor is anybody suspected: what rests on an event that is not logged would be an action
    without a cause. So what was noted of the nodes is forgotten, and found anew.
    """
    step.state = replace(_forget_events(step.state, unlogged), recording=possible)
    for view in step.state.nodes.values():
        step.set_node(replace(view, seen=None, suspicion=None, revocation=None, revoked=None))
    if possible:
        return
    if step.state.leading:
        _stop_leading(step)
    if step.state.leadership.rounds:
        # Also of a candidate: a vote that is still under way must not make it lead.
        leadership, release = step.state.leadership.release()
        step.state = replace(step.state, leadership=leadership, candidate_since=0.0)
        step.do(AskVoters(release))


def on_rescues_checked(step: Step, lasts: float) -> None:
    """Only a leader starts and fences, so nobody leads a cluster that a rescue has replaced."""
    step.state = replace(step.state, may_lead_until=step.now + lasts)
    if not lasts and step.state.leading:
        _make_room(step, "a group was rescued on another host")
    elif not lasts and step.state.candidate_since:
        _withdraw(step)


def knows_of_no_rescue(state: State, now: float) -> bool:
    """Return whether the last search for a rescue is still valid, or none is needed."""
    return state.may_lead_until is UNSET or now < state.may_lead_until


def _forget_events(state: State, events: tuple[str, ...]) -> State:
    """Drop these events from what outlasts a leadership, so that they are emitted again."""
    if state.diagnosed:
        kept = {key: one for key, one in state.diagnosed.items() if one.event not in events}
        state = replace(state, diagnosed=kept)
    if state.buckets_signal is not None and state.buckets_signal.cause in events:
        state = replace(state, buckets_checked=False, buckets_lost="", buckets_signal=None)
    due = {
        node: replace(check, alarm=None, problem="", due=0.0)
        for node, check in state.device_checks.items()
        if check.alarm is not None and check.alarm.cause in events
    }
    return replace(state, device_checks={**state.device_checks, **due})


def _stop_leading(step: Step) -> None:
    step.state = _drop_unstored_overrides(
        replace(
            duplicates.forget_alarms(step.state),
            leading=False,
            election=None,
            silent_voters={},
            silent_monitors={},
            redundancy=Redundancy(),
        )
    )
    for view in step.state.groups.values():
        step.set_group(
            GroupView(
                view.group,
                view.record,
                view.revision,
                spoiled=view.spoiled,
                moved_at=view.moved_at,
            )
        )


def on_lead_asked(step: Step, request: LeadRequest) -> None:
    """Hand the leadership to another place, at an operator's request."""
    state = step.state
    if not state.leading or request.place == state.place:
        return
    asked = step.emit(request_event(request), service_entity(state.place, "failover_decider"))
    _hand_over(step, request.place, f"handed over to {request.place}", asked)


def _hand_over(step: Step, successor: str, reason: str, after: Cause | None = None) -> None:
    step_down(step, reason, after)
    leadership, release = step.state.leadership.release(successor=successor)
    step.do(AskVoters(release))
    step.state = replace(step.state, leadership=leadership, stand_at=step.now + SUCCESSOR_HEADSTART)


def _take_up(step: Step) -> None:
    state = step.state
    deposed = _deposed(state)
    term = state.leadership.term
    elected = step.emit(
        LeaderElected(
            leader=state.place,
            term=term,
            votes=sorted(state.leadership.granted),
            proof="its host is proven off" if deposed else "the lease was free",
        ),
        service_entity(state.place, "failover_decider"),
        deposed.proof_cause if deposed else None,
    )
    step.do(PrepareStreams())
    step.state = replace(
        state,
        leading=True,
        leading_since=step.now,
        candidate_since=0.0,
        has_rival=False,
        split_votes=0,
        election=elected,
    )


def _own_recovery_gone(state: State, now: float) -> bool:
    """Whether the host we run on must be switched off, which only another place can do.

    It owns a group, and the recovery that could stop it is silent beyond its lease.
    """
    here = state.nodes.get(state.place)
    if here is None or now - max(here.recovery_heard, state.started) < state.timing.ttl:
        return False
    return any(
        view.record.owner == here.node and view.record.boot == here.boot
        for view in state.groups.values()
    )


def _goes_down(state: State) -> bool:
    """Whether the host we run on shuts down, and its groups have left it."""
    here = state.nodes.get(state.place)
    return here is not None and leaves(here) and explains_silence(state, here)


def _moving(state: State) -> bool:
    """Whether some group is on its way, or has to go: that is decided first."""
    return any(
        view.writing is not None
        or view.record.phase not in (Phase.ACTIVE, Phase.HELD, Phase.STOPPED)
        or (view.record.phase == Phase.ACTIVE and view.record.owner == state.place)
        for view in state.groups.values()
    )


def _make_room(step: Step, reason: str) -> None:
    """Leave the lead to a decider that can fence this host, or outlives it."""
    step_down(step, reason)
    leadership, release = step.state.leadership.release()
    step.do(AskVoters(release))
    step.state = replace(step.state, leadership=leadership, candidate_since=0.0)


def _may_stand(step: Step) -> bool:
    state = step.state
    if not (votes(state) and state.recording and knows_of_no_rescue(state, step.now)):
        return False
    suspicion = _deposed(state)
    free_at = suspicion.raised if suspicion else max(state.stand_at, state.started)
    due = step.now >= free_at + rank(state) * STAND_APART
    return due and not _own_recovery_gone(state, step.now) and not _goes_down(state)


def _gives_up(step: Step) -> bool:
    return step.now >= step.state.candidate_since + GIVE_UP


def _withdraw(step: Step) -> None:
    """No majority: free the votes we got, or two candidates could block each other for ever."""
    leadership, release = step.state.leadership.release()
    step.do(AskVoters(release))
    step.state = replace(
        step.state,
        leadership=leadership,
        candidate_since=0.0,
        has_rival=False,
        split_votes=step.state.split_votes + step.state.has_rival,
        next_renewal=step.now + STAND_APART * (1 + rank(step.state)) + _jitter(step.state),
    )


def _jitter(state: State) -> float:
    """Ticks can round different pauses to equal periods, and then the vote splits every time.

    Seeded by the state, so that a replay draws the same.
    """
    if state.split_votes < JITTER_AFTER:
        return 0.0
    return random.Random(f"{state.place} {state.split_votes}").uniform(0.0, GIVE_UP)


def _ask(step: Step) -> None:
    state = step.state
    deposed = _deposed(state)
    proof = deposed.proof if deposed else None
    leadership, request = state.leadership.request(
        step.now, proof if isinstance(proof, FencedOff) else None
    )
    step.do(AskVoters(request))
    pause = state.timing.leader_ttl / RENEWALS_PER_TTL
    step.state = replace(
        state,
        leadership=leadership,
        next_renewal=step.now + pause,
        candidate_since=0.0 if state.leading else state.candidate_since or step.now,
    )


def _deposed(state: State) -> Suspicion | None:
    """The suspicion, proven, of the leader's host.

    Our own voter names ourselves as the leader once we claimed; other voters, which may still know
    the old one, need the proof all the same. They check whom it is about.
    """
    for view in state.nodes.values():
        suspicion = view.suspicion
        if suspicion is not None and isinstance(suspicion.proof, FencedOff):
            if view.node == state.leader and view.boot == state.leader_boot:
                return suspicion
            if state.leader == state.place and not state.leading:
                return suspicion
    return None
