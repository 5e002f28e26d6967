"""Two voters of one name, as when a copy of a machine is booted beside it: one of them votes."""

from holdfast.lease import Seat
from holdfast.structs import replace

TTL = 6.5


def settled(boot: str = "first", now: float = 100.0) -> Seat:
    """One that has been here for long and just looked."""
    return Seat(boot=boot, ttl=TTL, since=0.0).alone(now)


def fresh(now: float = 100.0) -> Seat:
    return Seat(boot="copy", ttl=TTL, since=now)


def test_nobody_votes_before_he_has_looked() -> None:
    seat = fresh()
    assert "has yet to check" in seat.objection(100.0)
    assert seat.alone(100.0).objection(100.3) == ""


def test_a_newcomer_makes_way_and_the_other_one_goes_on() -> None:
    first = settled().meets("copy", 100.5, settled=False)
    copy = fresh().meets("first", 100.5, settled=True)
    assert (first.objection(100.6), first.other) == ("", "copy")
    assert "another voter of this name is heard, boot first" in copy.objection(100.6)
    copy = copy.alone(101.0)
    assert copy.objection(100.5 + TTL - 0.1)
    assert copy.alone(108.0).objection(108.0) == "", "the first one is gone for long enough"


def test_of_two_that_sat_here_both_make_way() -> None:
    first = settled().meets("copy", 100.5, settled=True)
    assert first.objection(100.6)
    assert not first.settled(100.6)


def test_one_that_stood_still_looks_before_it_votes_and_is_no_longer_settled() -> None:
    """A newcomer that heard nobody meanwhile may have sat down."""
    seat = settled(now=100.0)
    assert "has yet to check" in seat.objection(100.0 + TTL)
    woken = seat.alone(100.0 + TTL + 1.0)
    assert woken.objection(108.0) == ""
    assert not woken.settled(108.0)
    assert replace(woken, checked=115.0).settled(115.0)
