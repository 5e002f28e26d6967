"""Applies one event of the record to what is known.

Every notifier reads the same record, which holds the messages and acknowledgements too. So all of
them know the same, and any one can go on where another has ended.
"""

from holdfast.codes import Code
from holdfast.config.model import ClusterFile
from holdfast.events import Envelope, EventData, Health, event_name
from holdfast.events.audit import read
from holdfast.events.health import HealthSignal, NodeSuspected
from holdfast.events.incidents import IncidentOpened, IncidentResolved, IncidentUpdated
from holdfast.events.notices import IncidentAcknowledged, NoticeIssued, NotificationPartlySent
from holdfast.events.ownership import DecisionMade, LeaderElected, MoveFailed
from holdfast.events.policies import (
    MaintenanceBegan,
    MaintenanceEnded,
    QuarantineBegan,
    QuarantineEnded,
    Scope,
)
from holdfast.events.sentences import describe
from holdfast.events.standings import GroupState, NodeState, VolumeState
from holdfast.events.storage import (
    VolumeDiskFailed,
    VolumeMemberLost,
    VolumeReleased,
    VolumeResyncStarted,
    VolumeVerified,
)
from holdfast.events.system import (
    ChannelState,
    NotificationFailed,
    NotificationSent,
    ServiceStarted,
    ServiceStopped,
)
from holdfast.notifier.core import alerts, faults, findings, outages, times
from holdfast.notifier.core.faults import Step
from holdfast.notifier.core.noise import RECOVERS_WITHIN
from holdfast.notifier.core.troubles import Fault, Issued, Knowledge, Leader, seconds_of
from holdfast.probes import ProbeName
from holdfast.rules import Rule
from holdfast.wire.notifier import Acknowledgement

NEWS = frozenset(
    {
        "volume_loss_accepted",
        "volume_range_recovered",
        "role_command_failed",
        "spool_set_aside",
        "snapshot_failed",
        "export_failed",
    }
)
"""Events that are told once, and have no end."""
GATHER_NEWS = 5.0
_LEADERS_PROBES = (ProbeName.VOTE, ProbeName.MONITOR, ProbeName.REDUNDANCY)
_LEADERS_VIEW = (NodeState, GroupState, VolumeState, IncidentOpened, IncidentUpdated, DecisionMade)


def learn(known: Knowledge, cluster: ClusterFile, envelope: Envelope, now: float) -> None:
    """Take in the next event of the record."""
    data = read(envelope)
    if data is None:
        return
    stamp = seconds_of(envelope.time, now)
    step = Step(known, cluster, envelope, stamp, times.place(known, stamp, now))
    if _outdated(step, data, now):
        return
    faults.expire(known, cluster, step.at)
    for part in (_groups, _hosts, _volumes, _plans, _messages, _news, alerts.follow):
        part(step, data)


def _outdated(step: Step, data: EventData, now: float) -> bool:
    """Return whether this is the view of a deposed leader, recorded when its host is back.

    One that was cut off took the others for lost, and nobody would report the end of that. Terms
    decide. An event that is plainly new counts anyway, in case the record lacks an election.
    """
    leader = step.known.leader
    if leader is None or step.envelope.source == leader.source:
        return False
    newer_by = step.at - leader.since if times.is_plausible(step.known, step.stamp, now) else -1.0
    if isinstance(data, LeaderElected):
        return data.term < leader.term and newer_by < 0
    if newer_by > times.SKEW:
        return False
    if isinstance(data, HealthSignal):
        return data.probe in _LEADERS_PROBES
    return isinstance(data, _LEADERS_VIEW)


def _groups(step: Step, data: EventData) -> None:
    match data:
        case IncidentOpened() | IncidentUpdated():
            outages.goes_on(step, data)
        case IncidentResolved():
            outages.resolved(step, data)
        case GroupState():
            findings.group(step, data)
        case MoveFailed(runs_on=True):
            step.known.moves.pop(data.group, None)
        case DecisionMade():
            outages.decided(step, data)
            for fault in step.known.faults() if data.rule == Rule.HOST_FAILING else ():
                if fault.node == data.source and fault.news.endswith(Health.FAILED):
                    fault.note = f"Groups are moved off {data.source} as a precaution"


def _hosts(step: Step, data: EventData) -> None:
    known, envelope = step.known, step.envelope
    match data:
        case NodeState(removed=False):
            findings.host(step, data)
        case NodeSuspected():
            step.alert(f"host/{data.node}")
        case HealthSignal():
            findings.signal(step, data)
        case ServiceStopped() if not Code.SERVICE_FAILED.applies(data.code, data.reason):
            known.stopped = [*{*known.stopped, envelope.subject}]
        case ServiceStarted():
            known.stopped = [one for one in known.stopped if one != envelope.subject]
            _doubt(step, envelope.source)
        case LeaderElected():
            known.leader = Leader(source=envelope.source, term=data.term, since=step.at)
            _doubt(step, "/failover_decider")


