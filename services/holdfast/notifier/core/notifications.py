"""Selects the events that are notified, and gives their queue and their delay between attempts."""

from collections.abc import Iterable

from holdfast.diagnosis import Response
from holdfast.errors import HoldfastError
from holdfast.events import Envelope, EventData, Health, event_name, event_types
from holdfast.events.health import CauseDiagnosed, HealthSignal
from holdfast.events.ownership import FenceFinished
from holdfast.events.severity import severity
from holdfast.events.standings import GroupState
from holdfast.events.storage import VolumeVerified
from holdfast.probes import ProbeName, effect_of
from holdfast.timing import backoff

NOTABLE = frozenset(
    {
        "incident_opened",
        "incident_resolved",
        "node_suspected",
        "node_cleared",
        "decision_made",
        "decision_refused",
        "move_completed",
        "move_failed",
        "group_held",
        "quarantine_began",
        "recovery_started",
        "recovery_succeeded",
        "recovery_exhausted",
        "role_command_failed",
        "lease_lost",
        "leader_elected",
        "volume_refused",
        "volume_member_lost",
        "volume_member_joined",
        "volume_loss_accepted",
        "volume_disk_failed",
        "volume_data_path_ended",
        "volume_range_recovered",
        "snapshot_failed",
        "export_failed",
        "message_rejected",
        "spool_set_aside",
    }
)
"""What an operator wants to hear of without being asked, besides all that is critical, and
`_serious`."""

OWN = frozenset({"notification_sent", "notification_failed", "channel_state", "notice_issued"})
"""Never notified, whatever is configured: each notification would cause the next."""

LONG_AWAY = 60
"""Attempts after which a channel is asked less often: it was away for some ten minutes."""

_NAMED_BY_THE_INCIDENT = frozenset({Response.RESTART, Response.RESET, Response.FAIL_OVER})
"""Responses after which the events of the outage are notified, and name the cause."""
_NAMES = frozenset(event_name(cls) for cls in event_types().values())


class UnknownEvents(HoldfastError):
    """The configuration lists events that do not exist, or that cannot be notified."""


def chosen(configured: Iterable[str]) -> frozenset[str] | None:
    """The names to notify; None for the default. Raises UnknownEvents."""
    names = frozenset(configured)
    wrong = sorted(names - _NAMES | names & OWN)
    if wrong:
        raise UnknownEvents(
            f"cannot be notified: {', '.join(wrong)}",
            place="[notifications] events",
            cure=f"use names of `holdfast manual events`, but none of {', '.join(sorted(OWN))}",
        )
    return names or None


def notable(data: EventData | None, names: frozenset[str] | None) -> bool:
    """Whether people are told of this event. `names` comes from `chosen`."""
    if data is None or event_name(data) in OWN:
        return False
    if names is not None:
        return event_name(data) in names
    if isinstance(data, GroupState):  # its incident, or a refusal, says the same
        return False
    return event_name(data) in NOTABLE or severity(data) == "critical" or _serious(data)


def queue_of(envelope: Envelope) -> str:
    """The event's queue: that of its group, or of whatever else it is about."""
    kind, _, rest = envelope.subject.partition("/")
    return f"group/{rest.split('/')[0]}" if kind in ("group", "resource") else envelope.subject


def retry_pause(attempt: int) -> float:
    """Seconds to wait after the given attempt failed, counted from 1."""
    return backoff(0.25, 10.0, attempt) if attempt < LONG_AWAY else 60.0


def _serious(data: EventData) -> bool:
    """Events that are notable for what they say."""
    match data:
        case CauseDiagnosed():
            return data.response not in _NAMED_BY_THE_INCIDENT
        case HealthSignal():
            effect = effect_of(data.probe, data.layer)
            if data.state is Health.OK:
                ends_an_alert = effect.explanatory and data.previous in effect.notified
                return ends_an_alert or data.probe in (ProbeName.REDUNDANCY, ProbeName.REHEARSAL)
            return data.state in effect.notified
        case FenceFinished():
            return data.outcome in ("failed", "timeout")
        case VolumeVerified():
            return bool(data.differences or data.unreadable)
        case _:
            return False
