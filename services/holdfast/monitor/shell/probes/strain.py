"""The probes `neighbour-*`, `own-load`, `own-limit` and `slow-disk`: why a resource is slow.

Nothing is read while checks answer promptly. A check that has used a quarter of its deadline starts
a sample, which is judged before the check's result is reported. The host's processes are read only
to name the neighbour of a new finding.
"""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from pathlib import Path

from holdfast import checks, clock
from holdfast.checks.result import CheckResult
from holdfast.config.model import Resource
from holdfast.events.fields import Health, Layer, resource_entity
from holdfast.local import progress, ticks
from holdfast.local.threads import SharedCall
from holdfast.monitor.core import strain
from holdfast.monitor.core.neighbours import REHEARSAL, User, busiest
from holdfast.monitor.core.observation import Observation, Subject
from holdfast.monitor.core.strain import Findings, Reading, Strain
from holdfast.monitor.shell import counters
from holdfast.monitor.shell.counters import Location
from holdfast.monitor.shell.probes.base import Probe, Report
from holdfast.monitor.shell.probes.kills import AfterKills, KillsProbe
from holdfast.parsing.text import printable
from holdfast.probes import ProbeName
from holdfast.structs import replace
from holdfast.wire import Watch, WatchedResource

MIN_WINDOW = 0.3
"""Seconds. A shorter sample says little."""
READ_WITHIN = 5.0
POLL = 15.0
"""Seconds between the samples of a resource without checks."""
HEAVY_IN_A_ROW = 4
CLOSE_EVERY = 1.0
_NEIGHBOURS = {ProbeName.NEIGHBOUR.of(scarce): scarce for scarce in ("cpu", "memory", "io")}
_PROBES = (*_NEIGHBOURS, ProbeName.OWN_LOAD, ProbeName.OWN_LIMIT)
_log = logging.getLogger("holdfast.monitor")


