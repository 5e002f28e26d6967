"""Runs the probes: the host's from start to end, a resource's as long as it runs here.

A probe that raises is reported as `unknown`, and is run again after a growing delay.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence

from holdfast import clock
from holdfast.errors import HoldfastError
from holdfast.events.fields import Health
from holdfast.monitor.core.observation import Observation
from holdfast.monitor.shell.probes import Probe, Report
from holdfast.monitor.shell.probes.base import Unsupported
from holdfast.structs import replace
from holdfast.timing import backoff
from holdfast.wire import WatchedResource

FIRST_BACKOFF = 1.0
MAX_BACKOFF = 60.0
"""Seconds. A probe that ran longer than this before it failed begins again with the first."""
RETRY_UNSUPPORTED = 300.0
"""Seconds. A program may be installed, or a device plugged in, at any time."""
_log = logging.getLogger("holdfast.monitor")
Key = tuple[str, str]
STOP_TIMEOUT = 2.0
MAX_SUBJECTS = 128
"""Of one probe, whose latest observations are kept; beyond, the first is forgotten."""


async def supervise(probe: Probe, report: Report) -> None:
    """Run a probe until it has nothing left to see. Never raises for what the probe does."""
    pause = FIRST_BACKOFF
    while True:
        started = clock.monotonic()
        try:
            await probe.run(report)
            return
        except Unsupported as lack:
            report(probe.subject.unsupported(str(lack)))
            await asyncio.sleep(lack.retry or RETRY_UNSUPPORTED)
            continue
        except HoldfastError as error:
            _log.warning("probe %s cannot run: %s", _name(probe), error)
            reason = f"{error.place}: {error.problem}; cure: {error.cure}"
        except Exception as error:
            _log.exception("probe %s failed", _name(probe))
            reason = f"the probe failed: {error!r}"
        report(probe.subject.seen(Health.UNKNOWN, reason))
        if clock.monotonic() - started > MAX_BACKOFF:
            pause = FIRST_BACKOFF
        await asyncio.sleep(pause)
        pause = backoff(pause, MAX_BACKOFF)


def _name(probe: Probe) -> str:
    return f"{probe.subject.probe} of {probe.subject.entity}"


class Supervisor:
    """Starts and stops probes. `make_probes` makes the probes of one resource."""

    def __init__(
        self,
        report: Report,
        make_probes: Callable[[WatchedResource], list[Probe]],
        ended: Callable[[WatchedResource, WatchedResource | None], None],
        on_fault: Callable[[BaseException], None],
    ) -> None:
        """`ended` is called with a resource no longer observed, and its new instance, if any.

        `on_fault` is called with a defect of the monitor itself: it can no longer be relied on.
        """
        self._report = report
        self._make_probes = make_probes
        self._ended = ended
        self._on_fault = on_fault
        self._tasks: set[asyncio.Task[None]] = set()
        self._watched: dict[Key, tuple[WatchedResource, list[asyncio.Task[None]]]] = {}
        self._latest: dict[asyncio.Task[None], dict[Key, Observation]] = {}

    def start(self, probes: Iterable[Probe]) -> list[asyncio.Task[None]]:
        """Run probes, each in a supervised task."""
        return [self._start(probe) for probe in probes]

    def _start(self, probe: Probe) -> asyncio.Task[None]:
        own = probe.subject
        latest = {(own.entity, own.probe): own.seen(Health.UNKNOWN, "it has no result yet")}

        def report(seen: Observation) -> None:
            key = (seen.subject.entity, seen.subject.probe)
            latest[key] = seen
            if seen.last:
                del latest[key]
            elif len(latest) > MAX_SUBJECTS:
                del latest[next(iter(latest))]
            self._report(seen)

        task = asyncio.create_task(supervise(probe, report), name=own.probe)
        self._tasks.add(task)
        self._latest[task] = latest
        task.add_done_callback(self._finished)
        return task

    def cancel(self, tasks: Iterable[asyncio.Task[None]]) -> None:
        """End probes that `start` returned, and forget their observations."""
        for task in tasks:
            task.cancel()
            self._latest.pop(task, None)

    def retire(self, tasks: Sequence[asyncio.Task[None]], successors: Sequence[Probe]) -> None:
        """Cancel probes, and end the findings that their successors would not end.

        A successor ends only findings about objects that it has made itself. A removed volume has
        no successor.
        """
        entities = {probe.subject.entity for probe in successors}
        for task in tasks:
            for seen in self._latest.get(task, {}).values():
                if seen.object and seen.state is not Health.OK:
                    reason = f"{seen.object}: inspected anew, because the cluster file has changed"
                    self._report(replace(seen.subject.seen(Health.OK, reason), last=True))
                elif seen.subject.entity not in entities:
                    reason = "the cluster file no longer has it on this node"
                    self._report(replace(seen.subject.seen(Health.OK, reason), last=True))
        self.cancel(tasks)

    def watched(self) -> list[WatchedResource]:
        """The resources that run here."""
        return [watched for watched, _ in self._watched.values()]

    def latest(self) -> list[Observation]:
        """The last observation of each subject of each probe that was not cancelled."""
        return [seen for of_probe in self._latest.values() for seen in of_probe.values()]

    def _finished(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and (error := task.exception()) is not None:
            self._on_fault(error)

    def watch(self, resources: Iterable[WatchedResource]) -> None:
        """Make the observed set this one: a new instance gets new probes, the rest go on."""
        wanted = {(resource.group, resource.resource): resource for resource in resources}
        for key, (old, tasks) in list(self._watched.items()):
            new = wanted.get(key)
            if new != old:
                self.cancel(tasks)
                del self._watched[key]
                self._ended(old, new)
        for key, resource in wanted.items():
            if key not in self._watched:
                self._watched[key] = (resource, self.start(self._make_probes(resource)))

    def observes(self, resources: Iterable[WatchedResource]) -> bool:
        """Whether probes observe each of these instances already."""
        known = set(self.watched())
        return all(resource in known for resource in resources)

    def replace_probes(self, wanted: Callable[[WatchedResource], bool]) -> None:
        """New probes for those of the observed resources; what they saw so far still counts."""
        for key, (resource, tasks) in self._watched.items():
            if wanted(resource):
                self.cancel(tasks)
                self._watched[key] = (resource, self.start(self._make_probes(resource)))

    async def stop(self) -> None:
        """Stop all, within STOP_TIMEOUT."""
        for task in self._tasks:
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks, timeout=STOP_TIMEOUT)
