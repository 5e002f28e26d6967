"""The probes `killed-by-limit` and `killed-by-host`: the kernel's kills for lack of memory.

The kernel counts a kill before it sends the signal, so the counters are read again just before a
failure is reported. A control group may have no counters, or vanish with its last process. Its
parent's counters then speak for it, but only at a failure, because they include other processes.
"""

import asyncio
from collections.abc import Callable
from pathlib import Path

from holdfast import clock
from holdfast.events.fields import Health, Layer
from holdfast.local import ticks
from holdfast.monitor.core.observation import Observation, Subject
from holdfast.monitor.shell import counters
from holdfast.monitor.shell.counters import Location
from holdfast.monitor.shell.probes.base import Probe, Report
from holdfast.parsing.text import printable
from holdfast.probes import ProbeName
from holdfast.structs import replace

INTERVAL = 10.0
LASTS = 60.0
"""Seconds for which a kill that the resource survived is shown."""


class KillsProbe:
    """For one instance of a resource. `subject` is that of `killed-by-limit`."""

    def __init__(self, subject: Subject, location: Callable[[], Location]) -> None:
        self.subject = subject
        self._by_host = replace(subject, probe=ProbeName.KILLED_BY_HOST, layer=Layer.HOST_OS)
        self._location = location
        self._counted: dict[Path, dict[str, int]] = {}
        self._report: Report = lambda _: None
        self._shown_until = 0.0
        self._failing: set[str] = set()

    async def run(self, report: Report) -> None:
        """Look now and then, for the kills that the resource survives."""
        self._report = report
        while True:
            self._look(failed=False)
            if clock.monotonic() >= self._shown_until and not self._failing:
                for one in (self.subject, self._by_host):
                    sound = one.seen(Health.OK, "no process was killed recently")
                    lack = one.unsupported("no control group counts its memory")
                    report(sound if any(self._counted.values()) else lack)
            await asyncio.sleep(ticks.within(INTERVAL))

    def before(self, seen: Observation) -> None:
        """Called before another probe of the resource reports."""
        failed = seen.state is Health.FAILED and not seen.slow
        if not failed:
            self._failing.discard(seen.subject.probe)
        elif self._look(failed=True) or clock.monotonic() < self._shown_until:
            self._failing.add(seen.subject.probe)

    def _look(self, *, failed: bool) -> bool:
        location, before = self._location(), self._counted
        groups = (*location.own, *location.above)
        self._counted = {path: counters.numbers(f"{path}/memory.events") for path in groups}
        now = {path: found for path, found in self._counted.items() if found}

        def rose(path: Path, name: str) -> bool:
            """Counters that have appeared since the last look, as with a new limit, began at 0."""
            return path in before and now[path].get(name, 0) > before[path].get(name, 0)

        speaking = [path for path in location.own if path in now]
        if failed and not speaking:
            speaking = list(now)[:1]
        if not any(rose(path, "oom_kill") for path in speaking):
            return False
        self._shown_until = clock.monotonic() + LASTS
        # `oom` counts the times that a limit was reached, at that group and at all above it.
        reached = next((path for path in now if rose(path, "oom")), None)
        if reached is None:
            reason = "the kernel killed one of its processes, because the host ran out of memory"
            self._report(self._by_host.seen(Health.DEGRADED, reason))
            return True
        limit = counters.limit(reached / "memory.max")
        if limit is None and location.own:  # the limit was that of a group below, which is gone
            reached = location.own[0]
        name = printable(counters.name_of(reached))[-200:]
        size = f" ({limit / 2**20:.0f} MiB)" if limit is not None else ""
        reason = f"the kernel killed one of its processes at the memory limit of {name}{size}"
        self._report(replace(self.subject.seen(Health.DEGRADED, reason), object=name))
        return True


class AfterKills:
    """Another probe of the resource, whose failures follow the kill that caused them."""

    def __init__(self, probe: Probe, kills: KillsProbe) -> None:
        self.subject = probe.subject
        self._probe, self._kills = probe, kills

    async def run(self, report: Report) -> None:
        """Run the probe."""

        def in_order(seen: Observation) -> None:
            self._kills.before(seen)
            report(seen)

        await self._probe.run(in_order)
