"""How far libvirt's migration is, and when to give it up. Pure."""

import re
from dataclasses import dataclass
from math import inf
from typing import NamedTuple

SECONDS_PER_GIB = 30.0
"""Added to `stop_timeout`. A network of 1 Gbit/s sends a GiB three times meanwhile."""
STALLED_FOR = 30.0
PAUSED_FOR = 10.0
MAX_THROTTLE, THROTTLED_FOR = 99, 60.0
SHORT_DOWNTIME, DEFAULT_DOWNTIME, SHORT_PASSES = "30", "300", 4
"""QEMU pauses the guest once the rest of its memory can be sent in so many milliseconds. A guest
that needs more passes than these for the short time gets QEMU's default."""
_OUTGOING = 5
_FIELD = re.compile(r"^(\w+): (\d{1,20})$", re.MULTILINE | re.ASCII)


class Job(NamedTuple):
    """An outgoing migration. Sizes are bytes, and 0 until the target's QEMU has started."""

    total: int
    remaining: int
    sent: int
    throttle: int
    """The percentage of processor time that QEMU takes from the guest, so that it changes less."""
    passes: int = 0
    """How often QEMU has begun to send what the guest has changed."""


def job_in(statistics: str) -> Job | None:
    """From `virsh domjobinfo --rawstats`; None if libvirt has no job, or another one."""
    found = {name: int(value) for name, value in _FIELD.findall(statistics)}
    if found.get("operation") != _OUTGOING:
        return None
    return Job(
        total=found.get("data_total", 0),
        remaining=found.get("data_remaining", 0),
        sent=found.get("data_processed", 0),
        throttle=found.get("auto_converge_throttle", 0),
        passes=found.get("memory_iteration", 0),
    )


@dataclass
class Limits:
    """Of one migration; times are monotonic seconds. `allowed` is the `stop_timeout`."""

    began: float
    allowed: float
    paused_at: float = inf
    _total: int = 0
    _sent: int = 0
    _moved_at: float = inf
    _throttled_at: float = inf

    def saw(self, job: Job, now: float) -> None:
        """Take in libvirt's figures."""
        if job.sent > self._sent:
            self._total, self._sent, self._moved_at = job.total, job.sent, now
        if job.throttle >= MAX_THROTTLE:
            self._throttled_at = min(self._throttled_at, now)

    def exceeded(self, now: float) -> str:
        """Why the migration is given up, and the cure; "" if it goes on."""
        calmer = "try again when the guest is calmer, or use a faster network"
        if now - self.paused_at >= PAUSED_FOR:
            cure = "see the storage, and the target's libvirt"
            return f"the guest was paused for {PAUSED_FOR:g} s, and had not arrived: {cure}"
        if now - self._moved_at >= STALLED_FOR:
            return f"no memory was sent for {STALLED_FOR:g} s: see libvirt's log on both nodes"
        if now - self._throttled_at >= THROTTLED_FOR:
            return f"the guest changes its memory faster than it is sent: {calmer}"
        limit = self.allowed + SECONDS_PER_GIB * self._total / (1 << 30)
        if now - self.began < limit:
            return ""
        if not self._sent:
            return f"libvirt did not begin to send within {limit:.0f} s: see its log on both nodes"
        return f"the memory was not sent within {limit:.0f} s: raise `stop_timeout`, {calmer}"
