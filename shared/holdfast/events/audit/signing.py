"""Verifies the producers' signatures, and compares the chains with the heads that places remember.

An event is signed if a chain of hashes leads to it from one that bears its producer's present key.
A former key may be in anybody's hands, so its signature counts only for a head that a place has
remembered: places remember only what was signed with a present key.
"""

from collections.abc import Iterable, Iterator

import msgspec

from holdfast.events.audit.chains import Chain, Link
from holdfast.events.audit.findings import Finding, Kind, loss_id
from holdfast.events.envelope import Envelope
from holdfast.keys.confirmation import fits
from holdfast.keys.heads import ServiceKeys, event_text, heads_text
from holdfast.wire.audit import Head, Heads


class Signing:
    """`keys`: None where they are not known; then any signature that fits counts."""

    def __init__(self, keys: ServiceKeys | None, memories: Iterable[Heads]) -> None:
        self._keys = keys
        self._signers: dict[str, str] = {}
        """By the hash of an event, the key whose signature fits it."""
        self._misfits: dict[str, Finding] = {}
        """By producer, the first signature that does not fit."""
        self._signed: set[str] = set()
        self._heads: set[Head] = set()
        self._vouched: set[str] = set()
        self.memories: list[Heads] = []
        """Those that are signed with a present key."""
        self._false: list[Finding] = []
        for memory in memories:
            self._add_memory(memory)

    def _add_memory(self, memory: Heads) -> None:
        if not fits(heads_text(memory), key=memory.key, signature=memory.signature):
            problem = "the heads were changed after they were signed"
        elif self._foreign(memory.source, memory.key) or not memory.source.endswith("/notifier"):
            problem = f"the heads are signed by {memory.key}, which is not that notifier's key"
        else:
            self._heads.update(memory.heads)
            if self._current(memory.source, memory.key):
                self.memories.append(memory)
                self._vouched.update(head.hash for head in memory.heads)
            return
        self._false.append(
            Finding(kind=Kind.FALSE_SIGNATURE, source=memory.source, event="", detail=problem)
        )

    def _current(self, source: str, key: str) -> bool:
        return self._keys is None or self._keys.current(source, key)

    def _foreign(self, source: str, key: str) -> bool:
        return not (self._current(source, key) or (self._keys and key in self._keys.former))

    def add(self, envelope: Envelope) -> None:
        """Take one event in. Every signature is verified, since no hash covers its fields."""
        key, signature = envelope.signaturekey or "", envelope.signature or ""
        if not (key or signature):
            return
        if fits(event_text(envelope.hash), key=key, signature=signature):
            self._signers.setdefault(envelope.hash, key)
        elif envelope.source not in self._misfits:
            detail = f"number {envelope.sequence.lstrip('0')} is not what its producer signed"
            self._misfits[envelope.source] = Finding(
                kind=Kind.REWRITTEN, source=envelope.source, event=envelope.id, detail=detail
            )

    def verify(self, chains: dict[str, Chain], ends: list[Head], *, begins: str) -> list[Finding]:
        """All that is wrong.

        `ends`: what acknowledgements name as left. `begins`: when the record begins, if older
        events were dropped.
        """
        findings = [*self._false, *self._misfits.values()]
        for source in sorted(chains):
            findings += self._verify_signatures(source, chains[source])
        for head in sorted({*self._heads, *ends}, key=msgspec.structs.astuple):
            findings += self._compare(head, chains.get(head.source, {}), begins)
        return findings

    def _verify_signatures(self, source: str, chain: Chain) -> Iterable[Finding]:
        """Go from the end, since a signature covers all before it. Report the earliest fault."""
        found = []
        for number in sorted(chain, reverse=True):
            for link in (one for one in chain[number] if one.hash_holds):
                if link.hash not in self._signed and (wrong := self._judge(source, link)):
                    kind = Kind.FALSE_SIGNATURE
                    found = [Finding(kind=kind, source=source, event=link.event, detail=wrong)]
                if link.hash in self._signed:
                    self._signed.add(link.previous)
        return found

    def _judge(self, source: str, link: Link) -> str:
        """What is wrong with the signature of an event. Notes the event if that counts."""
        if (key := self._signers.get(link.hash)) is None:
            return ""
        foreign, vouched = self._foreign(source, key), link.hash in self._vouched
        if foreign and not vouched:
            return f"number {link.sequence} is signed by {key}, which is not its producer's key"
        if self._current(source, key) or (vouched and not foreign):
            self._signed.add(link.hash)
        return ""

    def _compare(self, head: Head, chain: Chain, begins: str) -> Iterator[Finding]:
        there = chain.get(head.sequence, [])
        if any(link.hash == head.hash for link in there):
            return
        before = (link for number in chain if number < head.sequence for link in chain[number])
        if head.time <= begins and all(link.time > head.time for link in before):
            return  # dropped with the oldest events
        if any(link.event == head.event or link.hash not in self._signed for link in there):
            detail = f"number {head.sequence} is not the event that is remembered"
            yield Finding(kind=Kind.REWRITTEN, source=head.source, event=head.event, detail=detail)
            return
        yield Finding(
            kind=Kind.CUT_TAIL if chain else Kind.MISSING_PRODUCER,
            source=head.source,
            event=head.event,
            detail=f"number {head.sequence} of {head.time[:19]} is remembered, but is missing",
            loss=loss_id(head.source, head.hash),
        )

    def unsigned(self, chain: Chain) -> list[tuple[int, int]]:
        """After `verify`: the first and last number of each run of events that is not signed."""
        runs: list[tuple[int, int]] = []
        for number in sorted(chain):
            if any(link.hash not in self._signed for link in chain[number]):
                first = runs.pop()[0] if runs and runs[-1][1] == number - 1 else number
                runs.append((first, number))
        return runs

    def demand(self, ends: Iterable[Head]) -> Iterator[Finding]:
        """After `verify`: a finding for each end of a chain that is not signed."""
        for end in ends:
            if end.hash not in self._signed:
                yield Finding(
                    kind=Kind.UNSIGNED,
                    source=end.source,
                    event=end.event,
                    detail=f"no signature that counts covers its end, number {end.sequence}",
                    loss=loss_id(end.source, "unsigned", end.hash),
                )
