"""Which of two voters of one name votes, when a copy of its machine was booted beside it.

The copy has the same name and the same memory, and its votes beside the original's could make two
majorities. So a voter looks, again and again, whether another one answers under its name, and votes
only while the last look is no older than its longest promise. One that has sat here for that time
without meeting another goes on when a newcomer turns up, and the newcomer stays out. Two of equal
standing both stay out, until one of them has been silent for as long: a vote less is borne.

Pure; times are one machine's monotonic seconds. It cannot see one that nobody here can reach.
"""

import msgspec

from holdfast.structs import replace


class Seat(msgspec.Struct, frozen=True):
    """One voter's claim to its name. `patience`: seconds that no promise under it outlasts."""

    boot: str
    patience: float
    since: float
    """Since when it has been here without meeting another."""
    looked: float | None = None
    """When it began the last look that was finished."""
    met: float | None = None
    """When another one was last heard that it makes way for."""
    other: str = ""
    """The boot of the other one; empty when none was heard in the last look."""

    def settled(self, now: float) -> bool:
        """Whether it makes way for no newcomer."""
        return self.objection(now) == "" and now - self.since >= self.patience

    def objection(self, now: float) -> str:
        """Why it may not vote now; empty if it may."""
        if self.looked is None or now - self.looked >= self.patience:
            return "it has yet to check whether another voter answers under its name"
        if self.met is not None and now - self.met < self.patience:
            return (
                f"another voter of this name is heard, boot {self.other or 'unknown'}: was a copy "
                "of this machine booted? Shut one of them down"
            )
        return ""

    def alone(self, asked: float) -> "Seat":
        """A look that began at `asked` met nobody."""
        if self.looked is not None and asked - self.looked >= self.patience:
            # It stood still for so long that another one may have sat down meanwhile.
            return replace(self, looked=asked, since=asked, other="")
        return replace(self, looked=asked, other="")

    def meets(self, other: str, now: float, *, settled: bool) -> "Seat":
        """Another voter of this name, in boot `other`, was heard; `settled`: it says that it is."""
        seen = replace(self, looked=now, other=other)
        if self.settled(now) and not settled:
            return seen
        return replace(seen, met=now, since=now)
