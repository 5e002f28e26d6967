"""What people and programs are told of rehearsals: status, doctor, page, notices and traces."""

import msgspec
import pytest

from holdfast.client.findings import findings
from holdfast.client.rehearsals import ago, brief
from holdfast.console.doctor import checks
from holdfast.console.doctor.evidence import Evidence, Running
from holdfast.events import Draft
from holdfast.events.audit import incident
from holdfast.events.audit.causes import verify_causes
from holdfast.events.rehearsals import RehearsalFinished, RehearsalStarted, Step
from holdfast.events.system import ServiceStarted
from holdfast.failover_decider.status.reply import status
from holdfast.failover_decider.status.standbys import standbys
from holdfast.history import incidents, why
from holdfast.ids import uuid7
from holdfast.prose import fitted
from holdfast.recovery.shell import reporter
from holdfast.structs import replace
from holdfast.telemetry.spans import Spans
from holdfast.web.core.matrix import matrix
from holdfast.wire import MAX_MESSAGE_BYTES, GroupReport, RecoveryPulse
from holdfast.wire.rehearsals import Standing
from tests.support.decider_world import World, cluster
from tests.support.listener import Listener
from tests.support.rehearsed import rehearsed, standby
from tests.support.web_service import leading
from tests.unit.notifier.test_notices import FILE

DAY = 86_400.0
PASSED = Standing(outcome="passed", at=DAY, passed_at=DAY, answered_after=1.9)
FAILED = Standing(outcome="failed", at=DAY, reason="start app: it exited")
OVERDUE = replace(PASSED, every=DAY, overdue="too little memory")
RECOVERY = "/test/beta/recovery"


def shown(standing, node="beta"):
    """The status three days later, the standby's cell on the page, and the doctor's lines."""
    world = World(cluster())
    world.run(8.0)
    if standing:
        reports = world.hosts[node].groups
        reports["g0"] = rehearsed(reports["g0"], standing)
    world.run(2.0)
    reply = status(leading(world), world.now, 4 * DAY)
    cell = matrix(reply, world.file, standbys(leading(world), world.now)).rows[0].cells[1]
    lines = checks.lines(Evidence(cluster=world.file, running=Running(status=reply)))
    return reply, cell, [(one.result, one.text) for one in lines if one.check == "rehearse"]


def test_a_cluster_that_never_rehearsed_hears_nothing_of_it():
    reply, cell, doctor = shown(None)
    assert (reply.rehearsals, list(findings(reply)), cell.rehearsal) == ([], [], "")
    assert doctor == [("skip", "no standby has rehearsed g0")]


def test_a_pass_is_shown_with_its_age_but_not_that_of_the_owner():
    reply, cell, doctor = shown(PASSED)
    said = "passed 3 d ago, answered after 1.90 s"
    assert [(one.node, one.age, brief(one)) for one in reply.rehearsals] == [
        ("beta", 3 * DAY, said)
    ]
    assert (list(findings(reply)), cell.state, cell.rehearsal) == ([], "ready", said)
    assert doctor == [("pass", f"g0: {said}")]
    assert shown(PASSED, "alpha")[0].rehearsals == []


@pytest.mark.parametrize(
    ("standing", "state", "text"),
    [
        (FAILED, "doubtful", "failed 3 d ago: start app: it exited"),
        (OVERDUE, "ready", "is overdue: too little memory"),
    ],
)
def test_a_failure_on_the_only_standby_is_a_problem_and_an_overdue_schedule_a_note(
    standing, state, text
):
    reply, cell, doctor = shown(standing)
    (found,) = findings(reply)
    assert (text in found.text, "rehearse g0 --on beta" in found.text) == (True, True)
    assert found.wrong == (standing is FAILED)
    assert (cell.state, cell.why) == (state, "")
    assert doctor == [("warn", f"the rehearsal of g0 on beta {text}")]


