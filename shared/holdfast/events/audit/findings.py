"""What an audit may find, and the form in which it says so."""

import hashlib
from enum import StrEnum

import msgspec

from holdfast.wire.audit import Head


class Kind(StrEnum):
    """What is wrong. Each has a cure in `CURES`."""

    BAD_HASH = "bad_hash"
    BROKEN_LINK = "broken_link"
    GAP = "gap"
    FORK = "fork"
    SECOND_BEGINNING = "second_beginning"
    UNREADABLE = "unreadable"
    ORPHAN = "orphan"
    ROOTLESS = "rootless"
    CYCLE = "cycle"
    SAME_ID = "same_id"
    UNPROVEN_WORD = "unproven_word"
    UNEXPLAINED_CONFIGURATION = "unexplained_configuration"
    REWRITTEN = "rewritten"
    CUT_TAIL = "cut_tail"
    MISSING_PRODUCER = "missing_producer"
    FALSE_SIGNATURE = "false_signature"
    UNSIGNED = "unsigned"
    EDITED = "edited"


def loss_id(*facts: str) -> str:
    """The name under which a loss is acknowledged. Acknowledgements on record depend on it."""
    return hashlib.sha256(msgspec.json.encode(facts)).hexdigest()[:32]


class Finding(msgspec.Struct, frozen=True, kw_only=True):
    """One thing that should not be. `source` is the producer, `event` the id it is about."""

    kind: Kind
    source: str
    event: str
    detail: str
    loss: str = ""
    """Stays the same when the loss shows in another way, as when a cut tail becomes a gap.
    Of an orphan: the missing event's id."""


class Acknowledged(msgspec.Struct, frozen=True, kw_only=True):
    """An operator's acknowledgement on the record, and the findings that it covers."""

    operator: str
    time: str
    reason: str
    findings: list[Finding]


class Producer(msgspec.Struct, frozen=True, kw_only=True):
    """One producer's part of the record. `repeated` counts copies, which at-least-once allows."""

    source: str
    events: int
    repeated: int
    first: str
    last: str
    ok: bool
    unsigned: list[tuple[int, int]] = []
    """The first and last number of each run of events that no signature covers."""
    ends: list[Head] = []
    """The events that no other follows: the last one, and those before a gap or on a lost disk."""


class Report(msgspec.Struct, frozen=True, kw_only=True):
    """The result of an audit. It passes if there is no finding.

    `whole` is False if the record was full and its oldest events are gone; the rest is verified.
    """

    events: int
    whole: bool
    incidents: int
    producers: list[Producer]
    findings: list[Finding]
    words: int = 0
    """Operators' words whose signatures fit."""
    operators_known: bool = True
    """Whether their keys could be compared with those of the cluster's operators."""
    keys_known: bool = False
    """Whether the producers' keys could be compared with those of the cluster's services."""
    heads: dict[str, str] = {}
    """The places whose remembered heads were compared and count, each with their time."""
    acknowledged: list[Acknowledged] = []
    size: int = 0
    """Bytes that were read."""
    unproven_texts: list[str] = []
    """The ids of earlier versions' events whose text, severity or group cannot be confirmed."""

    @property
    def passed(self) -> bool:
        """Whether the record proves itself."""
        return not self.findings

    def losses(self) -> list[Finding]:
        """The findings that a lost or restored disk can explain, and an operator acknowledge."""
        changed = {one.source for one in self.findings if one.kind is Kind.REWRITTEN}
        # If all is signed, a broken link is a gap whose numbers another branch of the chain has.
        signed = {one.source for one in self.producers if not one.unsigned}
        return [
            one
            for one in self.findings
            if one.loss and one.source not in changed
            if one.kind is not Kind.BROKEN_LINK or one.source in signed
        ]


_ACKNOWLEDGE = "`holdfast audit acknowledge PLACE --reason TEXT`"
CURES = {
    Kind.BAD_HASH: "this event was changed after it was produced: restore the stream's backup",
    Kind.BROKEN_LINK: "an event before it was replaced: restore the stream's backup",
    Kind.GAP: "events are missing: if the place was down, audit again once it has published its"
    f" spool; else they were removed. For a lost disk: {_ACKNOWLEDGE}",
    Kind.FORK: "two events claim one place in the chain: if the place was restored from a backup,"
    f" run {_ACKNOWLEDGE}; else find the second writer with this identity",
    Kind.SECOND_BEGINNING: "the producer lost its state folder and began a new chain; if its"
    f" place lost its disk, run {_ACKNOWLEDGE}; else find out why",
    Kind.UNREADABLE: "something other than a Holdfast service published it: check the permissions",
    Kind.ORPHAN: "the event it refers to is not in the record: if its producer was down, audit"
    " again once it has published its spool",
    Kind.ROOTLESS: "an action without a signal or request behind it: report this as a bug",
    Kind.CYCLE: "causes cannot form a circle: some event was forged",
    Kind.UNPROVEN_WORD: "the operator's signature cannot be verified: ask the operator, and see "
    "whether `holdfast operator list` knows the key",
    Kind.UNEXPLAINED_CONFIGURATION: "it bypassed `holdfast config apply`, unless its request is "
    "still in a spool or the record was lost: read `holdfast config show --unverified`, remove "
    "the key if its holder did not sign it, and apply a changed file",
    Kind.SAME_ID: "two different events carry one id: some event was forged",
    Kind.REWRITTEN: "the chain was changed at or before this event, and hashed anew: compare it "
    "with an earlier export, and find out who could write the bus's store or this file",
    Kind.CUT_TAIL: "the chain's last events were removed, or the export is older than the heads. "
    f"If the bus's store was lost: {_ACKNOWLEDGE}",
    Kind.MISSING_PRODUCER: "all its events were removed, or the export is only a part of the "
    f"record. If the bus's store was lost: {_ACKNOWLEDGE}",
    Kind.FALSE_SIGNATURE: "it was forged, unless your public_keys.json and pins.json are older "
    "than the record: copy both from the folder of `holdfast init`",
    Kind.UNSIGNED: "a proof is missing, which --no-signed accepts. For a file, give --heads and "
    "--secrets. For the cluster, audit again when `holdfast status` is healthy. For a place that "
    f"was removed or lost: {_ACKNOWLEDGE}",
    Kind.EDITED: "this event was edited outside its hash: export the log again, and find out who "
    "could write the bus's store or this file",
}
"""What an operator does about each kind."""
