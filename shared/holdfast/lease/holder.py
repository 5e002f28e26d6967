"""Counting votes: what a holder may believe about its lease."""

import msgspec

from holdfast.lease.quorum import carries, lists, majority
from holdfast.structs import replace
from holdfast.wire import Claim, FencedOff, Release, Renew, Vote

MAX_ROUNDS_IN_FLIGHT = 16


class Round(msgspec.Struct, frozen=True):
    """One request to all voters: when it was about to be sent, in which term, who granted."""

    asked_at: float
    term: int
    lasts: float = 0.0
    """What it asked the voters to promise, if more than a ttl."""
    granted: frozenset[str] = frozenset()
    promised: frozenset[str] = frozenset()
    """Those that did, of `granted`."""
    overruled: frozenset[str] = frozenset()


class HolderState(msgspec.Struct, frozen=True):
    """One side's view of one lease. `term` is 0 until a majority granted one.

    `valid_until` is in this machine's monotonic seconds, margin already subtracted. A holder that
    releases must begin with a `next_round` above those of earlier processes of its boot, e.g. the
    monotonic clock in milliseconds: else a release of theirs, late, could undo its claim.
    """

    lease: str
    holder: str
    boot: str
    voters: int
    ttl: float
    margin: float
    electorate: str = ""
    """All voters by name, so that none of another cluster file counts itself among them."""
    term: int = 0
    highest_seen: int = 0
    valid_until: float = 0.0
    owes: bool = True
    """Voters may have promised more than a ttl: also to an earlier process, or too few to count."""
    gives_back: bool = False
    """It counts on that no more."""
    kept_for: str = ""
    """The boot for which a voter keeps the lease, said when it refused last; empty with a lease."""
    next_round: int = 1
    rounds: dict[int, Round] = msgspec.field(default_factory=dict)

    def valid(self, now: float) -> bool:
        """Whether the holder may act at `now`. The only question its users ever ask."""
        return now < self.valid_until

    @property
    def granted(self) -> frozenset[str]:
        """The voters on whom the term rests: those of its fullest round. Empty without a term."""
        rounds = (round_.granted for round_ in self.rounds.values() if round_.term == self.term)
        return max(rounds, key=len, default=frozenset())

    @property
    def _counted(self) -> float:
        """The part of a long promise that is counted on, as of a ttl."""
        return 1 - self.margin / self.ttl

    def given_back(self, now: float) -> HolderState:
        """Count on no more than a ttl from now on; to be durable before the next request leaves.

        The same object if nothing is to be given back: else votes that are under way would be lost.
        """
        if not self.owes and self.valid_until <= now + self.ttl:
            return self
        valid_until = min(self.valid_until, now + self.ttl - self.margin)
        return replace(self, valid_until=valid_until, rounds={}, owes=False, gives_back=True)

    def request(
        self,
        now: float,
        proof: FencedOff | None = None,
        lasts: float = 0.0,
        vouched: str = "",
    ) -> tuple[HolderState, Renew | Claim]:
        """The next request to every voter: a renewal of our term, or a claim above all we saw.

        A term is renewed only while it is valid. Votes may arrive when the belief they would bring
        is over; such a term may have been overtaken by a voter that forgot its vote, and a renewal
        of it would take that voter from the holder that it supports by now.
        `lasts`: seconds to count on it, heard or not, if this is a renewal and more than a ttl.
        `vouched`: the boot that an operator vouches is off, if this is a claim.
        """
        renewing = self.valid(now) and 0 < self.term >= self.highest_seen
        term = self.term if renewing else self.highest_seen + 1
        recent = {n: r for n, r in self.rounds.items() if now < r.asked_at + self.ttl}
        kept = dict(list(recent.items())[-(MAX_ROUNDS_IN_FLIGHT - 1) :])
        # Clocks drift for as long as it lasts.
        lasts = lasts / self._counted if renewing and lasts > self.ttl else 0.0
        kept[self.next_round] = Round(asked_at=now, term=term, lasts=lasts)
        gives_back = self.gives_back and not lasts
        state = replace(
            self,
            rounds=kept,
            next_round=self.next_round + 1,
            owes=self.owes or lasts > 0,
            gives_back=gives_back,
        )
        if renewing:
            return state, Renew(
                lease=self.lease,
                term=term,
                holder=self.holder,
                boot=self.boot,
                ttl=self.ttl,
                round=self.next_round,
                electorate=self.electorate,
                lasts=lasts,
                gives_back=gives_back,
            )
        return state, Claim(
            lease=self.lease,
            term=term,
            holder=self.holder,
            boot=self.boot,
            ttl=self.ttl,
            round=self.next_round,
            proof=proof,
            electorate=self.electorate,
            vouched=vouched,
        )

    def on_vote(self, vote: Vote, now: float | None = None) -> HolderState:
        """Count one vote. Votes of unknown rounds, and repeated ones, change nothing.

        `now` is needed for a promise of more than a ttl: it counts only if a majority gave it
        within a ttl. What comes later may rest on a voter that has lost its memory since.
        """
        round_ = self.rounds.get(vote.round)
        if round_ is None or vote.stored.lease != self.lease:
            return self
        if vote.granted:
            counted = self._count(vote, round_)
            return counted if now is None else counted._lasting(vote.round, now)
        return self._heed(vote, round_)

    def release(self, successor: str = "") -> tuple[HolderState, Release]:
        """Stop believing, then tell the voters that nobody need wait for us.

        Also how a candidate without a majority gives back the votes of its last claim.
        """
        term = max((round_.term for round_ in self.rounds.values()), default=self.term)
        request = Release(
            lease=self.lease,
            term=term,
            holder=self.holder,
            boot=self.boot,
            round=self.next_round,
            successor=successor,
            electorate=self.electorate,
        )
        released = replace(
            self,
            term=0,
            valid_until=0.0,
            rounds={},
            next_round=self.next_round + 1,
            # Never claim this term again: the release may arrive after such a claim.
            highest_seen=max(self.highest_seen, term),
        )
        return released, request

    def _enough(self, voters: frozenset[str]) -> bool:
        """A majority; while the list of voters changes, of the old list and of the new one."""
        if len(lists(self.electorate)) > 1:
            return carries(self.electorate, voters)
        return len(voters) >= majority(self.voters)

    def _count(self, vote: Vote, round_: Round) -> HolderState:
        round_ = replace(round_, granted=round_.granted | {vote.voter})
        if 0 < round_.lasts <= vote.promised:
            round_ = replace(round_, promised=round_.promised | {vote.voter})
        rounds = {**self.rounds, vote.round: round_}
        if not self._enough(round_.granted) or round_.term < self.term:
            return replace(self, rounds=rounds)
        return replace(
            self,
            rounds=rounds,
            term=round_.term,
            highest_seen=max(self.highest_seen, round_.term),
            kept_for="",
            # From before the question was sent: no voter can have promised earlier than that.
            valid_until=max(self.valid_until, round_.asked_at + self.ttl - self.margin),
        )

    def _lasting(self, number: int, now: float) -> HolderState:
        """Count on a promise that lasts longer than a ttl, once a majority has given it."""
        round_ = self.rounds[number]
        in_time = now < round_.asked_at + self.ttl - self.margin
        if not (round_.lasts and in_time and round_.term == self.term):
            return self
        if not self._enough(round_.promised):
            return self
        until = round_.asked_at + round_.lasts * self._counted
        return replace(self, valid_until=max(self.valid_until, until))

    def _heed(self, vote: Vote, round_: Round) -> HolderState:
        """A refusal teaches: there is a higher term to go above, or we are ousted."""
        stored = vote.stored
        state = replace(
            self,
            highest_seen=max(self.highest_seen, stored.term),
            kept_for=vote.kept_for or self.kept_for,
        )
        ours = (stored.holder, stored.boot) == (self.holder, self.boot)
        if ours or stored.term <= round_.term:
            return state
        round_ = replace(round_, overruled=round_.overruled | {vote.voter})
        state = replace(state, rounds={**self.rounds, vote.round: round_})
        if not self._enough(round_.overruled):
            return state
        # A majority agreed to somebody else: what is left of our time is not worth a doubt.
        return replace(state, term=0, valid_until=0.0)
