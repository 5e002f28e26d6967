"""Signatures and remembered heads: what they expose, and what an acknowledgement covers."""

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.console.provision.operators import new_seed
from holdfast.events import ChainHead, Draft, seal
from holdfast.events.audit import Audit, Kind
from holdfast.events.audit.verify import OUT_OF_ORDER
from holdfast.events.chain import head_after
from holdfast.events.envelope import compute_hash
from holdfast.events.signatures import RequestProof
from holdfast.events.system import ServiceStopped
from holdfast.keys.confirmation import signed_with
from holdfast.keys.heads import (
    MOST_BRANCHES,
    MOST_HEADS,
    ServiceKeys,
    remember,
    signed_event,
    signed_heads,
)
from holdfast.keys.proofs import request_text
from holdfast.keys.signed_list import public_key
from holdfast.wire.audit import Head, Heads, LossRequest
from holdfast.wire.changes import request_event
from tests.support.forgery import cut, replace, rewritten, without

MONITOR, NOTIFIER = "/c/beta/monitor", "/c/witness/notifier"


class Cluster:
    """Two producers, of which one remembers the heads."""

    def __init__(self, folder):
        self.folder, self.record, self.heads, self.tips, self.ticks = folder, [], [], {}, 0
        self.keys = ServiceKeys({})
        for name in ("operator", "stranger"):
            (folder / name).write_bytes(new_seed())
        for source in (NOTIFIER, MONITOR):
            self.rotate(source)
            self.emit(source, 5)

    def seed(self, source):
        return self.folder / source.rpartition("/")[2]

    def rotate(self, source):
        _, _, place, service = source.split("/")
        self.seed(source).write_bytes(new_seed())
        register = self.keys.register | {f"{service}@{place}": public_key(self.seed(source))}
        former = {*self.keys.former, *self.keys.register.values()} - {*register.values()}
        self.keys = ServiceKeys(register, frozenset(former))

    def emit(self, source, count=1, *, seed=None, signed=True, data=None, cause=None):
        """One batch. With another `seed`, no place remembers it."""
        for left in reversed(range(count)):
            self.ticks += 1
            data = data or ServiceStopped(service="monitor", place="beta", reason="")
            event, self.tips[source] = seal(
                Draft(id=f"{self.ticks:06}", data=data, entity="node/beta", cause=cause),
                self.tips.get(source, ChainHead()),
                source=source,
                time=f"2026-01-01T00:00:00.{self.ticks:06}Z",
            )
            if signed and not left:
                event = signed_event(event, seed or self.seed(source))
                if not seed:
                    self.heads = remember(self.heads, _head(event))
            self.record.append(event)

    def memory(self, seed=None):
        memory = Heads(source=NOTIFIER, time="now", nonce="", whole=True, heads=self.heads)
        return signed_heads(memory, seed or self.seed(NOTIFIER))

    def report(self, record=None, *, heads=None, whole=True, **demands):
        audit = Audit(
            whole=whole,
            operators=[public_key(self.folder / "operator")],
            keys=self.keys,
            heads=[self.memory()] if heads is None else heads,
        )
        for event in self.record if record is None else record:
            audit.add(event)
        return audit.report(**demands)

    def finds(self, *record, **options):
        return {one.kind for one in self.report(*record, **options).findings}

    def acknowledge(self, by="operator"):
        report = self.report(signed=True)
        losses = [one.loss for one in report.losses()]
        ends = [end for one in report.producers if one.source == MONITOR for end in one.ends]
        request = LossRequest(
            operator="root", places=["beta"], reason="disk", losses=losses, ends=ends
        )
        body, once = msgspec.json.encode(request), str(self.ticks)
        key, signature = signed_with(
            self.folder / by, lambda k: request_text("c", "", once, k, body)
        )
        proof = RequestProof(
            key=key, signer=by, subject="", challenge=once, body=body.decode(), signature=signature
        )
        self.emit(NOTIFIER, data=request_event(replace(request, proof=proof)))


def _head(event):
    number = int(event.sequence)
    return Head(
        source=event.source, sequence=number, hash=event.hash, event=event.id, time=event.time
    )


@pytest.fixture
def cluster(tmp_path):
    return Cluster(tmp_path)


