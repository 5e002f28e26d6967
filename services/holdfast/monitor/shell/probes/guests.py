"""The probes of libvirt and of each running `vm`, and what they mean for the guest's checks."""

import asyncio
import shutil
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from holdfast import clock
from holdfast.checks.result import INCONCLUSIVE
from holdfast.codes import code_of
from holdfast.config.model import ClusterFile
from holdfast.config.ordering import guest_of, starting_order
from holdfast.events.fields import Health, Layer
from holdfast.findings.finding import Finding
from holdfast.kinds.base import ActionFailed
from holdfast.kinds.vm.connection import Connection
from holdfast.kinds.vm.judgement import Check, Look, Verdict
from holdfast.kinds.vm.virsh import NOT_INSTALLED
from holdfast.kinds.vm.watch import VmWatcher
from holdfast.monitor.core.observation import Observation, Subject
from holdfast.monitor.shell.probes.base import (
    DisabledProbe,
    Probe,
    Report,
    Threshold,
    Unsupported,
    host_subject,
)
from holdfast.monitor.shell.probes.inspecting import InspectingProbe
from holdfast.monitor.shell.probes.resource_checks import CheckProbe, KindProbe
from holdfast.parsing.text import printable
from holdfast.probes import ProbeName
from holdfast.structs import replace
from holdfast.wire import WatchedResource

LIBVIRT_EVERY = 20.0
RESTART_WITHIN = 39.0
"""Seconds for which libvirt may be silent without a signal."""
SPACE_EVERY = 60.0
MAX_HELD = 256
_LAYERS = {
    ProbeName.VM: Layer.APPLICATION,
    ProbeName.QEMU: Layer.HYPERVISOR,
    ProbeName.VM_DISK: Layer.HYPERVISOR,
    ProbeName.GUEST_CRASH: Layer.GUEST_OS,
    ProbeName.GUEST_HANG: Layer.GUEST_OS,
    ProbeName.GUEST_AGENT: Layer.GUEST_OS,
}


def is_hypervisor(cluster: ClusterFile, node: str) -> bool:
    """Whether a `vm` may run on the node."""
    groups = (group for group in cluster.groups.values() if node in group.nodes)
    return any(one.is_guest for group in groups for one in group.resources.values())


def libvirt_probe(cluster: ClusterFile, node: str) -> Probe:
    """Also for a node without a running guest: the guest may have to move there."""
    subject = host_subject(node, ProbeName.LIBVIRT, Layer.HYPERVISOR)
    if is_hypervisor(cluster, node):
        return LibvirtProbe(subject)
    return DisabledProbe(subject, "no group of this node has a `vm`")


@dataclass
class LibvirtProbe:
    """Never `failed`: guests run without libvirt."""

    subject: Subject

    async def run(self, report: Report) -> None:
        """Ask, report, wait."""
        if shutil.which("virsh") is None:
            raise Unsupported(NOT_INSTALLED)
        async with Connection.shared() as libvirt:
            while True:
                try:
                    await libvirt.ask("list", "--name")
                except ActionFailed as error:
                    reason = f"libvirt does not answer, see `systemctl status libvirtd`: {error}"
                    report(self.subject.seen(Health.DEGRADED, reason, hold=RESTART_WITHIN))
                else:
                    report(self.subject.seen(Health.OK, "libvirt answers"))
                await asyncio.sleep(LIBVIRT_EVERY)


class Guests:
    """Connects the probes of each `vm` with the checks of that `vm` and of what starts after it."""

    def __init__(self) -> None:
        self._running: dict[tuple[str, str], GuestProbe] = {}

    def extend(
        self, probes: Sequence[Probe], cluster: ClusterFile, watched: WatchedResource
    ) -> list[Probe]:
        """The probes of one resource, with what it needs because of a guest."""
        vm, inside = _vm_before(cluster, watched)
        key, found = (watched.group, vm or watched.resource), list[Probe]()
        for one in probes:
            if isinstance(one, KindProbe) and isinstance(one.watcher, VmWatcher):
                guest = self._running[key] = GuestProbe(one.subject, one.watcher)
                found += [guest, SpaceProbe(guest, cluster.monitor.disk_free_degraded)]
            elif isinstance(one, CheckProbe) and vm:
                found.append(GuestCheck(one, lambda: self._running.get(key), inside))
            else:
                found.append(one)
        return found


def _vm_before(cluster: ClusterFile, watched: WatchedResource) -> tuple[str, bool]:
    """The `vm` that the resource is, runs in or starts after; whether its checks reach into it."""
    group, name = cluster.groups.get(watched.group), watched.resource
    if group is None or name not in group.resources:
        return "", False
    if guest := guest_of(group.resources, name):
        return guest, True
    order = starting_order(group.resources)
    guests = [one for one in order[: order.index(name) + 1] if group.resources[one].is_guest]
    return (guests[-1], guests[-1] == name) if guests else ("", False)


