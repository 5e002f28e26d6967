"""What a notifier knows of the cluster's troubles. All of it follows from the record.

A fault is one thing that is wrong. A trouble is the faults that people hear of together. Times are
seconds since 1970 by this machine's clock; `times.py` must know each field that holds one.
"""

from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Literal

import msgspec

from holdfast.events import Envelope
from holdfast.timing import Clocks
from holdfast.wire.notifier import Acknowledgement

Kind = Literal["outage", "host", "signal", "copy", "blocked", "request", "channel", "news"]
_LAST_TIME = 2.0**37
"""Seconds since 1970 that are still a date."""


class Outage(msgspec.Struct, kw_only=True):
    """The course of one group's incident."""

    state: str
    source: str = ""
    target: str = ""
    cause: str = ""
    trace: str = ""
    decided: bool = False
    """The leader has acted: it is more than a restart by recovery."""
    lasted: float = 0.0


class Fault(msgspec.Struct, kw_only=True):
    """One thing that is or was wrong."""

    name: str
    kind: Kind
    text: str
    since: float
    settle: float | None
    """Seconds for which it must last before people hear of it; None: they never do."""
    news: str = ""
    """People hear once of each such name. Faults that say the same have the same."""
    node: str = ""
    group: str = ""
    volume: str = ""
    channel: str = ""
    probe: str = ""
    critical: bool = False
    """A person is needed."""
    critical_since: float = 0.0
    command: str = ""
    note: str = ""
    reporter: str = ""
    """The source of its signal."""
    doubted: float | None = None
    """When its reporter began anew, which forgets what it has reported."""
    over: float | None = None
    ending: str = ""
    matured: bool = False
    """It was due to be told when it ended."""
    outage: Outage | None = None


class Trouble(msgspec.Struct, kw_only=True):
    """One thread of messages."""

    key: str
    topic: str
    """Faults with the same topic that begin together are one trouble."""
    entity: str
    incident: str
    """The correlation id of the event that opened it."""
    since: float
    faults: dict[str, Fault] = {}
    incidents: list[str] = []
    """The keys of the groups' incidents in it."""
    told: int = 0
    told_at: float = 0.0
    covered: list[str] = []
    """The `news` of faults that people have heard."""
    acknowledged: Acknowledgement | None = None

    def open(self) -> list[Fault]:
        """The faults that have not ended."""
        return [fault for fault in self.faults.values() if fault.over is None]


class Issued(msgspec.Struct, kw_only=True):
    """One `notice_issued` of the record."""

    notice: str
    key: str
    final: bool
    at: float
    void: bool = False
    """It repeats another, comes after the end of its trouble, or was sent without the record."""
    done: list[str] = []
    """The channels that took it, or for which it was given up."""
    reached: dict[str, list[str]] = {}
    """By channel, the recipients that have it while others still wait."""


class Absence(msgspec.Struct, kw_only=True):
    """A host that is not heard."""

    explained: bool = False
    """An incident tells of it."""


class Move(msgspec.Struct, kw_only=True):
    """A decision that is being carried out."""

    source: str
    target: str
    incident: str


class Copies(msgspec.Struct, kw_only=True):
    """The copies of one volume."""

    were_in_sync: list[str] = []
    catching_up: list[str] = []
    reasons: dict[str, str] = {}


class Leader(msgspec.Struct, kw_only=True):
    """The decider that was elected last."""

    source: str
    term: int
    since: float


class Companion(msgspec.Struct):
    """An event whose alert lasts as long as one of some faults, beside that fault's own alert."""

    envelope: Envelope
    faults: list[str]
    at: float
    attached: bool = False
    """One of the faults has been open since the event."""


class Knowledge(msgspec.Struct, kw_only=True):
    """Everything that decides what people are told."""

    began: float
    """What ended before this is history, and is not told."""
    clocks: Clocks | None = None
    """The reading of the clocks with which all these times agree."""
    read_at: float = 0.0
    """Every event that the record had at this time has been read."""
    troubles: dict[str, Trouble] = {}
    issued: dict[str, Issued] = {}
    """By the event's id."""
    absent: dict[str, Absence] = {}
    leader: Leader | None = None
    maintenance: dict[str, float | None] = {}
    """When each expires, by its entity such as `node/alpha`; `cluster` for all."""
    returned: dict[str, float] = {}
    """When a host was heard again, by its name, or a maintenance ended, by its entity."""
    stopped: list[str] = []
    """The services that were stopped in order, as entities."""
    moves: dict[str, Move] = {}
    copies: dict[str, Copies] = {}
    alerts: dict[str, Envelope] = {}
    """By a fault's name, the event that stands for it in Alertmanager."""
    companions: dict[str, Companion] = {}

    def in_maintenance(self, entity: str, now: float) -> bool:
        """Whether work on the entity is announced."""
        until = self.maintenance.get(entity, now)
        return until is None or now < until

    def faults(self) -> Iterator[Fault]:
        """The faults that have not ended."""
        return (fault for trouble in self.troubles.values() for fault in trouble.open())

    def fault(self, name: str) -> Fault | None:
        """The fault of this name that has not ended."""
        return next((fault for fault in self.faults() if fault.name == name), None)


def seconds_of(time: str, otherwise: float) -> float:
    """An RFC 3339 time as seconds since 1970."""
    try:
        return datetime.fromisoformat(time).timestamp()
    except ValueError, OverflowError:
        return otherwise


def time_of(seconds: float) -> str:
    """Seconds since 1970 as an RFC 3339 time."""
    date = datetime.fromtimestamp(min(max(0.0, seconds), _LAST_TIME), UTC)
    return date.isoformat("T", "seconds").replace("+00:00", "Z")
