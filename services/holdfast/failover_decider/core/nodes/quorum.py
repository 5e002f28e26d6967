"""Whether the voters still answer: a quorum that is one loss from its end must not go unnoticed.

The leader hears every voter with each renewal of its lease. A silent one moves nothing; it is a
signal. Voters on a host that is suspected as a whole are left to `liveness`.
"""

from holdfast.codes import Code
from holdfast.events.fields import Health, Layer, service_entity
from holdfast.events.health import HealthSignal
from holdfast.failover_decider.core.nodes.silence import leaves
from holdfast.failover_decider.core.state import Cause, State
from holdfast.failover_decider.core.step import Step
from holdfast.lease import LEADER_LEASE
from holdfast.probes import ProbeName
from holdfast.structs import replace
from holdfast.wire import Vote


def on_vote(step: Step, vote: Vote) -> None:
    """A voter answered, whatever it answered."""
    state = step.state
    if vote.stored.lease != LEADER_LEASE or vote.voter not in state.cluster.cluster.all_voters():
        return
    silent = {voter: cause for voter, cause in state.silent_voters.items() if voter != vote.voter}
    step.state = replace(
        state, voters_heard={**state.voters_heard, vote.voter: step.now}, silent_voters=silent
    )
    # A voter without memory refuses, and does not count yet.
    has_notice = vote.granted or vote.code == Code.NO_MEMORY
    codes = state.notice_codes or {}
    if has_notice and (vote.code or "") != codes.get(vote.voter, ""):
        step.state = replace(step.state, notice_codes={**codes, vote.voter: vote.code or ""})
    if has_notice and vote.reason != state.notices.get(vote.voter, ""):
        others = {voter: notice for voter, notice in state.notices.items() if voter != vote.voter}
        notices = {**others, vote.voter: vote.reason} if vote.reason else others
        step.state = replace(step.state, notices=notices)
        if vote.probes or vote.voter in (state.notice_probes or ()):
            probes = {**(state.notice_probes or {}), vote.voter: vote.probes or []}
            step.state = replace(step.state, notice_probes=probes)
    if vote.voter in state.silent_voters and state.leading:
        _signal(step, vote.voter, Health.OK, "it votes again", state.silent_voters[vote.voter])


def on_tick(step: Step) -> None:
    """Say, once, which voter has fallen silent. Leaders only: nobody else asks them often."""
    state = step.state
    for voter in state.cluster.cluster.all_voters():
        since = max(state.voters_heard.get(voter, 0.0), state.leading_since)
        silent = step.now - since
        if voter in state.silent_voters or silent < 2 * state.timing.suspect_after:
            continue
        if _on_suspected_host(state, voter):
            continue
        reason = f"no vote for {silent:.1f} s: the cluster can survive fewer further losses"
        cause = _signal(step, voter, Health.FAILED, reason, None)
        silenced = {**step.state.silent_voters, voter: cause}
        step.state = replace(step.state, silent_voters=silenced)


def silences(state: State, now: float) -> dict[str, float]:
    """Return the seconds since the last vote of each voter that has not been missed."""
    return {
        voter: now - state.voters_heard.get(voter, 0.0)
        for voter in state.cluster.cluster.all_voters()
        if voter not in state.silent_voters and not _on_suspected_host(state, voter)
    }


def _on_suspected_host(state: State, voter: str) -> bool:
    view = state.nodes.get(voter)
    gone = view is not None and (view.suspicion is not None or view.revoked is not None)
    return gone or (view is not None and leaves(view))


def _signal(step: Step, voter: str, health: Health, reason: str, after: Cause | None) -> Cause:
    failed = health is Health.FAILED
    return step.emit(
        HealthSignal(
            layer=Layer.NETWORK,
            node=voter,
            observer=step.state.place,
            probe=ProbeName.VOTE,
            state=health,
            previous=Health.OK if failed else Health.FAILED,
            reason=reason,
        ),
        service_entity(voter, "failover_decider"),
        after,
    )
