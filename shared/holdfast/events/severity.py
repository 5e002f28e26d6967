"""How much an event matters to who looks after the service: one table for all readers. Pure."""

from typing import Literal

from holdfast.events.fields import Health
from holdfast.events.hands import RecoveryStarted, ResourceStopped
from holdfast.events.health import CauseDiagnosed, HealthSignal
from holdfast.events.images import ExportFinished, SnapshotCreated
from holdfast.events.incidents import IncidentOpened, IncidentUpdated
from holdfast.events.ownership import FenceFinished, GroupHeld, MoveCompleted, MoveFailed
from holdfast.events.registry import EventData, event_name
from holdfast.events.rehearsals import RehearsalFinished
from holdfast.events.standings import VolumeState
from holdfast.events.storage import VolumeRepaired, VolumeVerified
from holdfast.events.system import ChannelState
from holdfast.probes import effect_of
from holdfast.rules import Rule

Severity = Literal["info", "warning", "critical"]

NUMBERS: dict[Severity, int] = {"info": 9, "warning": 13, "critical": 17}
"""INFO, WARN and ERROR of OpenTelemetry, as CloudEvents' severity extension has them."""

CRITICAL = frozenset(
    {
        "group_failed",
        "group_held",
        "lease_lost",
        "move_failed",
        "recovery_exhausted",
        "volume_disk_failed",
    }
)
"""A service is down, or about to be."""

WARNING = frozenset(
    {
        "configuration_refused",
        "decision_refused",
        "export_failed",
        "message_rejected",
        "node_suspected",
        "notification_failed",
        "order_refused",
        "quarantine_began",
        "recovery_started",
        "resource_failed",
        "role_command_failed",
        "snapshot_failed",
        "spool_set_aside",
        "volume_data_path_ended",
        "volume_deposed",
        "volume_fallback_lost",
        "volume_loss_accepted",
        "volume_member_lost",
        "volume_range_recovered",
        "volume_refused",
        "volume_restore_failed",
        "volume_verify_cut",
    }
)


def command(data: EventData | None) -> str:
    """What a person has to type because of the event; empty if nothing waits for one."""
    found: str = getattr(data, "command", "")
    return found


def severity(data: EventData) -> Severity:
    """By type, and where a type tells good and bad news, by what it says."""
    if command(data):
        return "critical"
    match data:
        case HealthSignal() if data.state in effect_of(data.probe, data.layer).critical:
            return "critical"
        case HealthSignal():
            return "info" if data.state is Health.OK else "warning"
        case CauseDiagnosed():
            return "info" if data.cause == "host_shutdown" else "warning"  # that is planned
        case FenceFinished():
            return "warning" if data.outcome in ("failed", "timeout") else "info"
        case ChannelState():
            return "info" if data.works else "warning"
        case (
            ResourceStopped(killed=True) | MoveCompleted(failing=[_, *_]) | MoveFailed(runs_on=True)
        ):
            return "warning"
        case VolumeVerified() if data.differences or data.unreadable:
            return "warning"
        case RehearsalFinished(outcome="failed"):
            return "warning"
        case SnapshotCreated() | ExportFinished() if data.flush_problem:
            return "warning"
        case VolumeRepaired() if data.problem:
            return "warning"
        case GroupHeld(ordered=True) | GroupHeld(passing=True):
            return "info"
        case RecoveryStarted(rule=Rule.PLANNED_RESTART):
            return "info"
        case VolumeState(blocked=True):
            return "critical"
        case IncidentOpened() | IncidentUpdated():
            return data.severity
    name = event_name(data)
    if name in CRITICAL:
        return "critical"
    return "warning" if name in WARNING else "info"
