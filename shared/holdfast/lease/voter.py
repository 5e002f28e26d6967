"""One vote. `answer` is the whole of a voter: state and request in, state and reply out."""

import msgspec
from msgspec import UNSET

from holdfast.codes import Code, SentCode
from holdfast.lease import extension
from holdfast.lease.extension import Promises
from holdfast.lease.quorum import LEADER_LEASE, covers, node_lease
from holdfast.structs import replace
from holdfast.wire import Claim, LeaseTerm, Release, Renew, Vote

NO_MEMORY = "this voter has no memory yet and is asking the others"
RECENT = 0.2
"""The share of a ttl for which a node counts as heard after a renewal."""


class VoterState(msgspec.Struct, frozen=True):
    """What a voter remembers. `terms` is durable; the promises are not, hence `started`.

    `blank` is a voter that has lost, or never had, its memory: it grants nothing until it has
    learned the terms of enough others (`learning`).
    """

    name: str
    started: float
    max_ttl: float
    """That of this place's profile."""
    longest_ttl: float = 0.0
    """Durable: what an earlier process with another profile may have promised (`settled`)."""
    electorate: str = ""
    """Durable: the voters among whom it votes. Another cluster file alone does not change it: it
    takes the steps of `changing`."""
    step: int = 0
    """Durable: how many such steps led to `electorate`."""
    stepped_at: float = 0.0
    filed: str = ""
    """The electorate that its cluster file names."""
    renewed_among: dict[str, str] = msgspec.field(default_factory=dict)
    """By lease, the electorate that the last granted renewal named."""
    unnamed: bool = False
    """For 1.1.0: unused, but its snapshots have it, and an unknown field is refused."""
    blank: bool = False
    terms: dict[str, LeaseTerm] = msgspec.field(default_factory=dict)
    promised_until: dict[str, float] = msgspec.field(default_factory=dict)
    promised_round: dict[str, int] = msgspec.field(default_factory=dict)
    """The latest round granted per lease, by which a release that was overtaken is known."""
    lasting: Promises = msgspec.field(default_factory=dict)
    """What is promised beyond `promised_until`, for announced work on the network."""

    @property
    def wanted(self) -> str:
        """The electorate that it is meant to have, or to pass through."""
        return self.filed or self.electorate

    @property
    def bound(self) -> float:
        """Seconds that no promise of this voter outlasts, whichever of its processes gave it."""
        return max(self.max_ttl, self.longest_ttl)

    @property
    def ready_at(self) -> float:
        """From when on nothing that an earlier process promised is outstanding."""
        return self.started + self.bound

    def stored(self, lease: str) -> LeaseTerm:
        """The highest term this voter agreed to; term 0 of nobody if none."""
        return self.terms.get(lease) or LeaseTerm(lease=lease)


class Answer(msgspec.Struct, frozen=True):
    """The reply, and the state to keep. If `store` is given, it must be durable before replying."""

    state: VoterState
    vote: Vote
    store: LeaseTerm | None = None

    def pledges(self, before: VoterState) -> bool:
        """Whether a promise for work on the network must be durable before replying, too."""
        now, known = extension.pledged(self.state.lasting), extension.pledged(before.lasting)
        return any(
            seconds > known.get(lease, {}).get(boot, 0.0)
            for lease, boots in now.items()
            for boot, seconds in boots.items()
        )


def answer(state: VoterState, request: Renew | Claim | Release, now: float) -> Answer:
    """Vote on one request. Total: every request gets a vote, and refusing changes nothing."""
    stranger = another_electorate(state, request.electorate)
    if stranger:
        return _refuse(state, request, stranger)
    if state.blank:
        return _refuse(state, request, NO_MEMORY, 1.0, code=Code.NO_MEMORY)
    if not isinstance(request, Release) and request.ttl > state.bound:
        return _refuse(
            state, request, f"ttl {request.ttl} s is longer than this voter's {state.bound} s"
        )
    match request:
        case Renew() if request.lease == LEADER_LEASE:
            result = _renew(state, request, now)
            return replace(result, vote=replace(result.vote, hears=_heard(state, now)))
        case Renew():
            return _renew(state, request, now)
        case Claim():
            return _claim(state, request, now)
        case Release():
            return _release(state, request)


