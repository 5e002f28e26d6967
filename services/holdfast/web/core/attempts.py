"""Limits the attempts to sign in."""

import msgspec

WINDOW = 300.0
"""Seconds for which a failed attempt counts."""
PER_NAME_AND_ADDRESS, PER_NAME, PER_ADDRESS, IN_ALL = 5, 20, 50, 500
"""Whoever guesses from one address cannot lock a person out who comes from another."""


class Attempt(msgspec.Struct, frozen=True, kw_only=True):
    """One that failed, or is being checked. `at` in monotonic seconds."""

    at: float
    name: str
    address: str


def recent(attempts: list[Attempt], now: float) -> list[Attempt]:
    """Those that still count."""
    return [one for one in attempts if now - one.at < WINDOW]


def allowed(earlier: list[Attempt], new: Attempt) -> bool:
    """Whether the password of a new attempt may be checked."""
    counted = recent(earlier, new.at)
    of_name = [one for one in counted if one.name == new.name]
    return (
        len(counted) < IN_ALL
        and len(of_name) < PER_NAME
        and sum(one.address == new.address for one in of_name) < PER_NAME_AND_ADDRESS
        and sum(one.address == new.address for one in counted) < PER_ADDRESS
    )
