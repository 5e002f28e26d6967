"""What a series of looks at a domain says about its hypervisor and its guest. Pure."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from math import inf
from typing import NamedTuple

from holdfast.events.fields import Health
from holdfast.kinds.base import PAUSED
from holdfast.kinds.vm import states
from holdfast.kinds.vm.answers import Agent, Counters
from holdfast.kinds.vm.states import State
from holdfast.probes import ProbeName

PING_EVERY = 10.0
MISSES = 3
QUIET_FOR = (MISSES - 1) * PING_EVERY - 0.5
"""Seconds from the first missed ping to the last, less the timer's tolerance."""
UNDECIDED_FOR = 45.0
"""Seconds for which failed checks wait for the verdict on a silent agent or QEMU."""
STUCK_FOR = 2 * PING_EVERY - 0.5
AGENT_AWAY_FOR = 60.0
"""Seconds that an upgrade of the agent, or a shutdown, may take without a warning."""
BACKUP_WITHIN = 600.0
CRASH_SHOWN_FOR = 60.0
SPINNING, STARVED = 0.8, 0.02
"""Shares of the time: for which a processor wants to run, and for which it gets to run."""


class Thread(NamedTuple):
    """One of QEMU, as /proc shows it. Times are seconds."""

    name: str
    state: str
    waits_in: str = ""
    ran: float = 0.0
    queued: float = 0.0

    @property
    def processor(self) -> bool:
        """Whether the thread runs a processor of the guest."""
        return self.name.endswith(("/KVM", "/TCG"))

    @property
    def stopped(self) -> bool:
        """By a signal or by the freezer of its cgroup. A debugger's stop is not meant."""
        return self.state == "T" or any(one in self.waits_in for one in ("freezer", "refrigerator"))


@dataclass(frozen=True, slots=True, kw_only=True)
class Look:
    """One look at a domain. What the agent's answer makes needless is not asked."""

    at: float
    state: State | None
    """None: libvirt cannot tell, and `problem` says why."""
    problem: str = ""
    ended: bool = False
    flushing: bool = False
    """Recovery has lately asked the agent for a freeze, during which the agent answers nothing."""
    disk_full: bool = False
    agent: Agent = Agent.UNASKED
    counters: Counters | None = None
    occupied: bool = False
    """QEMU's monitor was asked, and did not answer."""
    threads: Sequence[Thread] = ()
    """The main thread first."""
    threads_at: float = 0.0
    in_flight: bool = False
    """QEMU holds requests of the guest that the storage has not answered."""


class Check(NamedTuple):
    """What one check of the guest has found so far."""

    passed_at: float = -inf
    failing_since: float | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class History:
    """What is kept of earlier looks and events."""

    last: Look | None = None
    answered: bool = False
    """The agent has answered in this boot."""
    misses: int = 0
    missed_at: float = inf
    """The first of the pings in a row that got no answer."""
    frozen_at: float = inf
    busy_at: float = inf
    """The first of the pings in a row that libvirt did not put."""
    booted_at: float = -inf
    """Of a reboot that was seen."""
    progress_at: float = -inf
    """When the disks last worked, or when the guest could not have shown life."""
    lively_at: float = -inf
    """When the network or the processors last looked like those of a sound guest."""
    occupied_at: float = inf
    stuck_at: float = inf
    crash: str = ""
    crashed_at: float = -inf


class Verdict(NamedTuple):
    """Of one probe. `health` is None if the domain lacks what the probe needs."""

    probe: ProbeName
    health: Health | None
    reason: str


def after_event(history: History, event: str, details: str, now: float) -> History:
    """Take in an event of libvirt."""
    if event == "watchdog":
        return replace(history, crash="its watchdog has fired", crashed_at=now)
    if event == "lifecycle" and details.startswith("Crashed"):
        history = replace(history, crash="its kernel has panicked", crashed_at=now)
    # After `Crashloaded` the guest boots a kernel that saves its memory.
    if event == "reboot" or (event == "lifecycle" and details.endswith("Crashloaded")):
        return History(booted_at=now, crash=history.crash, crashed_at=history.crashed_at)
    return history


