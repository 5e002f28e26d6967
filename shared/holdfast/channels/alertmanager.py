"""An event as an alert for Prometheus' Alertmanager, whose API takes nothing else. Pure."""

from urllib.parse import urlsplit

import msgspec

from holdfast import clock
from holdfast.channels.plain import MAX_LINES, line
from holdfast.events import Envelope, EventData, Health
from holdfast.events.health import CauseDiagnosed, HealthSignal
from holdfast.events.incidents import IncidentOpened, IncidentResolved, IncidentUpdated
from holdfast.events.registry import read
from holdfast.events.sentences import describe
from holdfast.events.severity import command, severity
from holdfast.probes import explanatory

PATH = "/api/v2/alerts"
_GOOD = frozenset(
    {
        "move_completed",
        "node_cleared",
        "recovery_succeeded",
        "volume_member_joined",
        "volume_thawed",
    }
)


def is_alertmanager(url: str) -> bool:
    """Whether the URL of a webhook is that of the API; its path is the same everywhere."""
    try:
        return urlsplit(url).path.rstrip("/").endswith(PATH)
    except ValueError:
        return False


def alerts(envelope: Envelope) -> bytes:
    """The body: one alert. Without an end it is resolved by Alertmanager's `resolve_timeout`.

    An incident is one alert from its first event to its last, so its labels must not change. The
    same holds for the finding of an explanatory probe, which ends when that probe is ok again.
    """
    name, (_, cluster, *_) = envelope.type.split(".")[1], envelope.source.split("/", 2)
    data = read(envelope)
    if isinstance(data, IncidentOpened | IncidentUpdated | IncidentResolved):
        return _incident(data, envelope, cluster)
    labels = {
        "alertname": f"holdfast_{name}",
        "cluster": cluster,
        "entity": envelope.subject,
        "severity": _severity(name, data),
    }
    for key in ("group", "node", "volume"):
        if value := getattr(data, key, None):
            labels[key] = str(value)
    ends = {}
    if isinstance(data, CauseDiagnosed):
        labels["cause"] = data.cause
    elif isinstance(data, HealthSignal) and explanatory(data.probe):
        labels |= {"probe": data.probe, "layer": data.layer.value}
        ends = {"endsAt": _not_ahead(envelope.time)} if data.state is Health.OK else {}
    alert = {
        "labels": labels,
        "annotations": {
            "summary": _summary(envelope),
            "incident": envelope.correlationid,
            "event": envelope.id,
            **_command(data),
        },
        "startsAt": _not_ahead(envelope.time),
    }
    return msgspec.json.encode([alert | ends])


def _incident(
    data: IncidentOpened | IncidentUpdated | IncidentResolved, envelope: Envelope, cluster: str
) -> bytes:
    alert = {
        "labels": {
            "alertname": "holdfast_incident",
            "cluster": cluster,
            "entity": envelope.subject,
            "group": data.group,
            "key": data.key,
            "severity": "critical",
        },
        "annotations": {
            "summary": _summary(envelope),
            "incident": data.key,
            "event": envelope.id,
            **({"cause": data.cause} if data.cause else {}),
            **_command(data),
        },
        "startsAt": _not_ahead(min(data.since, envelope.time)),
    }
    ends = {"endsAt": _not_ahead(envelope.time)} if isinstance(data, IncidentResolved) else {}
    return msgspec.json.encode([alert | ends])


def _not_ahead(time: str) -> str:
    """Return the time, or now if it is later. Alertmanager refuses an alert that begins after its
    `resolve_timeout`, and keeps one firing that ends in the future."""
    return min(time, clock.wall_time())


def _summary(envelope: Envelope) -> str:
    """Alertmanager passes the sentence on to chat tools as it is."""
    return line(describe(envelope), MAX_LINES)


def _command(data: EventData | None) -> dict[str, str]:
    return {"command": command(data)} if command(data) else {}


def _severity(name: str, data: EventData | None) -> str:
    if data is not None and severity(data) != "info":
        return severity(data)
    return "info" if name in _GOOD else "warning"
