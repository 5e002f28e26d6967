"""Every metric there is, as docs/metrics.md lists them, and which events count in which. Pure."""

from collections.abc import Iterator
from itertools import product
from typing import Literal

import msgspec

from holdfast.config import ClusterFile
from holdfast.diagnosis import Cause
from holdfast.events import EventData
from holdfast.events.hands import RecoveryExhausted, RecoverySucceeded
from holdfast.events.health import CauseDiagnosed
from holdfast.events.ownership import FenceFinished, MoveCompleted, MoveFailed, MoveKind


class Metric(msgspec.Struct, frozen=True):
    """Named by OpenTelemetry's conventions; the unit as UCUM has it."""

    name: str
    kind: Literal["counter", "gauge", "histogram"]
    unit: str
    attributes: tuple[str, ...]
    by: str
    """Which service tells it."""
    meaning: str


GROUP, NODE, KIND, OUTCOME = "holdfast.group", "holdfast.node", "holdfast.kind", "holdfast.outcome"
VOLUME, MEMBER = "holdfast.volume", "holdfast.member"
CAUSE, RESPONSE = "holdfast.cause", "holdfast.response"

METRICS = (
    Metric(
        "holdfast.failover.duration",
        "histogram",
        "s",
        (GROUP, KIND),
        "the leading decider",
        "duration of a move, from the last sign of life until the group is recorded as active; "
        "of a [live migration](protect-guest.md#live-migration), its pause",
    ),
    Metric(
        "holdfast.moves",
        "counter",
        "{move}",
        (GROUP, KIND, OUTCOME),
        "the leading decider",
        "`completed` moves and starts, and their `failed` steps",
    ),
    Metric(
        "holdfast.restarts",
        "counter",
        "{restart}",
        (GROUP, OUTCOME),
        "recovery",
        "local recoveries that `succeeded`, or were `exhausted`",
    ),
    Metric(
        "holdfast.fences",
        "counter",
        "{answer}",
        (NODE, OUTCOME),
        "the leading decider",
        "answers of fence devices about a node: `off`, `on`, `failed`, `timeout`",
    ),
    Metric(
        "holdfast.diagnoses",
        "counter",
        "{diagnosis}",
        (CAUSE, RESPONSE, NODE),
        "recovery, the leading decider",
        "[causes](causes.md) that were named, by the node that they are about",
    ),
    Metric(
        "holdfast.group.active",
        "gauge",
        "{group}",
        (GROUP, NODE),
        "the leading decider",
        "1 for the node where the group is active; 0, with no node, if it is down",
    ),
    Metric(
        "holdfast.node.up",
        "gauge",
        "{node}",
        (NODE,),
        "the leading decider",
        "1 if the node's heartbeat arrives, else 0",
    ),
    Metric(
        "holdfast.witness.up",
        "gauge",
        "{witness}",
        (NODE,),
        "the leading decider",
        "1 if the witness votes, else 0",
    ),
    Metric(
        "holdfast.rehearsal.passed",
        "gauge",
        "{rehearsal}",
        (GROUP, NODE),
        "the leading decider",
        "1 if the standby's last [rehearsal](rehearse.md) passed, 0 if it failed",
    ),
    Metric(
        "holdfast.rehearsal.answer",
        "gauge",
        "s",
        (GROUP, NODE),
        "the leading decider",
        "time until the service answered in that rehearsal, if it passed",
    ),
    Metric(
        "holdfast.rehearsal.last_pass",
        "gauge",
        "s",
        (GROUP, NODE),
        "the leading decider",
        "Unix time of the standby's last rehearsal that passed",
    ),
    Metric(
        "holdfast.rehearsal.overdue",
        "gauge",
        "{rehearsal}",
        (GROUP, NODE),
        "the leading decider",
        "1 if a scheduled rehearsal is overdue, else 0",
    ),
    Metric(
        "holdfast.leader",
        "gauge",
        "{leader}",
        (),
        "each decider",
        "1 if it leads, else 0; the sum over all places is 1",
    ),
    Metric(
        "holdfast.lease.left",
        "gauge",
        "s",
        (),
        "recovery",
        "time left on the node's lease; 0 without a lease",
    ),
    Metric(
        "holdfast.spool.depth",
        "gauge",
        "{event}",
        (),
        "each service",
        "events spooled on its disk, waiting for the record",
    ),
    Metric(
        "holdfast.volume.lag",
        "gauge",
        "By",
        (VOLUME, MEMBER),
        "storage_replication",
        "acknowledged writes that an asynchronous member lacks",
    ),
    Metric(
        "holdfast.volume.lag.age",
        "gauge",
        "s",
        (VOLUME, MEMBER),
        "storage_replication",
        "age of the oldest such write",
    ),
    Metric(
        "holdfast.volume.rescue.loss",
        "gauge",
        "s",
        (VOLUME, MEMBER),
        "storage_replication",
        "the time whose writes a rescue on a distant member would lose",
    ),
    Metric(
        "holdfast.volume.resync",
        "gauge",
        "By",
        (VOLUME, MEMBER),
        "storage_replication",
        "upper bound of the data left to compare; 0 without a resync",
    ),
    Metric(
        "holdfast.volume.in_sync",
        "gauge",
        "{copy}",
        (VOLUME,),
        "storage_replication",
        "copies that have every acknowledged write",
    ),
    Metric(
        "holdfast.volume.frozen",
        "gauge",
        "1",
        (VOLUME,),
        "storage_replication",
        "1 while writes wait",
    ),
)


