"""The list of incidents, and what `why GROUP` leaves out of one."""

import msgspec
from docs.generate.example.record import record
from rich.console import Console

from holdfast.config.model import Telemetry
from holdfast.console.commands.incidents import _show
from holdfast.diagnosis import diagnose
from holdfast.events import ChainHead, Draft, Envelope, seal
from holdfast.events.audit import group_of, read
from holdfast.events.incidents import IncidentResolved
from holdfast.history import why
from holdfast.history.incidents import summaries
from holdfast.ids import uuid7
from holdfast.telemetry.spans import Spans
from tests.support.signals import signal

RECORD = record()


def renamed(envelope: Envelope, tail: str, group: str) -> Envelope:
    """The same event of another group, in the same incident and from the same cause."""
    data = msgspec.Raw(
        bytes(envelope.data).replace(b'"group":"ledger"', f'"group":"{group}"'.encode())
    )
    subject = envelope.subject.replace("ledger", group)
    return msgspec.structs.replace(envelope, id=envelope.id[:-4] + tail, subject=subject, data=data)


def test_incidents_are_listed_newest_first_with_their_outcome() -> None:
    unresolved = [one for one in RECORD if "incident_resolved" not in one.type]
    listed = summaries(unresolved)
    assert [one.began for one in listed] == sorted((one.began for one in listed), reverse=True)
    assert {one.group for one in listed} == {"ledger"}
    outcomes = {one.outcome for one in listed}
    assert {"cured", "open"} <= outcomes <= {"cured", "open", "planned", "cured later"}
    assert all((one.outage is not None) == (one.outcome == "cured") for one in listed)
    # What is down is open until a later incident brings it back.
    (last, *_) = [one for one in listed if one.outcome == "open"]
    back = next(e for e in RECORD if "move_completed" in e.type)
    later = msgspec.structs.replace(back, id="z", correlationid="z", time="2099-01-01T00:00:00Z")
    again = {one.incident: one.outcome for one in summaries([*unresolved, later])}
    assert again[last.incident] == "cured later"


def test_why_of_a_group_shows_only_what_concerns_it() -> None:
    decided = next(e for e in RECORD if "decision_made" in e.type)
    whole = why.explain(RECORD, decided.correlationid)
    others = [
        renamed(step.envelope, "ffff", "shop")
        for step in whole.steps()
        if group_of(step.envelope, step.data) == "ledger"
    ]
    only = [e for e in RECORD if e.correlationid == decided.correlationid]
    found = why.explain([*only, *others], "ledger")
    assert found.left_out == len(others)
    assert {step.envelope.id for step in found.steps()} == {e.id for e in only}
    assert why.explain([*only, *others], decided.correlationid).left_out == 0


def test_incidents_and_why_give_the_outage_of_the_event() -> None:
    (end,) = [data for one in RECORD if isinstance(data := read(one), IncidentResolved)]
    (listed,) = [one for one in summaries(RECORD) if one.incident == end.key]
    assert (listed.outage, listed.outcome) == (end.lasted, "cured later")
    assert why.current_state(RECORD, why.explain(RECORD, end.key)).outages == {"ledger": end.lasted}


def test_a_first_start_is_no_outage() -> None:
    first = summaries(RECORD)[-1]
    assert (first.outcome, first.outage) == ("planned", None)


def test_the_cause_has_the_whole_width() -> None:
    listed, console = summaries(RECORD), Console(width=80)
    with console.capture() as shown:
        _show(listed, console)
    lines = shown.get().splitlines()
    assert max(map(len, lines)) <= 80
    assert len(lines) <= 1 + 3 * len(listed)


def test_a_withheld_restart_is_the_groups_last_incident_and_names_its_cause() -> None:
    crowded = signal("neighbour-cpu", "degraded", "resource/ledger/server", object="batch.slice")
    diagnosis = diagnose([crowded]).event("alpha", "ledger", "server")
    draft = Draft(id=uuid7(), data=diagnosis, entity=crowded.entity, incident=crowded.incident)
    withheld, _ = seal(
        draft, ChainHead(), source="/demo/alpha/recovery", time="2099-01-01T00:00:00Z"
    )

    found = why.explain([*RECORD, withheld], "ledger")
    (cause,) = why.to_json(found)["causes"]
    assert (cause["cause"], cause["object"]) == ("noisy_neighbour", "batch.slice")
    (span,) = Spans({}).see(draft, 0.0)
    assert why.traces(found) == {"diagnosis noisy_neighbour of ledger": f"{span.trace:032x}"}
    newest, *older = summaries([*RECORD, withheld])
    assert (newest.cause, newest.outcome, newest.outage) == ("noisy_neighbour", "reported", None)
    assert {"host_lost", "application"} <= {one.cause for one in older}


def test_why_prints_the_link_of_a_trace_unbroken_or_else_only_its_id() -> None:
    found = why.explain(RECORD, [e for e in RECORD if "decision_made" in e.type][1].id)
    trace = why.traces(found)["move of ledger"]
    backend = Telemetry(trace_url="https://traces.example.org/[a]/very/long/path?id={trace_id}&x=1")
    link = f"https://traces.example.org/[a]/very/long/path?id={trace}&x=1"
    for telemetry, links in ((backend, {"move of ledger": link}), (Telemetry(), {})):
        console = Console(width=60)
        with console.capture() as shown:
            why.show(found, console, None, telemetry)
        assert f"trace {trace}" in shown.get()
        assert (link in shown.get().splitlines()) == bool(links)
        assert why.to_json(found, None, telemetry)["trace_links"] == links