def test_ages():
    ages = [0, 119, 120, 7199, 7200, 2 * DAY - 1, 400 * DAY]
    words = ["0 s", "119 s", "2 min", "119 min", "2 h", "47 h", "400 d"]
    assert [ago(one) for one in ages] == [f"{one} ago" for one in words]


def test_rehearsals_never_make_a_pulse_or_a_status_too_long():
    long = replace(FAILED, reason="r" * 200, overdue="o" * 200, event=uuid7(), incident=uuid7())
    report = rehearsed(GroupReport(group="g" * 64, epoch=1, state="stopped"), long)
    pulse = RecoveryPulse(node="a", boot="b", now=0, term=1, lease_valid=True, groups=[report] * 64)
    assert len(msgspec.json.encode(fitted(pulse, MAX_MESSAGE_BYTES))) <= MAX_MESSAGE_BYTES
    passed, failed = shown(PASSED)[0], shown(FAILED)[0]
    whole = replace(passed, rehearsals=passed.rehearsals * 900 + failed.rehearsals)
    reply = fitted(whole, MAX_MESSAGE_BYTES)
    assert len(msgspec.json.encode(reply)) <= MAX_MESSAGE_BYTES
    assert reply.rehearsals[0].outcome == "failed"


class Standby:
    """Recovery on beta, whose signals the notifier's core hears."""

    def __init__(self):
        self.people, self.phase = Listener(FILE), "stopped"
        self.start()

    def start(self):
        self.readiness = standby("db", lambda: self.phase)
        self.signals = reporter.ReadinessSignals("beta", lambda d: self.people.take(d, RECOVERY))

    def has(self, standing):
        self.readiness.rehearsed(standing)
        self.signals.see({"db": self.readiness})
        self.people.wait(3600, step=60)
        return [one.stage for one in self.people.told]


@pytest.mark.parametrize("bad", [FAILED, OVERDUE])
@pytest.mark.parametrize("end", ["pass", "runs there", "no standby", "no schedule"])
def test_it_is_told_once_and_resolved(bad, end):
    beta = Standby()
    assert beta.has(PASSED) == []
    assert beta.has(bad) == beta.has(replace(bad, running=True)) == ["opened"]
    beta.people.hear(
        ServiceStarted(service="recovery", place="beta", version="0", pid=1), source=RECOVERY
    )
    beta.start()
    assert beta.has(bad) == ["opened"]
    assert (bad.reason or bad.overdue) in beta.people.told[0].title
    if end == "runs there":
        beta.phase = "active"
    elif end == "no standby":
        alone = replace(FILE.groups["db"], nodes=["alpha"])
        beta.people.cluster = replace(FILE, groups={"db": alone})
    assert beta.has({"pass": PASSED, "no schedule": None}.get(end, bad)) == ["opened", "ended"]


def test_a_failed_run_is_one_chain_and_one_trace_but_no_outage():
    beta, about = Standby(), {"group": "db", "node": "beta"}
    begun = beta.people.hear(RehearsalStarted(trigger="schedule", **about), "group/db")
    steps = [Step(name="prepare", began=0, took=1), Step(name="start app", began=1, took=2)]
    data = RehearsalFinished(outcome="failed", took=3, reason="it exited", steps=steps, **about)
    draft = Draft(id=uuid7(), data=data, entity="group/db", incident=begun.id, cause=begun.id)
    beta.people.take(draft, RECOVERY)
    beta.has(replace(FAILED, event=draft.id, incident=begun.id))
    record = beta.people.record
    assert beta.people.told[0].advice == f"holdfast why {begun.id}"
    assert verify_causes(record) == incidents.summaries(record) == []
    *parts, root = Spans({}).see(draft, 0.0)
    assert [(one.name, one.took, one.ended, one.error) for one in (*parts, root)] == [
        ("prepare", 1, 2, ""),
        ("start app", 2, 0, "it exited"),
        ("rehearse db", 3, 0, "it exited"),
    ]
    assert {one.parent for one in parts} == {root.own}
    assert why.traces(incident(record, begun.id)) == {"rehearsal of db": f"{root.trace:032x}"}