def test_the_last_signature_covers_what_an_earlier_version_wrote(cluster):
    cluster.emit(MONITOR, 3, signed=False)
    report = cluster.report()
    assert report.passed
    assert [one.unsigned for one in report.producers] == [[(6, 8)], []]
    assert cluster.finds(signed=True) == {Kind.UNSIGNED}
    cluster.emit(MONITOR)
    assert cluster.finds(signed=True) == set()


def test_a_chain_that_was_hashed_anew_is_found_whatever_became_of_its_signatures(cluster):
    kept = rewritten(cluster.record, MONITOR)
    assert cluster.finds(kept, heads=[]) == {Kind.REWRITTEN}
    stripped = rewritten(cluster.record, MONITOR, strip=True)
    assert cluster.finds(stripped) == {Kind.REWRITTEN}
    assert cluster.finds(stripped, heads=[], signed=True) == {Kind.UNSIGNED}
    for seed in (cluster.folder / "stranger", cluster.seed(NOTIFIER)):
        anew = rewritten(cluster.record, MONITOR, seed=seed)
        assert cluster.finds(anew, heads=[]) == {Kind.FALSE_SIGNATURE}
    stolen = rewritten(cluster.record, MONITOR, seed=cluster.seed(MONITOR))
    assert cluster.finds(stolen) == {Kind.REWRITTEN}


def test_a_cut_tail_and_a_missing_producer_are_found(cluster):
    assert cluster.finds(cut(cluster.record, MONITOR)) == {Kind.CUT_TAIL}
    assert cluster.finds(without(cluster.record, MONITOR)) == {Kind.MISSING_PRODUCER}
    assert cluster.finds([]) == {Kind.MISSING_PRODUCER}


def test_heads_that_were_edited_to_fit_are_found(cluster):
    record, genuine = without(cluster.record, MONITOR), cluster.memory()
    cluster.heads = cluster.heads[:1]
    for memory in (
        replace(genuine, heads=cluster.heads),
        replace(genuine, whole=False),
        cluster.memory(cluster.folder / "stranger"),
        signed_heads(replace(genuine, source=MONITOR), cluster.seed(MONITOR)),
    ):
        assert cluster.finds(record, heads=[memory]) == {Kind.FALSE_SIGNATURE}
    assert cluster.finds(record, heads=[], signed=True) == {Kind.UNSIGNED}


def test_a_former_key_counts_only_for_what_was_remembered_in_its_time(cluster):
    stolen = cluster.folder / "stolen"
    stolen.write_bytes(cluster.seed(MONITOR).read_bytes())
    cluster.rotate(MONITOR)
    cluster.rotate(NOTIFIER)
    assert cluster.finds(signed=True) == set()
    assert cluster.finds(rewritten(cluster.record, MONITOR, seed=stolen)) == {Kind.REWRITTEN}
    cluster.emit(MONITOR, 2, seed=stolen)
    assert cluster.report().producers[0].unsigned == [(6, 7)]


def test_whatever_retention_drops_is_no_finding_also_after_lost_disks(cluster):
    cluster.tips[MONITOR] = head_after(cluster.record[-3])
    cluster.emit(MONITOR, 4)
    del cluster.tips[MONITOR]
    cluster.acknowledge()
    for length in (2, 3, 4):
        cluster.emit(MONITOR, length)
        cluster.acknowledge()
        for dropped in range(1, len(cluster.record)):
            assert cluster.finds(cluster.record[dropped:], whole=False) == set(), dropped
    assert cluster.finds(cut(cluster.record[3:], NOTIFIER), whole=False) >= {Kind.CUT_TAIL}
    rest = cluster.record[3:]
    assert cluster.finds(rest, whole=False, signed=True) == set()
    assert cluster.finds(rest, whole=False, signed=True, least_size=10**6) == {Kind.UNSIGNED}


def test_a_full_record_may_begin_with_an_event_that_was_stored_late(cluster):
    late = cluster.record[4]
    cluster.emit(NOTIFIER, cause=cluster.record[-1].id)
    assert cluster.finds([late, cluster.record[-1]], whole=False) == set()


def test_a_full_record_misses_a_producer_that_spoke_after_its_beginning(cluster):
    cluster.emit(NOTIFIER, OUT_OF_ORDER)
    cluster.emit(MONITOR)
    cluster.emit(NOTIFIER)
    rest = without(cluster.record[1:], MONITOR)
    assert cluster.finds(rest, whole=False) == {Kind.MISSING_PRODUCER}