def after_look(history: History, look: Look) -> History:
    """Take in a look."""
    now, before = look.at, history.last
    if look.agent in (Agent.ANSWERS, Agent.FROZEN):
        frozen_at = min(history.frozen_at, now) if look.agent is Agent.FROZEN else inf
        history = replace(history, answered=True, misses=0, missed_at=inf, frozen_at=frozen_at)
    elif look.agent in (Agent.SILENT, Agent.CLOSED):
        history = replace(history, misses=history.misses + 1, missed_at=min(history.missed_at, now))
    elif look.state is not None and not look.state.running:
        history = replace(history, misses=0, missed_at=inf)
    progress = lively = True
    if before and before.counters and look.counters:
        ran, wanted = _busiest(before, look)
        starved = wanted >= SPINNING and ran < STARVED
        waits = look.in_flight or any(one.state == "D" for one in look.threads)
        progress = look.counters.requests != before.counters.requests or waits or starved
        lively = look.counters.sent != before.counters.sent or 0 < wanted < SPINNING
        lively = lively or not any(one.processor and one.ran for one in look.threads)
    return replace(
        history,
        last=look,
        progress_at=now if progress else history.progress_at,
        lively_at=now if lively else history.lively_at,
        occupied_at=min(history.occupied_at, now) if look.occupied else inf,
        busy_at=min(history.busy_at, now) if look.agent is Agent.BUSY else inf,
        stuck_at=min(history.stuck_at, now) if _stuck(look) else inf,
    )


def suspect(history: History, look: Look, checks: Collection[Check]) -> bool:
    """Whether this look may complete the signs of a hang, so that the storage must be examined."""
    quiet = look.at - max(history.missed_at, history.progress_at) >= QUIET_FOR
    waited = history.last is not None and history.last.in_flight
    unwell = look.agent is Agent.SILENT or any(one.failing_since is not None for one in checks)
    return history.answered and look.counters is not None and unwell and (quiet or waited)


def judge(
    history: History, look: Look, checks: Collection[Check], boot_within: float
) -> list[Verdict]:
    """The verdicts after `look`. That of `vm` is the last: the others explain it."""
    qemu, state = _qemu(history, look, checks), look.state
    if state is None:
        found = [qemu, Verdict(ProbeName.GUEST_HANG, Health.UNKNOWN, look.problem)]
        found = found if history.answered else found[:1]
        health, reason = Health.UNKNOWN, look.problem
    else:
        hang = _hang(history, look, checks, boot_within)
        found = [_crash(history, look, state), _disk(look), qemu, hang, _agent(history, look)]
        health, reason = states.health(state, disk_full=look.disk_full)
    if health is not Health.FAILED:
        failure = next((one.reason for one in found if one.health is Health.FAILED), "")
        if failure or look.ended:
            health, reason = Health.FAILED, failure or "its QEMU process has ended"
    return [*found, Verdict(ProbeName.VM, health, reason)]


def excuse(history: History, look: Look, check: Check, boot_within: float) -> str:
    """Why the failure of a check tells nothing now; "" if it counts."""
    now = look.at
    failing = 0.0 if check.failing_since is None else now - check.failing_since
    if look.state is not None and look.state.name == "paused" and not look.state.broken:
        return PAUSED
    if look.flushing or 0 <= now - history.frozen_at < BACKUP_WITHIN:
        return "its file systems are frozen for a backup"
    # A pass in the first second was under way before the reboot.
    booting = now - history.booted_at < boot_within and check.passed_at < history.booted_at + 1.0
    # Counted from the check's first failure too, or a guest in a reboot loop would never fail.
    if (booting or _going_down(history, look, boot_within)) and failing < 2 * boot_within:
        return "it boots" if booting else "it may be rebooting"
    if history.answered and look.agent is Agent.BUSY and failing < boot_within:
        return "its agent cannot be asked now"
    if history.answered and look.agent is Agent.SILENT and failing < UNDECIDED_FOR:
        return "it may hang"
    if (look.occupied or _stuck(look)) and failing < UNDECIDED_FOR:
        return "its QEMU does not answer"
    return ""


def _busiest(before: Look, look: Look) -> tuple[float, float]:
    """The shares of the time for which the busiest processor ran, and wanted to run."""
    earlier, took = {one.name: one for one in before.threads}, look.threads_at - before.threads_at
    shares = [
        ((one.ran - old.ran) / took, (one.ran + one.queued - old.ran - old.queued) / took)
        for one in look.threads
        if one.processor and took > 0 and (old := earlier.get(one.name))
    ]
    return max(shares, key=lambda share: share[1], default=(0.0, 0.0))


def _stuck(look: Look) -> bool:
    """Whether QEMU is stopped, or waits for a lock whose holder does not wait for storage."""
    if not look.threads or look.ended or (look.state is not None and not look.state.running):
        return False
    main = look.threads[0]
    storage = any(
        one.state == "D" or (one.processor and ("poll" in one.waits_in or "io_" in one.waits_in))
        for one in look.threads
    )
    return main.stopped or (look.occupied and "futex" in main.waits_in and not storage)


