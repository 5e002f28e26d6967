"""The monitor's answer to `holdfast health`: what each probe saw last. Pure."""

from collections import Counter
from collections.abc import Iterable

from holdfast.events.fields import Health
from holdfast.monitor.core.observation import Observation
from holdfast.monitor.core.signals import MAX_REASON, State
from holdfast.wire.observations import MAX_OBSERVED, ObservationsReply, Observed
from holdfast.wire.pulses import BADNESS

MAX_SOUND_REASON = 160
"""Characters of the reason of a result that is ok, of which a node has hundreds."""


def overview(state: State, latest: Iterable[Observation]) -> ObservationsReply:
    """The latest observations, up to MAX_OBSERVED. What is ok is left out first."""
    found = [_observed(state, seen) for seen in latest]
    worst_first = sorted(found, key=lambda one: (BADNESS[one.state], one.supported))
    return ObservationsReply(
        node=state.observer,
        observed=worst_first[:MAX_OBSERVED],
        left_out=dict(Counter(one.layer for one in worst_first[MAX_OBSERVED:])),
    )


def _observed(state: State, seen: Observation) -> Observed:
    """A signal stands until its end counts. A bad result that does not count yet is a warning."""
    subject = seen.subject
    probes = state.entities.get(subject.entity)
    series = probes.get(subject.probe) if probes is not None else None
    signal = series.shown if series is not None else None
    health, reason, at_fault = seen.state, seen.reason, seen.object
    if signal is not None and signal.state is not health:
        health, reason, at_fault = signal.state, signal.reason, signal.object
    elif signal is None and health in (Health.DEGRADED, Health.FAILED):
        health, reason = Health.DEGRADED, f"not confirmed yet: {reason}"
    return Observed(
        entity=subject.entity,
        layer=subject.layer,
        probe=subject.probe[:100],
        state=health,
        reason=reason[: MAX_SOUND_REASON if health is Health.OK else MAX_REASON],
        object=at_fault[:300],
        supported=seen.supported or signal is not None,
    )