class GuestProbe:
    """Reports all verdicts on one domain, and holds failed checks back until its next look."""

    def __init__(self, subject: Subject, watcher: VmWatcher) -> None:
        self.subject, self.watcher = subject, watcher
        self.answering = asyncio.Event()
        """Set while the guest's agent is known to work."""
        self._held: deque[tuple[float, GuestCheck, Observation]] = deque(maxlen=MAX_HELD)
        self._watching = self._failed = False

    async def run(self, report: Report) -> None:
        """Until it is ended."""
        self._watching = True
        try:
            await self.watcher.watch(lambda look, found: self._tell(report, look, found))
        finally:
            self._watching = False
            self._held.clear()

    def hold(self, check: GuestCheck, seen: Observation) -> bool:
        """Take a failure, unless no look will come. A check that passes makes its failures void."""
        if seen.state is Health.FAILED and self._watching:
            self._held.append((clock.monotonic(), check, seen))
            self.watcher.wake.set()
            return True
        if seen.state is Health.OK:
            self.drop(check)
            if self._failed:
                self.watcher.wake.set()  # nothing may be done to a guest that works again
        return False

    def drop(self, check: GuestCheck) -> None:
        """Forget the failures of a check that are held back."""
        self._held = deque((one for one in self._held if one[1] is not check), MAX_HELD)

    def _tell(self, report: Report, look: Look, verdicts: Sequence[Verdict]) -> None:
        """Nothing is awaited here, so a failure and what explains it are in the same pulse."""
        self._failed = verdicts[-1].health is Health.FAILED
        for probe, health, reason in verdicts:
            subject = replace(self.subject, probe=probe, layer=_LAYERS[probe])
            if health is None:
                report(subject.unsupported(reason))
            else:
                hold = RESTART_WITHIN if health is Health.UNKNOWN else 0.0
                seen = subject.seen(health, printable(reason), hold=hold)
                report(replace(seen, object=self.watcher.domain, code=code_of(reason)))
            if probe is ProbeName.GUEST_AGENT:
                (self.answering.set if health is Health.OK else self.answering.clear)()
        while self._held and self._held[0][0] <= look.at:
            _, check, seen = self._held.popleft()
            if excuse := self.watcher.excuse(look, check.found):
                reason = f"{INCONCLUSIVE} because of the guest, {excuse}: {seen.reason}"
                seen = replace(seen, state=Health.UNKNOWN, reason=reason)
            check.report(seen)


class GuestCheck:
    """A check whose failure a guest may excuse. `inside`: it is evidence about the guest, too."""

    def __init__(
        self, check: CheckProbe, guest: Callable[[], GuestProbe | None], inside: bool
    ) -> None:
        self.subject = check.subject
        self.found = Check()
        self.report: Report = lambda seen: None
        self._check, self._guest, self._inside = check, guest, inside
        self._name = f"{check.subject.entity} {check.subject.probe}"

    async def run(self, report: Report) -> None:
        """Run the check."""
        self.report = report
        self._note()
        try:
            await self._check.run(self._seen)
        finally:
            if guest := self._guest():
                guest.drop(self)
                guest.watcher.checks.pop(self._name, None)

    def _seen(self, seen: Observation) -> None:
        if seen.subject != self.subject:  # server errors, which say that the guest is alive
            self.report(seen)
            return
        if seen.state is Health.OK:
            self.found = Check(passed_at=clock.monotonic())
        elif seen.state is Health.FAILED and self.found.failing_since is None:
            self.found = self.found._replace(failing_since=clock.monotonic())
        guest = self._note()
        if guest is None or not guest.hold(self, seen):
            self.report(seen)

    def _note(self) -> GuestProbe | None:
        guest = self._guest()
        if guest is not None and self._inside:
            guest.watcher.checks[self._name] = self.found
        return guest


class SpaceProbe:
    """The file systems of a guest, from the first answer of its agent on."""

    def __init__(self, guest: GuestProbe, free_percent: float) -> None:
        self.subject = replace(guest.subject, probe=ProbeName.GUEST_SPACE, layer=Layer.GUEST_OS)
        self._guest, self._threshold = guest, Threshold.below(free_percent, " %")
        self._findings: list[Finding] = []

    async def run(self, report: Report) -> None:
        """Until it is ended."""
        report(self.subject.unsupported("no guest agent has told of file systems"))
        await self._guest.answering.wait()
        while not await self._inspect():
            await asyncio.sleep(SPACE_EVERY)
            await self._guest.answering.wait()
        await InspectingProbe(
            subject=self.subject, inspect=self._inspect, interval=SPACE_EVERY, deadline=SPACE_EVERY
        ).run(report)

    async def _inspect(self) -> list[Finding]:
        """The last findings stand while the agent does not tell, as during a backup."""
        asking = self._guest.answering.is_set()
        systems = await self._guest.watcher.file_systems() if asking else None
        if systems is not None:
            full = {one.object for one in self._findings if one.state is not Health.OK}
            self._findings = []
            for mount, used, total in systems:
                free = round(100 * (total - used) / total, 1)
                bad = self._threshold.exceeded(free, mount in full)
                finding = Finding(
                    object=mount,
                    state=Health.DEGRADED if bad else Health.OK,
                    reason=f"{mount} in the guest has {free:g} % free",
                    measurements={"free_percent": free, "free_bytes": total - used},
                )
                self._findings.append(finding)
        return self._findings