class StrainProbe:
    """For one instance of a resource. `subject` is that of `own-load`."""

    def __init__(self, subject: Subject, name: str, locations: Mapping[str, Location]) -> None:
        """`locations`: those of all resources on this node, by `group/resource` as `name` is."""
        self.subject, self._name, self._locations = subject, name, locations
        self._report: Report = lambda _: None
        self._shown: dict[str, Observation] = {}
        self.findings = Findings()
        self.polled = False
        """The resource has no check that would start a sample."""
        self._read = SharedCall(lambda: counters.read(self.location()))
        self._poll = SharedCall(lambda: counters.read(self.location(), threads=False))
        self._scan = SharedCall(self._users)
        self._scanned: tuple[strain.Scarce, Reading] = "cpu", Reading(at=0.0)
        self._naming, self._opened = asyncio.Lock(), asyncio.Event()
        self._in_a_row: dict[str, int] = {}
        self.storage = progress.Progress(())

    def location(self) -> Location:
        """Where the resource's processes are, as recovery said last."""
        return self._locations.get(self._name, Location())

    async def run(self, report: Report) -> None:
        """Close the findings that are over, and sample a resource that has no checks."""
        self._report = report
        last = await _within(self._poll)
        for probe in _PROBES:
            report(self._shown[probe] if probe in self.findings else self._sound(probe, last))
        if ProbeName.SLOW_DISK in self.findings:
            report(self._shown[ProbeName.SLOW_DISK])
        while True:
            self._opened.clear()
            poll = ticks.within(POLL + ticks.BASE) if self.polled else None
            pause = CLOSE_EVERY if self.findings else poll
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(pause):
                    await self._opened.wait()
            if self.polled and self.location() and (not last or _age(last) >= POLL):
                before, last = last, await _within(self._poll)
                found = strain.judge(before, last, strain.HEAVY) if before and last else None
                await self._count("", found, HEAVY_IN_A_ROW)
            for probe in self.findings.close(clock.monotonic()):
                report(self._subject(probe).seen(Health.OK, "it no longer waits"))

    async def begin(self) -> Reading | None:
        """The first reading of a sample."""
        if self.storage.paths:
            self.storage.sample()
        return await _within(self._read)

    async def end(self, check: str, before: Reading | None, *, timed_out: bool) -> bool:
        """Judge a sample during which a check was slow. True if a finding explains that."""
        if before is None:
            return False
        await asyncio.sleep(MIN_WINDOW - _age(before))
        after = await self.begin()
        found = strain.judge(before, after) if after else None
        if (
            timed_out
            and after
            and strain.slow_disk(before, after, found, self.storage.completed_at)
        ):
            self._open(ProbeName.SLOW_DISK, "it waits for its storage, which completes requests")
            return True
        return await self._count(check, found, 1 if timed_out else strain.NEAR_IN_A_ROW)

    def busy(self, reason: str) -> None:
        """The server has told a check that it is busy, which needs no sample."""
        self._open(ProbeName.OWN_LOAD, printable(f"it says that it is busy: {reason}"))

    def _open(self, probe: str, said: str) -> None:
        if probe not in self.findings:
            self._shown[probe] = self._subject(probe).seen(Health.DEGRADED, said)
            self._report(self._shown[probe])
        self.findings.confirm(probe, clock.monotonic())
        self._opened.set()

    def prompt(self, check: str) -> None:
        """A check has ended well within its deadline."""
        self._in_a_row.pop(check, None)

    async def _count(self, check: str, found: Strain | None, needed: int) -> bool:
        self._in_a_row[check] = self._in_a_row.get(check, 0) + 1 if found else 0
        if found is None or self._in_a_row[check] < needed:
            return False
        async with self._naming:
            probe = {"limit": ProbeName.OWN_LIMIT, "own": ProbeName.OWN_LOAD}.get(
                found.fault, ProbeName.NEIGHBOUR.of(found.scarce)
            )
            if probe not in self.findings:
                if (seen := await self._named(probe, found)) is None:
                    return False
                probe = seen.subject.probe
                self._shown[probe] = seen
                self._report(seen)
            self.findings.confirm(probe, clock.monotonic())
        self._opened.set()
        return True

    async def _named(self, probe: str, found: Strain) -> Observation | None:
        """The finding in words. None for I/O that nobody gets done: that is the storage's fault."""
        culprit, why = "", "its own threads keep its processors busy"
        if found.fault == "limit":
            culprit = counters.name_of(Path(found.limit))
            why = f"the {found.scarce} limit of the control group {culprit} holds it back"
        elif found.fault == "others":
            self._scanned = found.scarce, await self.begin() or Reading(at=0.0)
            try:
                own, others = await self._scan(READ_WITHIN)
            except OSError:
                own, others = 0.0, []
            neighbour = busiest(others, found.scarce)
            if neighbour and neighbour.name == REHEARSAL:  # no group is moved for a rehearsal
                probe, why = ProbeName.OWN_LOAD, neighbour.text
            elif neighbour and (found.scarce == "cpu" or neighbour.amount > own):
                culprit, why = neighbour.name, neighbour.text
            elif found.scarce == "cpu":
                why = "no program that is visible here uses much of it"
            elif own > 0:
                probe, why = ProbeName.OWN_LOAD, "nobody else uses more of it"
            else:
                return None
        measured = {f"{found.scarce}_waiting_percent": round(100 * min(found.share, 1.0), 1)}
        reason = printable(f"{found.text}, and {why}")
        seen = self._subject(probe).seen(Health.DEGRADED, reason, measured)
        return replace(seen, object=printable(culprit)[-200:])

    def _users(self) -> tuple[float, list[User]]:
        return counters.users(*self._scanned, dict(self._locations))

    def _sound(self, probe: str, reading: Reading | None) -> Observation:
        subject = self._subject(probe)
        if not self.location():
            return subject.unsupported("the resource has no processes that are visible here")
        of_cpu = _NEIGHBOURS.get(probe, "cpu") == "cpu"
        if reading and not reading.stalls and not (of_cpu and reading.tasks):
            return subject.unsupported("the kernel measures no pressure (PSI) for it")
        return subject.seen(Health.OK, "it was not seen to wait")

    def _subject(self, probe: str) -> Subject:
        layer = Layer.HOST_OS if probe in _NEIGHBOURS else Layer.APPLICATION
        layer = Layer.STORAGE if probe == ProbeName.SLOW_DISK else layer
        return replace(self.subject, probe=probe, layer=layer)


