"""Selects the events that are notified, and gives their queue and their delay between attempts."""

from collections.abc import Iterable

from holdfast.diagnosis import Response, explanatory
from holdfast.errors import HoldfastError
from holdfast.events import Envelope, EventData, Health, Layer, event_name, event_types
from holdfast.events.fields import (
    CHECK_PROBES,
    PATH_PROBE,
)
from holdfast.events.health import CauseDiagnosed, HealthSignal
from holdfast.events.ownership import FenceFinished
from holdfast.events.severity import severity
from holdfast.events.standings import GroupState
from holdfast.events.storage import VolumeVerified
from holdfast.probes import ProbeName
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

_BELOW = frozenset({Layer.HARDWARE, Layer.HYPERVISOR, Layer.STORAGE})
_SERVICES = frozenset({ProbeName.VOTE, ProbeName.VOTERS, ProbeName.MONITOR})
"""A voter that is silent, a place that votes among others than its cluster file names, a node of
which only recovery sends pulses."""
OF_A_GROUP_ON_A_NODE = (ProbeName.READINESS, ProbeName.LOCAL_DATA, ProbeName.SETUP)
_SPACE = frozenset({ProbeName.DISK, ProbeName.FILESYSTEM})
"""Probes that say `degraded` of a file system that is nearly full."""
_NEED_A_PERSON = frozenset(
    {ProbeName.SPACE, ProbeName.GUEST_SPACE, ProbeName.LIBVIRT, ProbeName.MULTIPATH}
)
"""Explanatory probes whose warnings are notified, as are all those about hardware."""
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
            cure=f"use names of docs/events.md, but none of {', '.join(sorted(OWN))}",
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
        case HealthSignal() if explanatory(data.probe):
            return _alarming(data, data.previous if data.state is Health.OK else data.state)
        case HealthSignal():
            if data.probe == ProbeName.REDUNDANCY:
                return True
            if data.probe in _SPACE and data.state is Health.DEGRADED:
                return True
            if data.probe.startswith(PATH_PROBE):
                return data.state is Health.DEGRADED
            if data.probe.startswith(CHECK_PROBES):  # no restart follows that would be notified
                return data.state is Health.UNKNOWN
            if data.probe in (ProbeName.CERTIFICATES, *OF_A_GROUP_ON_A_NODE):
                return data.state in (Health.DEGRADED, Health.FAILED)
            return data.state is Health.FAILED and (data.layer in _BELOW or data.probe in _SERVICES)
        case FenceFinished():
            return data.outcome in ("failed", "timeout")
        case VolumeVerified():
            return bool(data.differences or data.unreadable)
        case _:
            return False


def _alarming(data: HealthSignal, state: Health) -> bool:
    """Whether people are told when an explanatory probe enters this state, and returns to ok."""
    if state is Health.FAILED:
        return data.layer in _BELOW or data.layer is Layer.GUEST_OS
    family = ProbeName.family_of(data.probe) or data.probe
    return state is Health.DEGRADED and (data.layer is Layer.HARDWARE or family in _NEED_A_PERSON)
