"""The interface of a probe, and the common parts of probes that sample a value of the host."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Protocol

import msgspec

from holdfast.errors import HoldfastError
from holdfast.events.fields import Health, Layer, node_entity
from holdfast.local import machine, ticks
from holdfast.monitor.core.observation import Observation, Subject

Report = Callable[[Observation], None]
PROC = Path("/proc")
HOLD_SAMPLES = 3
"""A level counts once it was seen for so many intervals without interruption."""


class ProbeUnavailable(HoldfastError):
    """This probe cannot run on this machine, or not now."""


class Unsupported(Exception):
    """This machine lacks what the probe needs. The text says what; nobody has to act."""

    def __init__(self, lack: str, *, retry: float | None = None) -> None:
        """`retry`: seconds after which to look again, for what often appears later."""
        super().__init__(lack)
        self.retry = retry


class Probe(Protocol):
    """Looks at something, and reports what it sees; often, for unchanged reports cost nothing.

    `subject` is what the probe answers for. It reports about it at least once per run while it
    works; when `run` raises, the subject is reported as unknown and `run` is called again later.
    `run` returns when there is nothing left to see. It must not block the event loop.
    """

    @property
    def subject(self) -> Subject: ...

    async def run(self, report: Report) -> None: ...


class UnavailableProbe:
    """Stands for a probe that is asked for and impossible: said as a signal, not left out."""

    def __init__(self, subject: Subject, reason: str) -> None:
        self.subject = subject
        self._reason = reason

    async def run(self, report: Report) -> None:
        """Say it once."""
        report(self.subject.seen(Health.UNKNOWN, self._reason))


class DisabledProbe:
    """Stands for a probe that the operator has turned off, or that cannot work in this boot."""

    def __init__(self, subject: Subject, reason: str) -> None:
        self.subject = subject
        self._reason = reason

    async def run(self, report: Report) -> None:
        """Report the subject as unsupported."""
        report(self.subject.unsupported(self._reason))


def host_subject(node: str, probe: str, layer: Layer = Layer.HOST_OS) -> Subject:
    """A subject that is about the host as a whole."""
    return Subject(entity=node_entity(node), node=node, layer=layer, probe=probe)


def read_kernel_file(path: Path, cure: str) -> str:
    """A file of /proc. Raises ProbeUnavailable with the cure if the kernel does not offer it."""
    try:
        return path.read_text(encoding="ascii")
    except OSError as error:
        raise ProbeUnavailable(error.strerror or str(error), place=str(path), cure=cure) from error


def require_own_kernel() -> None:
    """Raises Unsupported in a container."""
    if machine.in_container():
        raise Unsupported("this is a container: the kernel and the devices are its host's")


class Threshold(msgspec.Struct, frozen=True, kw_only=True):
    """Degraded from `enter` on, ok again only beyond `leave`: nothing flaps at the border."""

    enter: float
    leave: float
    unit: str = ""

    @classmethod
    def above(cls, level: float, unit: str = "") -> Threshold:
        """Too much is bad: enter at the level, leave at three quarters of it."""
        return cls(enter=level, leave=level * 0.75, unit=unit)

    @classmethod
    def below(cls, level: float, unit: str = "") -> Threshold:
        """Too little is bad: enter at the level, leave at one and a half of it."""
        return cls(enter=level, leave=level * 1.5, unit=unit)

    def describe(self, value: float, exceeded: bool) -> str:
        """The levels, for people: also that which a value between the two has yet to pass."""
        enter, leave = f"{self.enter:g}{self.unit}", f"{self.leave:g}{self.unit}"
        if not exceeded or self.exceeded(value, was=False):
            return f"degraded from {enter}"
        beyond = "below" if self.enter >= self.leave else "above"
        return f"degraded since it reached {enter}, until it is {beyond} {leave}"

    def exceeded(self, value: float, was: bool) -> bool:
        """Whether the value is bad, given whether it was before."""
        level = self.leave if was else self.enter
        return value >= level if self.enter >= self.leave else value <= level


class Sample(msgspec.Struct, frozen=True, kw_only=True):
    """One measurement: the value that the threshold judges, in words, and all around it."""

    value: float
    reason: str
    measurements: dict[str, float]


class SamplingProbe:
    """Measures every `interval` seconds and reports ok or degraded."""

    def __init__(
        self,
        subject: Subject,
        threshold: Threshold,
        interval: float,
        measure: Callable[[], Awaitable[Sample]],
        idle: Callable[[Sample], Awaitable[None]] | None = None,
    ) -> None:
        """`idle`: returns when the next sample is worth taking, before which `interval` passes."""
        self.subject = subject
        self._threshold = threshold
        self._interval = interval
        self._measure = measure
        self._idle = idle
        self._exceeded = False

    async def run(self, report: Report) -> None:
        """Measure, report, wait."""
        same = HOLD_SAMPLES
        while True:
            sample, was = await self._measure(), self._exceeded
            self._exceeded = self._threshold.exceeded(sample.value, was)
            same = same + 1 if self._exceeded == was else 0
            state = Health.DEGRADED if self._exceeded else Health.OK
            hold = HOLD_SAMPLES * self._interval
            reason = f"{sample.reason} ({self._threshold.describe(sample.value, self._exceeded)})"
            report(self.subject.seen(state, reason, sample.measurements, hold=hold))
            if self._idle is not None and not self._exceeded:
                await self._idle(sample)
            # Shorter pauses after a change would make it count one sample later.
            steady = same >= HOLD_SAMPLES
            await asyncio.sleep(ticks.until(self._interval) if steady else self._interval)