def forgotten(state: VoterState, now: float) -> VoterState:
    """The voter without its memory, as one that starts now on a new disk."""
    return replace(
        state,
        started=now,
        blank=True,
        terms={},
        promised_until={},
        promised_round={},
        lasting=extension.inherited(extension.pledged(state.lasting), now),
    )


def another_electorate(state: VoterState, named: str) -> str:
    """Why a message that names these voters does not count here; empty if it does."""
    if covers(named, state.electorate):
        return ""
    return f"asked as one of the voters {named or '(none named)'}; votes among {state.electorate}"


def settled(state: VoterState, now: float) -> VoterState:
    """Forget the longer ttl of an earlier profile, once no promise of that length is outstanding.

    Until then it is still granted: so a node that has the old profile keeps its lease. What was
    promised for work on the network is forgotten when it is over.
    """
    unended = extension.unended(state.lasting, now)
    if unended != state.lasting:
        state = replace(state, lasting=unended)
    if state.longest_ttl <= state.max_ttl or now < state.ready_at:
        return state
    if max(state.promised_until.values(), default=0.0) > now + state.max_ttl:
        return state
    return replace(state, longest_ttl=state.max_ttl)


def _renew(state: VoterState, request: Renew, now: float) -> Answer:
    """Promise again. A voter that missed the claim, because it was down, catches up.

    Only a holder whose term a majority granted in time renews it. Each of them had no promise
    outstanding, so no older holder can count on ours any more. Without this, a lease would rest on
    the rest of the voters until somebody claims it anew, and nobody would.
    """
    stored = state.stored(request.lease)
    if request.term > stored.term:
        return _adopt(state, request, now)
    if (request.term, request.holder, request.boot) != (stored.term, stored.holder, stored.boot):
        return _refuse(state, request, f"term {stored.term} belongs to {stored.holder or 'nobody'}")
    return _grant(_promise(state, request, now), request)


def _heard(state: VoterState, now: float) -> dict[str, str]:
    """The boot of each node whose promise is recent."""
    least = now + (1 - RECENT) * state.bound
    return {
        term.holder: term.boot
        for lease, term in state.terms.items()
        if lease == node_lease(term.holder) and state.promised_until.get(lease, 0.0) > least
    }


def _claim(state: VoterState, request: Claim, now: float) -> Answer:
    stored = state.stored(request.lease)
    wanted = LeaseTerm(
        lease=request.lease, term=request.term, holder=request.holder, boot=request.boot
    )
    if request.term <= stored.term and wanted != stored:
        return _refuse(state, request, f"term {request.term} is not above {stored.term}")
    own = _is_holder(request, stored)
    free_at = 0.0 if own or _proven_dead(request, stored) else _free_at(state, stored)
    # Also for who is taken for the holder: another voter may have told us of both.
    kept_until, boot = extension.against(state.lasting, request)
    if now < kept_until:
        reason = f"it is promised to boot {boot} until work on the network is over"
        return _refuse(state, request, reason, max(kept_until, free_at) - now, kept_for=boot)
    if now < free_at:
        return _refuse(state, request, "a promise to the holder is outstanding", free_at - now)
    if wanted == stored:
        # A repetition of what was granted: the reply was lost. Granting again is the same vote.
        return _grant(_promise(state, request, now), request)
    return _adopt(state, request, now)