class Strains:
    """The probes of all resources on this node. They outlast a change of the cluster file."""

    def __init__(self, node: str) -> None:
        self._node = node
        self._named: dict[str, tuple[list[str], list[int]]] = {}
        self._locations: dict[str, Location] = {}
        self._probes: dict[str, tuple[StrainProbe, KillsProbe]] = {}
        self._after: dict[str, list[str]] = {}

    def watch(self, watch: Watch) -> None:
        """Take over where each resource's processes are, and forget what no longer runs."""
        told = {f"{one.group}/{one.resource}": one for one in watch.processes}
        running = {_name(one): one for one in watch.resources}
        for name in self._named.keys() - running.keys():
            for known in (self._named, self._locations, self._probes, self._after):
                known.pop(name, None)
        for name, watched in running.items():
            cgroups, pids = (told[name].cgroups, told[name].pids) if name in told else ([], [])
            named = cgroups, list(dict.fromkeys(filter(None, [watched.pid, *pids])))
            # An empty answer does not replace a location: its counters may yet explain a death.
            if name not in self._named or (named != self._named[name] and any(named)):
                self._named[name], self._locations[name] = named, counters.locate(*named)

    def around(
        self,
        probes: Iterable[Probe],
        resource: Resource | None,
        watched: WatchedResource,
        storage: Sequence[str] = (),
    ) -> list[Probe]:
        """The other probes of a resource, together with those of its strain and its kills."""
        name, probes = _name(watched), list(probes)
        known = self._probes.get(name)
        if known is None or known[0].subject.instance != watched.instance:
            subject = Subject(
                entity=resource_entity(watched.group, watched.resource),
                node=self._node,
                layer=Layer.APPLICATION,
                probe=ProbeName.OWN_LOAD,
                instance=watched.instance,
            )
            strained = StrainProbe(subject, name, self._locations)
            kills = KillsProbe(replace(subject, probe=ProbeName.KILLED_BY_LIMIT), strained.location)
            known = self._probes[name] = strained, kills
        known[0].storage = progress.Progress(storage)
        known[0].polled = resource is None or not checks.active(resource)
        self._after[name] = [f"{watched.group}/{one}" for one in resource.after] if resource else []
        return [*reversed(known), *(AfterKills(probe, known[1]) for probe in probes)]

    async def sampled(
        self,
        subject: Subject,
        check: checks.ActiveCheck,
        run: Callable[[], Awaitable[CheckResult]],
    ) -> CheckResult:
        """Run a check. If it is slow, the finding that explains that is reported first."""
        name = subject.entity.partition("/")[2]
        probes = self._behind(name)
        key, began = f"{subject.entity} {subject.probe}", clock.monotonic()
        first: list[asyncio.Task[Reading | None]] = []

        def begin() -> None:
            first.extend(asyncio.create_task(probe.begin()) for probe in probes[len(first) :])

        timer = asyncio.get_running_loop().call_later(check.deadline / 4, begin)
        try:
            result = await run()
            if result.busy and name in self._probes:
                own = self._probes[name][0]
                own.busy(result.reason)
                own.findings.timed_out(key, explained=True, next_by=_next_by(check))
                return result
            near = result.ok and clock.monotonic() - began >= check.deadline / 2
            if result.slow or near:
                begin()
            for number, probe in enumerate(probes):
                explained = False
                if result.slow or near:
                    explained = await probe.end(key, await first[number], timed_out=result.slow)
                else:
                    probe.prompt(key)
                if result.slow:
                    probe.findings.timed_out(key, explained=explained, next_by=_next_by(check))
                else:
                    probe.findings.answered(key)
            return result
        finally:
            timer.cancel()
            for task in first:
                task.cancel()

    def _behind(self, name: str) -> list[StrainProbe]:
        """The probes of the processes that answer a resource's checks. If it has none, as a
        service inside a guest, they are those of the resources that it depends on."""
        found, seen, waiting = [], {name}, [name]
        while waiting:
            one = waiting.pop()
            if self._locations.get(one) and one in self._probes:
                found.append(self._probes[one][0])
            else:
                waiting += [other for other in self._after.get(one, ()) if other not in seen]
                seen.update(waiting)
        return found


async def _within(call: SharedCall[Reading]) -> Reading | None:
    """None if the reading hangs with a process of the resource."""
    try:
        return await call(READ_WITHIN)
    except OSError as error:
        _log.debug("the counters of a resource cannot be read: %r", error)
        return None


def _next_by(check: checks.ActiveCheck) -> float:
    """The time by which the check's next result is due."""
    return clock.monotonic() + check.interval + 2 * check.deadline + READ_WITHIN


def _age(reading: Reading) -> float:
    return clock.monotonic() - reading.at


def _name(watched: WatchedResource) -> str:
    return f"{watched.group}/{watched.resource}"
