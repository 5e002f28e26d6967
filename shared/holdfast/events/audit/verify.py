"""The whole audit of a record, one event at a time, so that no record is too long for it."""

from collections.abc import Collection, Iterable, Iterator

from holdfast.events.audit.causes import Causes
from holdfast.events.audit.chains import Chains
from holdfast.events.audit.earlier import EarlierEvents
from holdfast.events.audit.findings import Acknowledged, Finding, Kind, Report
from holdfast.events.audit.signing import Signing
from holdfast.events.audit.stray_keys import describe_stray_key
from holdfast.events.audit.words import Words
from holdfast.events.envelope import Envelope, MalformedEvent, decode_envelope
from holdfast.keys.heads import ServiceKeys, place_of
from holdfast.keys.operators import Operators
from holdfast.structs import replace
from holdfast.wire.audit import Heads, LossRequest

OUT_OF_ORDER = 1000
"""A producer may store its events late, so a dropped event can be newer than the first that is
left. The newest among this many first events counts as the beginning of the record."""


class Audit:
    """Feed it every message of the record, then ask for the report.

    `whole` is False for a record that was full and dropped its oldest events: then chains may
    begin late and causes may be older than the first events fed, which must be the first stored.
    `operators` is their list, or just their public keys; None: they are not known here, and
    whose the keys are that signed is left open. `keys` is the same for the producers.
    `heads` is what places remembered before the record was read.
    """

    def __init__(
        self,
        *,
        whole: bool = True,
        operators: Operators | Collection[str] | None = None,
        keys: ServiceKeys | None = None,
        heads: Iterable[Heads] = (),
    ) -> None:
        self.events = 0
        self._whole = whole
        self._oldest = self._begins = ""
        self._size = 0
        self._keys_known = keys is not None
        self._signing = Signing(keys, heads)
        self._chains = Chains()
        self._causes = Causes()
        self._operators_known = operators is not None
        self._words = Words(operators)
        self._earlier = EarlierEvents()
        self._unreadable: list[Finding] = []
        self._edited: list[Finding] = []

    def add_raw(self, raw: bytes, *, place: str) -> None:
        """Take one stored message in. `place` says where it stood; nonsense is a finding."""
        self._size += len(raw)
        try:
            envelope = decode_envelope(raw, place=place)
        except MalformedEvent as error:
            self.events += 1
            self._unreadable.append(
                Finding(kind=Kind.UNREADABLE, source=place, event="", detail=error.problem)
            )
            return
        self.add(envelope)
        if detail := describe_stray_key(raw):
            self._edited.append(
                Finding(kind=Kind.EDITED, source=envelope.source, event=envelope.id, detail=detail)
            )

    def add(self, envelope: Envelope) -> None:
        """Take one event in, in any order."""
        self.events += 1
        if not self._whole and self.events <= OUT_OF_ORDER:
            self._oldest = max(self._oldest, envelope.id)
            self._begins = max(self._begins, envelope.time)
        self._chains.add(envelope)
        self._signing.add(envelope)
        self._causes.add(envelope)
        self._words.add(envelope)
        self._earlier.add(envelope)

    def explain(self, number: int, digest: str, doubt: str = "") -> None:
        """After the last event: this configuration is in use, so a request must have led to it.

        `doubt`: what is wrong with its own signature.
        """
        self._words.explain(number, digest, doubt, whole=self._whole)

    def report(
        self, *, signed: bool = False, least_size: int = 0, excuse_earlier: bool = False
    ) -> Report:
        """What the record proves, and what it does not.

        `signed`: what cannot be proved is a finding. So is then a record that is not whole,
        although it has fewer bytes than `least_size`.
        `excuse_earlier`: a record that only versions before 2.0.0 wrote needs no keys or heads,
        since they demanded none. If neither is known, it needs only the signatures that they made.
        """
        producers, broken = self._chains.verify(whole=self._whole)
        chains, gaps = self._chains.links, {one.loss for one in broken} - {""}
        ends = [end for _, _, request in self._words.losses for end in request.ends]
        compared = self._signing.verify(chains, ends, begins=self._begins)
        broken += [one for one in compared if one.loss not in gaps]
        self._earlier.trace_versions(chains)
        broken += [*self._edited, *self._earlier.findings()]
        findings = self._unreadable + broken + self._causes.verify(oldest=self._oldest)
        findings += self._words.findings
        if signed:
            excused = excuse_earlier and 0 < self._earlier.count == self.events
            findings += self._unproven(least_size, excused=excused)
            ends = [end for one in producers for end in one.ends]
            if excused and not (self._keys_known or self._signing.memories):
                ends = [end for end in ends if not self._earlier.predates_signatures(end.hash)]
            findings += self._signing.demand(ends)
        findings, acknowledged = self._acknowledge(findings)
        unsound = {one.source for one in set(broken).intersection(findings)}
        return Report(
            events=self.events,
            whole=self._whole,
            incidents=self._causes.incidents,
            producers=[
                replace(
                    one,
                    ok=one.source not in unsound,
                    unsigned=self._signing.unsigned(chains[one.source]),
                )
                for one in producers
            ],
            findings=findings,
            words=self._words.verified,
            operators_known=self._operators_known,
            keys_known=self._keys_known,
            heads={place_of(one.source): one.time for one in self._signing.memories},
            acknowledged=acknowledged,
            size=self._size,
            unproven_texts=self._earlier.unproven(),
        )

    def _unproven(self, least_size: int, *, excused: bool) -> Iterator[Finding]:
        lacks = {
            "the public keys of its producers are not known here": not self._keys_known,
            "the public keys of the operators are not known here": not self._operators_known,
            "no place's heads with a present key were compared": not self._signing.memories,
        }
        details = [detail for detail, lacking in lacks.items() if lacking and not excused]
        if not self._whole and self._size < least_size:
            details.append("its oldest events are gone, although it is not full")
        for detail in details:
            yield Finding(kind=Kind.UNSIGNED, source="the record", event="", detail=detail)

    def _acknowledge(self, findings: list[Finding]) -> tuple[list[Finding], list[Acknowledged]]:
        """The findings that remain, and the acknowledgements."""
        acknowledged = []
        for event, operator, request in self._words.losses:
            covered = [one for one in findings if _covers(request, event.id, one)]
            findings = [one for one in findings if one not in covered]
            acknowledged.append(
                Acknowledged(
                    operator=operator, time=event.time, reason=request.reason, findings=covered
                )
            )
        return findings, acknowledged


def _covers(request: LossRequest, recorded_as: str, finding: Finding) -> bool:
    """Services go on naming an event as a cause after it was lost. Ids sort by their time."""
    named_later = finding.kind is Kind.ORPHAN and finding.loss < recorded_as < finding.event
    return bool(finding.loss) and (finding.loss in request.losses or named_later)