def test_a_full_record_hides_no_gap_by_its_order(cluster):
    *before, _, last = cluster.record[1:]
    assert cluster.finds([last, *before], whole=False) >= {Kind.GAP}


def test_an_acknowledgement_covers_one_lost_disk_and_not_the_next(cluster):
    cluster.emit(MONITOR, signed=False)
    for _ in range(2):
        del cluster.tips[MONITOR]
        cluster.emit(MONITOR, 2)
        assert cluster.finds() == {Kind.SECOND_BEGINNING}
        cluster.acknowledge()
        cluster.emit(MONITOR, 9)
        assert cluster.finds(signed=True) == set()
    assert all(one.ok for one in cluster.report().producers)


def test_the_end_of_a_lost_chain_stays_remembered(cluster):
    end = cluster.record[-1]
    del cluster.tips[MONITOR]
    for _ in range(8):
        cluster.emit(MONITOR)
    cluster.acknowledge()
    assert cluster.finds([one for one in cluster.record if one is not end]) == {Kind.CUT_TAIL}


def test_an_acknowledged_tail_may_become_a_gap_but_may_not_grow(cluster):
    cluster.record = cut(cluster.record, MONITOR, 2)
    cluster.acknowledge()
    shorter = cut(cluster.record, MONITOR)
    assert cluster.finds() == set()
    assert cluster.finds(shorter) == {Kind.CUT_TAIL}
    cluster.emit(MONITOR)
    assert cluster.finds() == set()
    assert cluster.finds([*shorter, cluster.record[-1]]) == {Kind.CUT_TAIL}
    assert cluster.finds(rewritten(cluster.record, MONITOR, strip=True)) == {Kind.REWRITTEN}


def test_a_cause_that_was_lost_may_be_named_later_but_no_later_one_may_be_missing(cluster):
    lost = cluster.record.pop()
    cluster.acknowledge()
    cluster.emit(MONITOR, cause=lost.id)
    assert cluster.finds() == set()
    cluster.emit(MONITOR, cause="999999")
    assert cluster.finds() == {Kind.ORPHAN}


def test_a_broken_link_is_a_loss_only_beside_a_signed_branch(cluster):
    event = cluster.record[-3]
    replaced = replace(event, subject="node/other")
    cluster.record[-3] = replace(replaced, hash=compute_hash(replaced))
    assert [one.kind for one in cluster.report().findings] == [Kind.BROKEN_LINK]
    assert cluster.report().losses() == []
    del cluster.record[-5:-2], cluster.tips[MONITOR]
    cluster.emit(MONITOR, 3)
    assert Kind.BROKEN_LINK in cluster.finds()
    cluster.acknowledge()
    assert cluster.finds() == set()


def test_no_stranger_acknowledges(cluster):
    cluster.record = cut(cluster.record, MONITOR)
    cluster.acknowledge(by="stranger")
    assert cluster.finds() == {Kind.CUT_TAIL, Kind.UNPROVEN_WORD}


def test_a_rewritten_chain_cannot_be_acknowledged(cluster):
    cluster.record = rewritten(cluster.record, MONITOR, strip=True)
    cluster.acknowledge()
    assert cluster.finds() == {Kind.REWRITTEN}


@given(st.lists(st.integers(1, 20), min_size=1))
def test_the_latest_head_is_remembered_whatever_is_published_again(numbers):
    seen = [
        Head(source=MONITOR, sequence=number, hash=str(at), event="", time=f"{at:05}")
        for at, number in enumerate(numbers)
    ]
    heads = []
    for head in seen:
        heads = remember(heads, head)
    for head in seen:
        heads = remember(heads, head)
        assert seen[-1] in heads
        assert len(heads) <= MOST_BRANCHES


def test_the_oldest_heads_make_room_for_new_producers(cluster):
    for number in range(MOST_HEADS + 1):
        head = replace(cluster.heads[0], source=f"/c/host-{number}/monitor")
        cluster.heads = remember(cluster.heads, head)
    assert cluster.heads[-1] == head
    assert len(cluster.heads) == MOST_HEADS