def counted(data: EventData) -> Iterator[tuple[str, dict[str, str]]]:
    """The counters that go up with an event, and their attributes."""
    match data:
        case MoveCompleted() | MoveFailed():
            outcome = "completed" if isinstance(data, MoveCompleted) else "failed"
            yield "holdfast.moves", {GROUP: data.group, KIND: str(data.kind), OUTCOME: outcome}
        case RecoverySucceeded() | RecoveryExhausted():
            outcome = "succeeded" if isinstance(data, RecoverySucceeded) else "exhausted"
            yield "holdfast.restarts", {GROUP: data.group, OUTCOME: outcome}
        case CauseDiagnosed():
            about = {CAUSE: data.cause, RESPONSE: data.response, NODE: data.node}
            yield "holdfast.diagnoses", about
        case FenceFinished():
            yield "holdfast.fences", {NODE: data.node, OUTCOME: data.outcome}
        case _:
            pass


def expected(
    cluster: ClusterFile, service: str, place: str
) -> Iterator[tuple[str, dict[str, str]]]:
    """All that `counted` can yield in a service: a backend sees an increase only after a 0."""
    diagnosed: list[str] = []
    if service == "failover_decider":  # each may come to lead
        diagnosed = list(cluster.nodes)
        for group, kind, outcome in product(cluster.groups, MoveKind, ("completed", "failed")):
            yield "holdfast.moves", {GROUP: group, KIND: kind.value, OUTCOME: outcome}
        for node, outcome in product(cluster.nodes, ("off", "on", "failed", "timeout")):
            yield "holdfast.fences", {NODE: node, OUTCOME: outcome}
    elif service == "recovery":
        diagnosed = [place]
        for group, outcome in product(cluster.groups, ("succeeded", "exhausted")):
            yield "holdfast.restarts", {GROUP: group, OUTCOME: outcome}
    for cause, node in product(Cause, diagnosed):
        response = cause.response_under(cluster.monitor.causes_to_report())
        yield "holdfast.diagnoses", {CAUSE: cause.value, RESPONSE: response.value, NODE: node}


def prometheus(metric: Metric) -> str:
    """Its name in Prometheus, by the rules of OpenTelemetry's exporters."""
    units = {"s": "_seconds", "By": "_bytes", "1": "_ratio"}
    name = metric.name.replace(".", "_") + units.get(metric.unit, "")
    return f"{name}_total" if metric.kind == "counter" else name
