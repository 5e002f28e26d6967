"""Lease extensions: promises that outlast a ttl, until announced network maintenance ends.

Each is to one boot, and binds against every other one. What ends it: its time, that boot itself,
a proof that the boot is over, or a majority that agreed to somebody else, which needs one of these.
Without the boot's name, whoever a voter takes for the holder could pass by a promise to another,
which a voter without memory was told of.
"""

import msgspec

from holdfast.structs import replace
from holdfast.wire import Claim, Renew


class Lasting(msgspec.Struct, frozen=True):
    """What one boot was promised of one lease. Times: this voter's monotonic seconds."""

    seconds: float
    """Durable: the longest such promise."""
    until: float = 0.0
    """When what this process promised ends."""
    before: float = 0.0
    """When what earlier processes promised ends at the latest. The boot cannot give it back: which
    of its requests was the last one is forgotten, and what gives it back may be late."""

    @property
    def end(self) -> float:
        """From when on it binds no more."""
        return max(self.until, self.before)


Promises = dict[str, dict[str, Lasting]]
"""By lease and boot."""
Seconds = dict[str, dict[str, float]]
"""The same on disk, and in what a voter tells another."""


def inherited(pledge: Seconds, started: float) -> Promises:
    """What an earlier process may have promised, of which only the length is known."""
    return {
        lease: {boot: Lasting(s, before=started + s) for boot, s in boots.items()}
        for lease, boots in pledge.items()
    }


def pledged(promises: Promises) -> Seconds:
    """What is to be on disk before the vote leaves."""
    return {
        lease: {boot: one.seconds for boot, one in boots.items()}
        for lease, boots in promises.items()
    }


def outstanding(promises: Promises, now: float) -> Seconds:
    """For how many seconds more each binds."""
    return {
        lease: {boot: one.end - now for boot, one in boots.items()}
        for lease, boots in unended(promises, now).items()
    }


def unended(promises: Promises, now: float) -> Promises:
    """Without those whose time is over."""
    left = {
        lease: {boot: one for boot, one in boots.items() if now < one.end}
        for lease, boots in promises.items()
    }
    return {lease: boots for lease, boots in left.items() if boots}


def learnt(promises: Promises, reported: Seconds, now: float) -> Promises:
    """What another voter still promises, this one may have promised with it, and forgotten."""
    for lease, boots in reported.items():
        for boot, seconds in boots.items():
            mine = promises.get(lease, {}).get(boot, Lasting(0.0))
            longer = Lasting(
                max(mine.seconds, seconds), mine.until, before=max(mine.before, now + seconds)
            )
            promises = _with(promises, lease, boot, longer)
    return promises


def promised(promises: Promises, request: Renew, now: float) -> Promises:
    """As long as the request asks."""
    mine = promises.get(request.lease, {}).get(request.boot, Lasting(0.0))
    longer = replace(
        mine,
        seconds=max(mine.seconds, request.lasts),
        until=max(mine.until, now + request.lasts),
    )
    return _with(promises, request.lease, request.boot, longer)


def given_back(promises: Promises, lease: str, boot: str) -> Promises:
    """That boot counts on it no more: of what this process promised, nothing is left."""
    mine = promises.get(lease, {}).get(boot)
    if mine is None or not mine.until:
        return promises
    return _with(promises, lease, boot, replace(mine, until=0.0))


def handed_over(promises: Promises, lease: str, boot: str) -> Promises:
    """The lease is that boot's: whatever others were promised of it is over."""
    mine = {k: one for k, one in promises.get(lease, {}).items() if k == boot}
    others = {k: boots for k, boots in promises.items() if k != lease}
    return {**others, lease: mine} if mine else others


def against(promises: Promises, claim: Claim) -> tuple[float, str]:
    """Until when such a promise stands against a claim, and to which boot it was given."""
    over = {claim.boot, claim.vouched, claim.proof.boot if claim.proof is not None else ""}
    others = promises.get(claim.lease, {})
    return max(
        ((one.end, boot) for boot, one in others.items() if boot not in over), default=(0.0, "")
    )


def _with(promises: Promises, lease: str, boot: str, one: Lasting) -> Promises:
    return {**promises, lease: {**promises.get(lease, {}), boot: one}}
