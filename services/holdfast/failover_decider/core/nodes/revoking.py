"""Taking a boot's lease away: a claim in nobody's name, which a majority of voters grants.

They do so at once with a proof by a device, else when their promises to that boot have run out.
"""

from holdfast.events.fields import node_entity
from holdfast.events.ownership import LeaseRevoked
from holdfast.failover_decider.core.messages import AskVoters
from holdfast.failover_decider.core.nodes import boots, proofs, watchdog
from holdfast.failover_decider.core.state import Cause, Newcomer, NodeView, State, Suspicion
from holdfast.failover_decider.core.step import Step
from holdfast.lease import HolderState, electorate, node_lease
from holdfast.structs import replace
from holdfast.wire import FencedOff, OperatorConfirmation, Vote

REVOKE_AGAIN = 0.5
MAKES_WAY = 2
"""Ttls without a question when a new boot was heard to claim the lease: in the first the votes for
this revocation run out, in the second the new boot can have them."""


def revocation(state: State, node: str) -> HolderState:
    """The counting of votes for a claim in nobody's name: a majority takes the lease away.

    The node's own pulses told its term; the claim goes above it at the first try.
    """
    recovery = state.nodes[node].recovery
    return HolderState(
        lease=node_lease(node),
        holder="",
        boot="",
        voters=len(state.cluster.cluster.all_voters()),
        ttl=state.timing.ttl,
        margin=state.timing.margin,
        electorate=electorate(*state.cluster.cluster.voter_lists()),
        highest_seen=recovery.term if recovery else 0,
    )


def of_dead(step: Step, view: NodeView, suspicion: Suspicion) -> None:
    """The node is proven dead: its lease goes, too, if another boot has not got it already."""
    newcomer = view.newcomer
    if suspicion.taken_at:
        _taken(step, view, suspicion)
    elif newcomer is not None and newcomer.free_at:
        _taken(step, view, replace(suspicion, taken_at=newcomer.free_at))
    else:
        ask(step, view)


def of_rebooted(step: Step, view: NodeView, newcomer: Newcomer) -> None:
    """A new boot beats, whose recovery did not take the lease in time, if it is there at all.

    It may be about to come, and then has to wait for this revocation to run out. So it begins
    when recovery has had the time to come and to claim what was free.
    """
    ttl = step.state.timing.ttl
    due = max(view.heard, newcomer.waiting) + ttl
    if not newcomer.free_at and step.now >= due and step.state.leading:
        ask(step, view)


def ask(step: Step, view: NodeView) -> None:
    """Ask every voter, and again after a while."""
    if step.now < view.makes_way_until:
        return
    counting = view.revocation or revocation(step.state, view.node)
    newest = max(counting.rounds.values(), key=lambda r: r.asked_at, default=None)
    if newest is not None and step.now < newest.asked_at + REVOKE_AGAIN:
        return
    proof = view.proof
    counting, request = counting.request(
        step.now,
        proof if isinstance(proof, FencedOff) else None,
        vouched=proof.boot if isinstance(proof, OperatorConfirmation) else "",
    )
    step.set_node(replace(view, revocation=counting))
    step.do(AskVoters(request))


def on_vote(step: Step, vote: Vote) -> None:
    """Count a vote on taking a node's lease away."""
    for view in step.state.nodes.values():
        if view.revocation is None or view.revocation.lease != vote.stored.lease:
            continue
        counted = view.revocation.on_vote(vote)
        view = replace(view, revocation=counted)
        if _rivals(step, view, vote):
            view = replace(view, makes_way_until=step.now + MAKES_WAY * step.state.timing.ttl)
        step.set_node(view)
        if not counted.valid(step.now) or view.revoked is not None:
            continue
        suspicion, newcomer = view.suspicion, view.newcomer
        if suspicion is not None and suspicion.proof is not None and not suspicion.taken_at:
            _taken(step, view, replace(suspicion, taken_at=step.now))
        elif (
            newcomer is not None
            and not newcomer.free_at
            and boots.awaited(step.state, view, step.now)
        ):
            detail = (
                f"boot {newcomer.boot} is alive, and this boot's lease has expired at a majority "
                "of voters"
            )
            _emit(step, view, "new_boot", detail)
            step.set_node(replace(view, newcomer=replace(newcomer, free_at=step.now)))


def _rivals(step: Step, view: NodeView, vote: Vote) -> bool:
    """Whether the voter supports the node's new boot, which wants what we want: the old one's end.

    Both ask again and again, and each keeps the votes that it has. Where few voters are left, none
    of the two would ever have a majority.
    """
    newcomer = view.newcomer
    return (
        not vote.granted
        and step.now >= view.makes_way_until
        and newcomer is not None
        and (vote.stored.holder, vote.stored.boot) == (view.node, newcomer.boot)
        and boots.awaited(step.state, view, step.now)
    )


def _taken(step: Step, view: NodeView, suspicion: Suspicion) -> None:
    """A majority took its lease away: that is all, but for a watchdog, which may still count."""
    step.set_suspicion(view.node, suspicion)
    proof = suspicion.proof
    assert proof is not None
    if step.now - suspicion.taken_at < watchdog.counts_on_for(proof):
        return
    cause = _emit(
        step, step.node(view.node), proofs.kind(proof), proofs.detail(proof, step.state.timing.ttl)
    )
    step.set_node(replace(step.node(view.node), revoked=cause))


def _emit(step: Step, view: NodeView, proof: str, detail: str) -> Cause:
    counting, suspicion = view.revocation or revocation(step.state, view.node), view.suspicion
    assert view.boot is not None
    after = (suspicion.proof_cause or suspicion.cause) if suspicion is not None else view.seen
    return step.emit(
        LeaseRevoked(
            node=view.node,
            boot=view.boot,
            term=counting.term,
            votes=sorted(counting.granted),
            proof=proof,
            proof_detail=detail,
        ),
        node_entity(view.node),
        after,
    )