def _adopt(state: VoterState, request: Renew | Claim, now: float) -> Answer:
    """Store the term that the request is about, and promise."""
    wanted = LeaseTerm(
        lease=request.lease, term=request.term, holder=request.holder, boot=request.boot
    )
    rounds = {k: v for k, v in state.promised_round.items() if k != request.lease}
    adopted = replace(state, terms={**state.terms, request.lease: wanted}, promised_round=rounds)
    return _grant(_promise(adopted, request, now), request, store=wanted)


def _release(state: VoterState, request: Release) -> Answer:
    stored = state.stored(request.lease)
    if (request.term, request.holder, request.boot) != (stored.term, stored.holder, stored.boot):
        return _refuse(state, request, f"term {stored.term} belongs to {stored.holder or 'nobody'}")
    if request.round < state.promised_round.get(request.lease, 0):
        return _refuse(state, request, "a later request of this holder was granted since")
    promises = {k: v for k, v in state.promised_until.items() if k != request.lease}
    left = extension.given_back(state.lasting, request.lease, request.boot)
    rounds = {**state.promised_round, request.lease: request.round}
    released = replace(state, promised_until=promises, promised_round=rounds, lasting=left)
    return _grant(released, request)


def _is_holder(request: Renew | Claim, stored: LeaseTerm) -> bool:
    return (request.holder, request.boot) == (stored.holder, stored.boot)


def _free_at(state: VoterState, stored: LeaseTerm) -> float:
    """When this voter may agree to another holder, but for announced work on the network."""
    if stored.term == 0:
        return 0.0
    # Promises made before a restart are forgotten, so all are taken to be outstanding.
    return max(state.promised_until.get(stored.lease, 0.0), state.ready_at)


def _proven_dead(request: Claim, stored: LeaseTerm) -> bool:
    """A proof frees the lease at once, but only if it is about the very boot that holds it."""
    proof = request.proof
    return proof is not None and (proof.node, proof.boot) == (stored.holder, stored.boot)


def _promise(state: VoterState, request: Renew | Claim, now: float) -> VoterState:
    """A promise not to agree to anybody else for a ttl.

    A revocation, a claim in nobody's name, gets one too: else its old holder could claim the lease
    back from this voter while the others are still being asked, and hold it beside the revocation.
    For announced work on the network only the latest request counts: an earlier one that is late
    would bind this voter for hours to who has given that back, or has released the lease.
    """
    until = max(now + request.ttl, state.promised_until.get(request.lease, 0.0))
    latest = state.promised_round.get(request.lease, 0)
    # Nobody else counts on it any more: who claims it was let, who renews it has a majority.
    promises = extension.handed_over(state.lasting, request.lease, request.boot)
    among = state.renewed_among
    if isinstance(request, Renew) and request.round >= latest:
        among = {**among, request.lease: request.electorate}
        if request.lasts > request.ttl:
            promises = extension.promised(promises, request, now)
        elif request.gives_back:
            promises = extension.given_back(promises, request.lease, request.boot)
    return replace(
        state,
        lasting=promises,
        renewed_among=among,
        promised_until={**state.promised_until, request.lease: until},
        promised_round={**state.promised_round, request.lease: max(request.round, latest)},
    )


def _grant(
    state: VoterState, request: Renew | Claim | Release, store: LeaseTerm | None = None
) -> Answer:
    stored, promised = state.stored(request.lease), 0.0
    if isinstance(request, Renew) and request.round >= state.promised_round[request.lease]:
        promised = request.lasts if request.lasts > request.ttl else 0.0
    vote = Vote(
        voter=state.name, round=request.round, granted=True, stored=stored, promised=promised
    )
    return Answer(state, vote, store)


def _refuse(
    state: VoterState,
    request: Renew | Claim | Release,
    reason: str,
    wait: float = 0.0,
    kept_for: str = "",
    code: SentCode = UNSET,
) -> Answer:
    return Answer(
        state,
        Vote(
            voter=state.name,
            round=request.round,
            granted=False,
            stored=state.stored(request.lease),
            reason=reason,
            wait=wait,
            kept_for=kept_for,
            code=code,
        ),
    )
