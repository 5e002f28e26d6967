"""What a probe reports to the core: a subject, and the health in which the probe found it."""

import msgspec

from holdfast.codes import Coded, SentCode, code_of
from holdfast.events.fields import Health, Layer


class Subject(msgspec.Struct, frozen=True, kw_only=True):
    """One series of observations: one probe looking at one entity.

    `node` is the node it is about, which for a peer is not the node that looks.
    """

    entity: str
    node: str
    layer: Layer
    probe: str
    instance: str = ""

    def seen(
        self,
        state: Health,
        reason: str,
        measurements: dict[str, float] | None = None,
        *,
        failures: int = 1,
        hold: float = 0.0,
    ) -> Observation:
        """An observation of this subject; see Observation for `failures` and `hold`."""
        return Observation(
            subject=self,
            state=state,
            reason=str(reason) if isinstance(reason, Coded) else reason,
            code=code_of(reason),
            measurements=measurements or {},
            failures=failures,
            hold=hold,
        )

    def unsupported(self, reason: str) -> Observation:
        """The observation that this machine lacks what the probe needs."""
        return Observation(subject=self, state=Health.OK, reason=reason, supported=False)


class Observation(msgspec.Struct, frozen=True, kw_only=True):
    """One look at a subject, and how much it takes before it counts.

    A state other than the one in force counts once it was seen without interruption `failures`
    times (only if it is not ok: one good look is enough) and for `hold` seconds.
    """

    subject: Subject
    state: Health
    reason: str
    code: SentCode = msgspec.UNSET
    measurements: dict[str, float] = {}
    failures: int = 1
    hold: float = 0.0
    object: str = ""
    """What is at fault, where that is not the entity itself."""
    slow: bool = False
    """A check exceeded its deadline."""
    supported: bool = True
    """False: this machine lacks what the probe needs. That is no signal, and is never shown as
    `ok`, although `state` is `ok` so that an earlier signal ends."""
    last: bool = False
    """The series is forgotten after this `ok`, because objects such as mounts come and go."""
