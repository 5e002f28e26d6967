"""Checks the events of versions before 2.0.0, whose hash does not cover their summary.

The summary (`text`, severity and `group`) follows from the event's data, so it is derived again.
A difference proves a change only if the producer's version worded that type as this one does.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

from holdfast.events.audit.chains import Chain
from holdfast.events.audit.findings import Finding, Kind
from holdfast.events.chain import summarise
from holdfast.events.envelope import Envelope, stated_summary_hash, summary_of
from holdfast.events.registry import read
from holdfast.events.system import ServiceStarted

Version = tuple[int, ...]
SIGNED_SINCE = (0, 5)
SAME_WORDING_SINCE = (1, 0)
REWORDED: frozenset[str] = frozenset()
"""The types whose summary 1.0.0 or 1.1.0 derived differently, such as `holdfast.group_held.v1`."""


class _Difference(NamedTuple):
    source: str
    event: str
    hash: str
    comparable: bool
    blank: bool


class EarlierEvents:
    """Collects the events that have no `summary_hash`, and the versions that wrote them."""

    def __init__(self) -> None:
        self.count = 0
        self._versions: dict[str, Version] = {}
        """The producer's version, by the hash of an event."""
        self._differences: list[_Difference] = []

    def add(self, envelope: Envelope) -> None:
        """Take one event in, in any order."""
        if stated_summary_hash(envelope) is not None:
            return
        self.count += 1
        data, summary = read(envelope), summary_of(envelope)
        if isinstance(data, ServiceStarted):
            numbers = re.findall(r"[0-9]{1,9}", data.version)
            self._versions[envelope.hash] = tuple(map(int, numbers))
        if data is None or summary != summarise(data, envelope.subject):
            comparable = data is not None and envelope.type not in REWORDED
            blank = all(value is None for value in summary.values())
            self._differences.append(
                _Difference(envelope.source, envelope.id, envelope.hash, comparable, blank)
            )

    def trace_versions(self, chains: dict[str, Chain]) -> None:
        """Give each event the version of the last start in its chain. Call this after `add`."""
        for chain in chains.values() if self.count else ():
            for link in (link for number in sorted(chain) for link in chain[number]):
                if link.previous in self._versions:
                    self._versions.setdefault(link.hash, self._versions[link.previous])

    def predates_signatures(self, event_hash: str) -> bool:
        """Return whether a version wrote the event that could not sign it."""
        return self._versions.get(event_hash, SIGNED_SINCE) < SIGNED_SINCE

    def findings(self) -> Iterator[Finding]:
        """Yield a finding for each summary that its producer cannot have written."""
        for one in filter(self._is_edited, self._differences):
            detail = "its text, severity or group does not follow from its data"
            yield Finding(kind=Kind.EDITED, source=one.source, event=one.event, detail=detail)

    def unproven(self) -> list[str]:
        """Return the ids of the events whose summary may be edited, or just worded differently."""
        doubtful = (one for one in self._differences if not (one.blank or self._is_edited(one)))
        return list(dict.fromkeys(one.event for one in doubtful))

    def _is_edited(self, one: _Difference) -> bool:
        return one.comparable and self._versions.get(one.hash, ()) >= SAME_WORDING_SINCE
