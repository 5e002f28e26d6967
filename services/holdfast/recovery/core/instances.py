"""Judges this node's instance of the service that a group follows. Pure.

The instance has a verdict for each thing that is watched: its unit, its process and each check.
`unknown` means that there is no result yet, and `degraded` that a check cannot tell or gets
server errors. Only `failed` moves the group.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from holdfast.events.fields import Health

_WORST_FIRST = (Health.FAILED, Health.DEGRADED, Health.UNKNOWN, Health.OK)


@dataclass(frozen=True, slots=True)
class Verdict:
    """The health of one watched thing. `misses` counts the results in a row that were not ok."""

    health: Health = Health.UNKNOWN
    reason: str = "it has not been checked yet"
    misses: int = 0
    failed: int = 0
    """How many of the last results have failed outright."""

    def after(self, health: Health, reason: str, *, failures: int = 1) -> Verdict:
        """Return the verdict after a result. A bad one counts after `failures` in a row."""
        if health is Health.OK:
            return Verdict(Health.OK, "")
        failed = min(failures, self.failed + 1) if health is Health.FAILED else 0
        if self.misses + 1 < failures:
            return Verdict(self.health, self.reason, self.misses + 1, failed)
        health = Health.FAILED if failed == failures else Health.DEGRADED
        # The first reason stays, since one that differs each time would be news each time.
        return Verdict(health, self.reason if health is self.health else reason, failures, failed)


def worst(verdicts: Iterable[Verdict]) -> Verdict:
    """Return the verdict that decides for the whole instance."""
    return min(verdicts, key=lambda verdict: _WORST_FIRST.index(verdict.health))