def _going_down(history: History, look: Look, boot_within: float) -> bool:
    closed = history.answered and look.agent is Agent.CLOSED
    return closed and look.at - history.missed_at < boot_within


def _qemu(history: History, look: Look, checks: Collection[Check]) -> Verdict:
    passed = any(look.at - one.passed_at < STUCK_FOR for one in checks)
    if look.at - history.stuck_at >= STUCK_FOR and not passed:
        how = "is stopped" if look.threads[0].stopped else "waits for a lock"
        return Verdict(ProbeName.QEMU, Health.FAILED, f"the guest's QEMU is frozen: it {how}")
    if look.state is None:
        return Verdict(ProbeName.QEMU, Health.UNKNOWN, look.problem)
    if look.at - history.occupied_at >= UNDECIDED_FOR:
        reason = (
            "its QEMU does not answer, but is not frozen: see its storage, and `virsh domjobinfo`"
        )
        return Verdict(ProbeName.QEMU, Health.DEGRADED, reason)
    return Verdict(ProbeName.QEMU, Health.OK, "its QEMU is not frozen")


def _disk(look: Look) -> Verdict:
    if look.disk_full:
        return Verdict(ProbeName.VM_DISK, Health.DEGRADED, "the guest's storage is full")
    if look.state == states.DISK_ERROR:
        return Verdict(ProbeName.VM_DISK, Health.FAILED, "a disk's I/O error has paused the guest")
    return Verdict(ProbeName.VM_DISK, Health.OK, "no error of a disk has paused it")


def _crash(history: History, look: Look, state: State) -> Verdict:
    recent = history.crash if look.at - history.crashed_at < CRASH_SHOWN_FOR else ""
    # `shut off (crashed)` alone is no panic: libvirt says the same of a QEMU that was killed.
    if crash := state.crash or (recent if state.off else ""):
        return Verdict(ProbeName.GUEST_CRASH, Health.FAILED, crash)
    if recent:
        return Verdict(ProbeName.GUEST_CRASH, Health.DEGRADED, f"{recent}, and it is {state}")
    return Verdict(ProbeName.GUEST_CRASH, Health.OK, "it has not crashed")


def _agent(history: History, look: Look) -> Verdict:
    if not history.answered:
        return Verdict(ProbeName.GUEST_AGENT, None, _no_agent(look))
    if look.at - history.busy_at >= BACKUP_WITHIN and history.missed_at == inf:
        reason = f"its agent could not be asked for {BACKUP_WITHIN / 60:g} min: see libvirt's log"
        return Verdict(ProbeName.GUEST_AGENT, Health.UNKNOWN, reason)
    closed = look.agent is Agent.CLOSED
    if look.at - history.missed_at < (AGENT_AWAY_FOR if closed else QUIET_FOR):
        answers = look.agent in (Agent.ANSWERS, Agent.FROZEN)
        reason = "its agent answers" if answers else "its agent has answered in this boot"
        return Verdict(ProbeName.GUEST_AGENT, Health.OK, reason)
    reason = "has stopped: start qemu-guest-agent in the guest" if closed else "does not answer"
    waits = ", and the guest waits for its storage" if look.in_flight else ""
    return Verdict(ProbeName.GUEST_AGENT, Health.DEGRADED, f"its agent {reason}{waits}")


def _hang(history: History, look: Look, checks: Collection[Check], boot_within: float) -> Verdict:
    if not history.answered:
        return Verdict(ProbeName.GUEST_HANG, None, _no_agent(look))
    life = [history.missed_at, history.progress_at, *(one.passed_at for one in checks)]
    if checks:
        asked = look.agent in (Agent.SILENT, Agent.CLOSED)
        failing = any(one.failing_since is not None for one in checks)
        agrees = asked and failing and not _going_down(history, look, boot_within)
        evidence = "its checks fail"
    else:
        agrees, evidence = look.agent is Agent.SILENT, "its processors spin or stand still"
        life.append(history.lively_at)
    quiet = history.misses >= MISSES and look.at - max(life) >= QUIET_FOR
    if agrees and quiet and history.frozen_at == inf and not look.flushing:
        reason = f"its agent has missed {MISSES} pings, its disks are idle and {evidence}"
        return Verdict(ProbeName.GUEST_HANG, Health.FAILED, reason)
    return Verdict(ProbeName.GUEST_HANG, Health.OK, "it is not seen to hang")


def _no_agent(look: Look) -> str:
    if look.agent is Agent.ABSENT:
        return "the domain has no channel org.qemu.guest_agent.0"
    return "no guest agent has answered in this boot"
