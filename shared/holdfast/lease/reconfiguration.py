"""Changes the list of voters while leases are held, by joint majorities.

A majority of the old list and one of the new list need not share a voter. So every holder first
asks for both, and each voter then takes two durable steps:

    its electorate   grants requests that need     goes on when
    old              a majority of the old list    every holder asks for both majorities
    old>new          both majorities               a majority of the old list is `drained`
    new              a majority of the new list

The first step can only cost a holder its lease. The second is what safety rests on: by then no
lease that rests on the old list alone is valid, or can ever be again. Neither the order in which
places get their files nor a place that keeps an old one matters.
"""

from collections.abc import Iterable

from holdfast.lease.quorum import carries, covers, lists, members, node_lease
from holdfast.lease.voter import VoterState
from holdfast.structs import replace
from holdfast.wire import LeaseTerm, Terms

AGREED = "it has taken the new list of voters: move `next_voters` to `voters` at every place"


def arrived(state: VoterState) -> bool:
    """Whether it votes among the list that its cluster file leads to."""
    return state.electorate == lists(state.wanted)[-1]


def drained(state: VoterState, now: float) -> bool:
    """Whether it insists on both majorities, and all that it promised before is over."""
    since = max(state.started, state.stepped_at)
    return len(lists(state.electorate)) > 1 and now >= since + state.bound and not state.lasting


def advance(
    state: VoterState,
    replies: dict[str, Terms],
    nodes: Iterable[str],
    *,
    asked_at: float,
    now: float,
) -> VoterState:
    """The voter after its next step, to be stored before it votes again; else the same object.

    `replies` are to questions asked at `asked_at`. Late ones do not count: a voter may have lost
    its disk since it answered.
    """
    if state.blank or arrived(state) or now >= asked_at + state.max_ttl / 2:
        return state
    old, new = lists(state.wanted)[0], lists(state.wanted)[-1]
    answers = [one for one in replies.values() if one.voter in members(old) and not one.blank]
    ahead = [
        one for one in answers if one.step > state.step and covers(state.wanted, one.electorate)
    ]
    if ahead:
        first = max(ahead, key=lambda one: one.step)
        return _stepped(state, first.electorate, first.step, [first], now)
    if state.electorate == old and not awaited(state, replies, nodes):
        return _stepped(state, state.wanted, state.step + 1, [], now)
    if state.electorate == state.wanted:
        level = [one for one in answers if (one.step, one.electorate) == (state.step, state.wanted)]
        done = {one.voter for one in level if one.drained}
        if carries(old, done | ({state.name} if drained(state, asked_at) else set())):
            return _stepped(state, new, state.step + 1, level, now)
    return state


def awaited(state: VoterState, replies: dict[str, Terms], nodes: Iterable[str]) -> list[str]:
    """The services that are not known to ask for both majorities yet."""
    ready = {one.voter for one in replies.values() if one.filed == state.wanted and not one.blank}
    deciders = [one for one in members(state.wanted) if one not in ready | {state.name}]
    hosts = [one for one in nodes if state.renewed_among.get(node_lease(one)) != state.wanted]
    return [f"the decider on {one}" for one in deciders] + [f"recovery on {one}" for one in hosts]


def progress(state: VoterState, replies: dict[str, Terms], nodes: Iterable[str]) -> str:
    """How far the change is, for `holdfast status`; empty if the cluster file names none."""
    if len(lists(state.wanted)) == 1:
        return ""
    if arrived(state):
        return AGREED
    if state.electorate == state.wanted:
        return "the list of voters is changing: it waits for the old list's promises to end"
    waiting = ", ".join(awaited(state, replies, nodes)) or "every service"
    return f"the list of voters is changing: it waits for {waiting} to start with `next_voters`"


def _stepped(
    state: VoterState, electorate: str, step: int, answers: list[Terms], now: float
) -> VoterState:
    terms = dict(state.terms)
    for theirs in sorted(
        (term for one in answers for term in one.terms), key=lambda one: -one.term
    ):
        terms[theirs.lease] = _above(terms.get(theirs.lease, theirs), theirs)
    return replace(state, electorate=electorate, step=step, stepped_at=now, terms=terms)


def _above(ours: LeaseTerm, theirs: LeaseTerm) -> LeaseTerm:
    """Terms must rise under the new list, too. The holder stays ours: it may have our promise,
    and a holder that we only heard of would pass that by as its own."""
    if ours == theirs or ours.term > theirs.term:
        return ours
    return replace(ours, term=theirs.term + 1)
