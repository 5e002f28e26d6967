"""Holds back the bad observations that a live migration may have caused itself. Pure.

The guest's departure looks like a failure to every probe. Recovery drops the group just after it,
so only a finding that lasts longer than a handover counts.
"""

from collections.abc import Mapping

from holdfast.events.fields import Health
from holdfast.monitor.core.observation import Observation, Subject
from holdfast.probes import ProbeName

HELD_FOR = 15.0
"""Seconds. That is more than a migration may pause its guest, and than lie between two looks."""


class Migrations:
    """The groups that migrate from this node, and their findings. Times are monotonic seconds."""

    def __init__(self) -> None:
        self._throttles: Mapping[str, int] = {}
        self._slow_until: dict[str, float] = {}
        """By group. A probe that began under the throttle may end after it."""
        self._findings: dict[Subject, tuple[Health, float]] = {}
        """The bad state of each subject, and from when it counts."""
        self._held: dict[Subject, Observation] = {}

    def watch(self, throttles: Mapping[str, int], now: float) -> None:
        """Take in which groups migrate, and how much each guest is throttled."""
        self._throttles = throttles
        self._slow_until = {group: at for group, at in self._slow_until.items() if at > now}
        self._slow_until |= {group: now + HELD_FOR for group, by in throttles.items() if by}

    def admits(self, seen: Observation, now: float) -> bool:
        """Whether the observation counts now. If not, it is kept for `due`."""
        subject = seen.subject
        self._held.pop(subject, None)
        state, counts_at = self._findings.pop(subject, (Health.OK, now))
        if seen.state is Health.OK:
            return True
        if _group(subject) in self._throttles:
            counts_at = counts_at if state is seen.state else now + HELD_FOR
            self._findings[subject] = seen.state, counts_at
        if self._counts(subject, now):
            return True
        self._held[subject] = seen
        return False

    def due(self, now: float) -> list[Observation]:
        """The held observations that count by now: some probes report a failure only once."""
        return [self._held.pop(one) for one in list(self._held) if self._counts(one, now)]

    def forget(self, entity: str) -> None:
        """The resource is no longer observed, or is another instance."""
        self._findings = {k: v for k, v in self._findings.items() if k.entity != entity}
        self._held = {k: v for k, v in self._held.items() if k.entity != entity}

    def _counts(self, subject: Subject, now: float) -> bool:
        throttled = now < self._slow_until.get(_group(subject), now)
        if throttled and subject.probe != ProbeName.PROCESS:
            return False
        return subject not in self._findings or now >= self._findings[subject][1]


def _group(subject: Subject) -> str:
    kind, _, rest = subject.entity.partition("/")
    return rest.partition("/")[0] if kind == "resource" else ""
