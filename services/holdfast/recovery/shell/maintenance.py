"""Maintenance as the leader announces it: failures are ignored; the lease and orders still apply.

The monitor repeats a failure with every pulse, so recovery handles it as soon as maintenance ends.
A restart that has begun waits until then, too. A recovery that has just started does not know of
earlier announcements, so it listens first.

During work on the network an address has no carrier, and a probe may reach nobody. That is no
failure of the group, but a program that exits still is.
"""

from holdfast.codes import Code
from holdfast.probes import ProbeName
from holdfast.timing import LONGEST_TTL
from holdfast.wire import SignalSummary, Suspend

ANNOUNCED_WITHIN = 3.0
"""Seconds: the leader says it every two, while there is such a group."""
ENDED = (ProbeName.PROCESS, ProbeName.SYSTEMD, ProbeName.CONTAINER, ProbeName.VM)
"""The probes whose failure says that a program ended, unless it is about its health check."""
OVERTAKEN = 1.0
"""Seconds by which a word may seem older than one before it: the leader estimates this clock."""


class Maintenance:
    """What the leading decider last said, for as long as it is valid. Times: monotonic seconds."""

    def __init__(self, node: str, boot: str, started: float) -> None:
        self._here = (node, boot)
        self._listens_until = started + ANNOUNCED_WITHIN
        self._groups: frozenset[str] = frozenset()
        self._until = 0.0
        self.work_until: float | None = None
        """Until when work on the network is announced, for which the lease is to last. 0: none is;
        None: nobody has said so yet, and what was promised stays promised."""
        self.off = ""
        """An earlier boot of this node that is proven to be off: the lease is not kept for it."""

    def update(self, announcement: Suspend, now: float) -> None:
        """Take the set over, unless it is meant for another boot, too late or overtaken."""
        overtaken = announcement.not_after < self._until - OVERTAKEN
        if (
            (announcement.node, announcement.boot) == self._here
            and now <= announcement.not_after
            and not overtaken
        ):
            self._groups, self._until = frozenset(announcement.groups), announcement.not_after
            if announcement.work_until is not None:
                self.work_until = announcement.work_until
            self.off = announcement.off
            self._listens_until = 0.0

    def covers(self, group: str, now: float) -> bool:
        """Whether local recovery leaves the group alone now."""
        return now <= self.until(group)

    def ignores(self, group: str, signal: SignalSummary, now: float, lease_until: float) -> bool:
        """Whether local recovery does not heed what this signal says is wrong.

        `lease_until`: a service that was restarted meanwhile, unheard, knows of the work by it.
        """
        work = now < (self.work_until or 0.0) or now + LONGEST_TTL < lease_until
        ended = signal.probe in ENDED and not Code.UNHEALTHY.applies(signal.code, signal.reason)
        return self.covers(group, now) or (work and not ended)

    def until(self, group: str) -> float:
        """Until when it does, as far as was said; 0 if it does not."""
        return max(self._until if group in self._groups else 0.0, self._listens_until)