def _doubt(step: Step, reporter: str) -> None:
    for fault in step.known.faults():
        if fault.reporter.endswith(reporter):
            fault.doubted = step.at


def _volumes(step: Step, data: EventData) -> None:
    match data:
        case VolumeState():
            findings.volume(step, data)
        case VolumeMemberLost():
            findings.copy_failed(step, data.volume, data.member, data.reason)
        case VolumeDiskFailed():
            findings.copy_failed(step, data.volume, data.node, f"its disk failed: {data.reason}")
        case VolumeReleased():
            findings.released(step, data.volume, data.node)
        case VolumeResyncStarted():
            findings.copy_catches_up(step, data.volume, data.member)


def _plans(step: Step, data: EventData) -> None:
    known = step.known
    match data:
        case MaintenanceBegan():
            until = None if data.lasts is None else step.at + data.lasts + RECOVERS_WITHIN
            known.maintenance[_scope(data.scope, data.name)] = until
        case MaintenanceEnded():
            scope = _scope(data.scope, data.name)
            known.maintenance.pop(scope, None)
            known.returned[scope] = step.at
        case QuarantineBegan():
            name = f"quarantine/{_scope(data.scope, data.name)}"
            step.alert(name)
            findings.request(
                step,
                name,
                f"{data.name} is in quarantine: {data.reason}",
                data.command,
                group=data.name if data.scope is Scope.GROUP else "",
                node=data.name if data.scope is Scope.NODE else "",
            )
        case QuarantineEnded():
            name = f"quarantine/{_scope(data.scope, data.name)}"
            step.end(name, f"{data.name} is no longer in quarantine: {data.reason}")


def _scope(scope: Scope, name: str) -> str:
    return "cluster" if scope is Scope.CLUSTER else f"{scope}/{name}"


def _messages(step: Step, data: EventData) -> None:
    match data:
        case NoticeIssued():
            _issued(step, data)
        case NotificationSent() | NotificationFailed() if data.about in step.known.issued:
            issued = step.known.issued[data.about]
            issued.done[:] = {*issued.done, data.channel}
            issued.reached.pop(data.channel, None)
        case NotificationPartlySent() if data.about in step.known.issued:
            reached = step.known.issued[data.about].reached.setdefault(data.channel, [])
            reached[:] = {*reached, *data.recipients}
        case IncidentAcknowledged() if data.key in step.known.troubles:
            given = Acknowledgement(operator=data.operator, reason=data.reason, until=data.until)
            step.known.troubles[data.key].acknowledged = times.moved(given, step.at - step.stamp)
        case ChannelState(works=True):
            step.end(f"channel/{data.channel}", f"the channel {data.channel} works again")
        case ChannelState():
            name = f"channel/{data.channel}"
            fault = Fault(
                name=name,
                kind="channel",
                text=f"the channel {data.channel} is failing: {data.reason}",
                since=step.at,
                settle=0.0,
                news=name,
                channel=data.channel,
            )
            step.begin(fault, name)


def _issued(step: Step, data: NoticeIssued) -> None:
    known, event = step.known, step.envelope.id
    if event in known.issued:
        return
    void = data.direct or any(
        one.notice == data.notice or (one.key == data.key and one.final)
        for one in known.issued.values()
    )
    final = data.stage in ("ended", "single")
    known.issued[event] = Issued(
        notice=data.notice, key=data.key, final=final, at=step.at, void=void
    )
    trouble = known.troubles.get(data.key)
    if void or trouble is None:
        return
    trouble.told, trouble.told_at = trouble.told + 1, step.at
    trouble.covered = sorted({*trouble.covered, *data.covers})
    if final:
        faults.close(known, trouble, event, step.at)


def _news(step: Step, data: EventData) -> None:
    match data:
        case DecisionMade() if data.rule == Rule.NOISY_NEIGHBOUR:
            text = f"{data.group} moves to {data.target}: a neighbour starves it on {data.source}"
        case VolumeVerified() if data.differences or data.unreadable:
            text = describe(step.envelope)
        case _ if event_name(data) in NEWS:
            text = describe(step.envelope)
        case _:
            return
    name, topic = step.envelope.id, event_name(data)
    fault = Fault(name=name, kind="news", text=text, since=step.at, settle=0.0, news=name)
    faults.end(step.known, step.cluster, fault, "", step.at)
    troubles = step.known.troubles.values()
    alike = (one for one in troubles if one.topic == topic and step.at - one.since < GATHER_NEWS)
    (next(alike, None) or step.new_trouble(name, topic)).faults[name] = fault
