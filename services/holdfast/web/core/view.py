"""Everything the page shows, as a function of what was last heard and of the time."""

from collections.abc import Iterator, Mapping

import msgspec

from holdfast.client import layers
from holdfast.client.findings import Finding, findings
from holdfast.client.layers import NodeHealth, Scope
from holdfast.config.model import ClusterFile
from holdfast.structs import replace
from holdfast.web.core.actions import Action, Offer, offer
from holdfast.web.core.copies import Copy, copies
from holdfast.web.core.incidents import IncidentLine, Record
from holdfast.web.core.matrix import Matrix, matrix
from holdfast.web.core.verdict import Verdict, verdict
from holdfast.wire import StatusReply
from holdfast.wire.notifier import OpenTrouble
from holdfast.wire.observations import ObservationsReply
from holdfast.wire.replies import StandbysReply

STALE_AFTER = {
    "status": 5.0,
    "standbys": 15.0,
    "layers": 30.0,
    "notices": 45.0,
    "troubles": 15.0,
    "record": 15.0,
}
"""Seconds after which what was heard counts as unknown."""


class Heard[T](msgspec.Struct, frozen=True):
    """A value, and the monotonic time at which it was asked for."""

    value: T
    at: float


class Known(msgspec.Struct, kw_only=True):
    """The last answer to each question; None: there has been none."""

    status: Heard[StatusReply] | None = None
    problem: str = ""
    """Why the last request for the status failed."""
    standbys: Heard[StandbysReply] | None = None
    layers: Heard[Mapping[str, ObservationsReply]] | None = None
    notices: Heard[list[Finding]] | None = None
    troubles: Heard[list[OpenTrouble]] | None = None
    record: Heard[Record] | None = None


class Trouble(msgspec.Struct, frozen=True, kw_only=True):
    """What people are being reminded of, or have acknowledged."""

    trouble: OpenTrouble
    offers: list[Offer]


class Attention(msgspec.Struct, frozen=True, kw_only=True):
    """What is not well: the findings of `holdfast status`, the critical ones first."""

    findings: list[Finding]
    troubles: list[Trouble]


class View(msgspec.Struct, frozen=True, kw_only=True):
    """A part is None if it is unknown. The page keeps the names it had, and shows no state."""

    verdict: Verdict
    matrix: Matrix | None = None
    copies: list[Copy] | None = None
    layers: list[NodeHealth] | None = None
    attention: Attention | None = None
    incidents: list[IncidentLine] | None = None
    ages: dict[str, float] = {}
    """Seconds since each source was last heard."""


def view(known: Known, cluster: ClusterFile, now: float) -> View:
    """`now` in the monotonic seconds of `Heard.at`."""

    def fresh[T](name: str, heard: Heard[T] | None) -> T | None:
        return heard.value if heard and now - heard.at <= STALE_AFTER[name] else None

    sources = ((name, getattr(known, name)) for name in STALE_AFTER)
    ages = {name: round(now - heard.at, 1) for name, heard in sources if heard}
    record, status = fresh("record", known.record), fresh("status", known.status)
    incidents = record.incidents if record else None
    if status is None:
        text = "The state is unknown." if known.problem or known.status else "Asking the cluster…"
        unknown = Verdict(tone="unknown", text=text, detail=known.problem)
        return View(verdict=unknown, incidents=incidents, ages=ages)
    notices = fresh("notices", known.notices)
    found = [*findings(status), *(notices or ())]
    said = verdict(status, cluster, found, record.down_since if record else {})
    if notices is None and said.tone in ("ok", "note"):
        said = replace(
            said, tone="unknown", detail="whether a failure would be notified is not known yet"
        )
    return View(
        verdict=said,
        matrix=matrix(status, cluster, fresh("standbys", known.standbys)),
        copies=copies(status.volumes),
        layers=_layers(status, cluster, fresh("layers", known.layers) or {}),
        attention=Attention(
            findings=sorted(found, key=lambda one: (not one.command, not one.wrong)),
            troubles=list(_troubles(fresh("troubles", known.troubles) or [])),
        ),
        incidents=incidents,
        ages=ages,
    )


def _layers(
    status: StatusReply, cluster: ClusterFile, answers: Mapping[str, ObservationsReply]
) -> list[NodeHealth]:
    live = {
        node.node: answers.get(node.node)
        or ObservationsReply(node=node.node, problem="its probes have not been read lately")
        for node in status.nodes
        if node.state == "alive"
    }
    return layers.report(status, cluster, Scope(), live).nodes


def _troubles(troubles: list[OpenTrouble]) -> Iterator[Trouble]:
    for one in troubles:
        if one.waits or one.acknowledged:
            label = "Extend" if one.acknowledged else "Acknowledge"
            yield Trouble(
                trouble=one, offers=[offer(label, Action(kind="acknowledge", incident=one.key))]
            )
