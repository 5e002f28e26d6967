"""How a voter without memory gets one: from enough of the others."""

from holdfast.lease import extension
from holdfast.lease.quorum import covers, lists, majority, members
from holdfast.lease.reconfiguration import drained
from holdfast.lease.voter import VoterState
from holdfast.structs import replace
from holdfast.timing import LONGEST_TTL
from holdfast.wire import LeaseTerm, Terms


def teach(state: VoterState, now: float) -> Terms:
    """What a voter tells another one that asks."""
    return Terms(
        voter=state.name,
        blank=state.blank,
        terms=list(state.terms.values()),
        electorate=state.electorate,
        longest_ttl=state.bound,
        promised=extension.outstanding(state.lasting, now),
        filed=state.wanted,
        step=state.step,
        drained=drained(state, now),
    )


def learn(
    state: VoterState, replies: dict[str, Terms], voters: int, *, asked_at: float, now: float
) -> VoterState:
    """Give a blank voter its memory back, once enough other voters have told what they stored.

    `replies` are to questions asked at or after `asked_at`, in this voter's seconds. Those of
    voters of another electorate do not count. `now` is when they were there.

    Every majority that ever granted a term holds at least majority - 1 voters besides this one, so
    hearing voters - majority + 1 of the others that remember meets each of them; so does hearing
    all others. That is asked only once this voter has been up for a ttl (`ready_at`): until then
    a claim that it granted before it forgot may still be on its way to a voter that has already
    told us its terms. If it had a longer profile before, it may have promised for longer than it
    knows; but what one of the others of that majority promised with it was no longer than that one
    tells. So it waits for the longest that any of them tells. What it promised for work on the
    network may last for hours: that it does not wait for, but promises again what they tell.

    In a new cluster all others are blank, too, and that alone does not end the wait: this voter may
    have voted, and lost its disk, while the others were still blank. But those that are blank a ttl
    after it started can only grant later. Whatever round it took part in before was asked before
    it started, and makes nobody believe any more. So no holder has a majority, or can get one with
    the forgotten vote, and the cluster is as good as new.

    While the list of voters changes it needs enough of each list, and takes the furthest step that
    it hears of: it may have taken that step before.
    """
    assert state.blank
    assert state.name not in replies
    replies = {k: v for k, v in replies.items() if covers(state.wanted, v.electorate)}
    if not _heard_enough(state, replies, voters):
        return state
    others = max((reply.longest_ttl or LONGEST_TTL for reply in replies.values()), default=0.0)
    if asked_at < max(state.ready_at, state.started + others):
        return state
    terms, promises = dict(state.terms), state.lasting
    for reply in replies.values():
        promises = extension.learnt(promises, reply.promised, now)
        for reported in reply.terms:
            known = terms.get(reported.lease, LeaseTerm(lease=reported.lease))
            if reported.term > known.term:
                terms[reported.lease] = reported
            elif reported.term == known.term and reported != known:
                # We may have voted for either. This keeps us from voting for the other as well.
                terms[reported.lease] = LeaseTerm(lease=reported.lease, term=reported.term + 1)
    steps = [(reply.step, reply.electorate) for reply in replies.values() if not reply.blank]
    step, electorate = max(steps, default=(state.step, state.electorate))
    state = replace(state, step=step, electorate=electorate, stepped_at=now)
    return replace(state, blank=False, terms=terms, lasting=promises)


def _heard_enough(state: VoterState, replies: dict[str, Terms], voters: int) -> bool:
    if len(lists(state.wanted)) == 1:
        return _meets(list(replies.values()), voters - 1, voters)
    return all(
        _meets(
            [replies[n] for n in names if n in replies], len({*names} - {state.name}), len(names)
        )
        for names in map(members, lists(state.wanted))
    )


def _meets(replies: list[Terms], others: int, voters: int) -> bool:
    """Whether they meet every majority of one list."""
    remembering = sum(not reply.blank for reply in replies)
    return len(replies) == others or remembering >= voters - majority(voters) + 1
