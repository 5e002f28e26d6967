"""Taking a boot's lease away: a claim in nobody's name, which a majority of voters grants.

They do so at once with a proof by a device, else when their promises to that boot have run out.
"""

from holdfast.events.fields import node_entity
from holdfast.events.ownership import LeaseRevoked
from holdfast.failover_decider.core.messages import AskVoters
from holdfast.failover_decider.core.nodes import boots, proofs, watchdog
from holdfast.failover_decider.core.state import Newcomer, NodeView, State, Suspicion, Trail
from holdfast.failover_decider.core.step import Turn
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
    hands = state.nodes[node].hands
    return HolderState(
        lease=node_lease(node),
        holder="",
        boot="",
        voters=len(state.cluster.cluster.all_voters()),
        ttl=state.timing.ttl,
        margin=state.timing.margin,
        electorate=electorate(*state.cluster.cluster.voter_lists()),
        highest_seen=hands.term if hands else 0,
    )


def of_dead(turn: Turn, view: NodeView, suspicion: Suspicion) -> None:
    """The node is proven dead: its lease goes, too, if another boot has not got it already."""
    newcomer = view.newcomer
    if suspicion.taken_at:
        _taken(turn, view, suspicion)
    elif newcomer is not None and newcomer.free_at:
        _taken(turn, view, replace(suspicion, taken_at=newcomer.free_at))
    else:
        ask(turn, view)


def of_rebooted(turn: Turn, view: NodeView, newcomer: Newcomer) -> None:
    """A new boot beats, whose hands did not take the lease in time, if they are there at all.

    They may be about to come, and then have to wait for this revocation to run out. So it begins
    when they have had the time to come and to claim what was free.
    """
    ttl = turn.state.timing.ttl
    due = max(view.heard, newcomer.waiting) + ttl
    if not newcomer.free_at and turn.now >= due and turn.state.leading:
        ask(turn, view)


def ask(turn: Turn, view: NodeView) -> None:
    """Ask every voter, and again after a while."""
    if turn.now < view.makes_way_until:
        return
    counting = view.revocation or revocation(turn.state, view.node)
    newest = max(counting.rounds.values(), key=lambda r: r.asked_at, default=None)
    if newest is not None and turn.now < newest.asked_at + REVOKE_AGAIN:
        return
    proof = view.proof
    counting, request = counting.request(
        turn.now,
        proof if isinstance(proof, FencedOff) else None,
        vouched=proof.boot if isinstance(proof, OperatorConfirmation) else "",
    )
    turn.set_node(replace(view, revocation=counting))
    turn.do(AskVoters(request))


def on_vote(turn: Turn, vote: Vote) -> None:
    """Count a vote on taking a node's lease away."""
    for view in turn.state.nodes.values():
        if view.revocation is None or view.revocation.lease != vote.stored.lease:
            continue
        counted = view.revocation.on_vote(vote)
        view = replace(view, revocation=counted)
        if _rivals(turn, view, vote):
            view = replace(view, makes_way_until=turn.now + MAKES_WAY * turn.state.timing.ttl)
        turn.set_node(view)
        if not counted.valid(turn.now) or view.revoked is not None:
            continue
        suspicion, newcomer = view.suspicion, view.newcomer
        if suspicion is not None and suspicion.proof is not None and not suspicion.taken_at:
            _taken(turn, view, replace(suspicion, taken_at=turn.now))
        elif (
            newcomer is not None
            and not newcomer.free_at
            and boots.awaited(turn.state, view, turn.now)
        ):
            detail = (
                f"boot {newcomer.boot} is alive, and this boot's lease has expired at a majority "
                "of voters"
            )
            _emit(turn, view, "new_boot", detail)
            turn.set_node(replace(view, newcomer=replace(newcomer, free_at=turn.now)))


def _rivals(turn: Turn, view: NodeView, vote: Vote) -> bool:
    """Whether the voter supports the node's new boot, which wants what we want: the old one's end.

    Both ask again and again, and each keeps the votes that it has. Where few voters are left, none
    of the two would ever have a majority.
    """
    newcomer = view.newcomer
    return (
        not vote.granted
        and turn.now >= view.makes_way_until
        and newcomer is not None
        and (vote.stored.holder, vote.stored.boot) == (view.node, newcomer.boot)
        and boots.awaited(turn.state, view, turn.now)
    )


def _taken(turn: Turn, view: NodeView, suspicion: Suspicion) -> None:
    """A majority took its lease away: that is all, but for a watchdog, which may still count."""
    turn.set_suspicion(view.node, suspicion)
    proof = suspicion.proof
    assert proof is not None
    if turn.now - suspicion.taken_at < watchdog.counts_on_for(proof):
        return
    trail = _emit(
        turn, turn.node(view.node), proofs.kind(proof), proofs.detail(proof, turn.state.timing.ttl)
    )
    turn.set_node(replace(turn.node(view.node), revoked=trail))


def _emit(turn: Turn, view: NodeView, proof: str, detail: str) -> Trail:
    counting, suspicion = view.revocation or revocation(turn.state, view.node), view.suspicion
    assert view.boot is not None
    after = (suspicion.proof_trail or suspicion.trail) if suspicion is not None else view.seen
    return turn.emit(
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
