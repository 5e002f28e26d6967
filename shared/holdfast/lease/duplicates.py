"""Decides which of two voters of one name votes, when a clone of its machine was booted.

The clone has the same name and memory, and its votes beside the original's could make two
majorities. So a voter keeps checking whether another answers under its name, and votes only while
the last check is no older than its longest promise. A voter that has been alone for that long goes
on when a newcomer appears, and the newcomer abstains. Otherwise both abstain until one of them has
been silent for as long: the cluster tolerates one vote less.

Pure; times are one machine's monotonic seconds. A clone that is unreachable from here is not seen.
"""

import msgspec

from holdfast.structs import replace


class Seat(msgspec.Struct, frozen=True):
    """One voter's claim to its name. `ttl`: seconds that no promise under it outlasts."""

    boot: str
    ttl: float
    since: float
    """Since when it has been here without meeting another."""
    checked: float | None = None
    """When it began the last check that was finished."""
    met: float | None = None
    """When another one was last heard that it makes way for."""
    other: str = ""
    """The boot of the other one; empty when none was heard in the last check."""

    def settled(self, now: float) -> bool:
        """Whether it makes way for no newcomer."""
        return self.objection(now) == "" and now - self.since >= self.ttl

    def objection(self, now: float) -> str:
        """Why it may not vote now; empty if it may."""
        if self.checked is None or now - self.checked >= self.ttl:
            return "it has yet to check whether another voter answers under its name"
        if self.met is not None and now - self.met < self.ttl:
            return (
                f"another voter of this name is heard, boot {self.other or 'unknown'}: was a copy "
                "of this machine booted? Shut one of them down"
            )
        return ""

    def alone(self, asked: float) -> Seat:
        """A check that began at `asked` met nobody."""
        if self.checked is not None and asked - self.checked >= self.ttl:
            # It stood still for so long that another one may have sat down meanwhile.
            return replace(self, checked=asked, since=asked, other="")
        return replace(self, checked=asked, other="")

    def meets(self, other: str, now: float, *, settled: bool) -> Seat:
        """Another voter of this name, in boot `other`, was heard; `settled`: it says that it is."""
        seen = replace(self, checked=now, other=other)
        if self.settled(now) and not settled:
            return seen
        return replace(seen, met=now, since=now)
