"""What Prometheus' Alertmanager gets: a list, labels and annotations of text, a time."""

from datetime import datetime

import msgspec
import pytest
from docs.generate.example.record import examples

from holdfast.channels.alertmanager import alerts, is_alertmanager
from holdfast.events.sentences import describe

FAILED = examples()["holdfast.move_failed.v1"]


def test_an_event_is_an_alert_about_its_group() -> None:
    (alert,) = msgspec.json.decode(alerts(FAILED))
    data = msgspec.json.decode(FAILED.data)
    assert alert["annotations"]["summary"] == describe(FAILED)
    assert alert["labels"] == {
        "alertname": "holdfast_move_failed",
        "cluster": "demo",
        "entity": "group/ledger",
        "severity": "critical",
        "group": "ledger",
        "node": data["node"],
    }
    assert datetime.fromisoformat(alert["startsAt"]).tzinfo is not None


def test_an_incident_is_one_alert_that_ends_with_it() -> None:
    names = ("incident_opened", "incident_updated", "incident_resolved")
    told = [msgspec.json.decode(alerts(examples()[f"holdfast.{name}.v1"]))[0] for name in names]
    assert told[0]["labels"] == told[1]["labels"] == told[2]["labels"]
    assert ["endsAt" in alert for alert in told] == [False, False, True]


@pytest.mark.parametrize("kind", list(examples()))
def test_every_event_can_be_one(kind: str) -> None:
    (alert,) = msgspec.json.decode(alerts(examples()[kind]))
    assert all(isinstance(value, str) and value for value in alert["labels"].values())


def test_it_is_known_by_its_path() -> None:
    assert is_alertmanager("https://host/monitoring/api/v2/alerts/?x=1")
    assert not is_alertmanager("https://host/hooks/api/v2/alerts/abc")
