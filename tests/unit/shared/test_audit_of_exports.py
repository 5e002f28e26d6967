"""The audit of an export covers all that its reader sees, also for earlier versions."""

import hashlib
import json
import lzma
from pathlib import Path

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.events import decode_envelope, encode_envelope, event_types
from holdfast.events.audit import Audit, Kind
from holdfast.events.audit.earlier import REWORDED
from holdfast.events.chain import head_after, summarise
from holdfast.events.envelope import SIGNING, SUMMARY_HASH, TOLD, compute_hash
from holdfast.keys.heads import ServiceKeys
from tests.support.forgery import replace
from tests.unit.shared.test_audit_of_heads import MONITOR, Cluster

RELEASED = Path(__file__).parents[2] / "released"
VERSION_1_0_0, VERSION_0_8_4, VERSION_0_1_0 = "239e8530", "1521b4b1", "892590f"
EDITS = {"text": "ordered by Ann", "severitytext": "notice", "severitynumber": 10, "group": "other"}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    return Cluster(tmp_path_factory.mktemp("keys"))


def exported(cluster):
    return [json.loads(encode_envelope(event)) for event in cluster.record]


def released(commit):
    lines = (RELEASED / commit / "record.jsonl").read_bytes().splitlines()
    return [json.loads(line) for line in lines]


def report(events, **basis):
    """Audit as `holdfast audit verify --file` does by default."""
    audit = Audit(**basis)
    for event in events:
        audit.add_raw(event if isinstance(event, bytes) else json.dumps(event).encode(), place="")
    return audit.report(signed=True, excuse_earlier=True)


def finds(events, cluster=None, **basis):
    if cluster is not None:
        basis = {"operators": [], "keys": cluster.keys, "heads": [cluster.memory()]}
    return {one.kind for one in report(events, **basis).findings}


def without_keys(event, names):
    return {name: value for name, value in event.items() if name not in names}


def test_an_unchanged_export_passes_only_with_keys_and_heads(cluster):
    assert finds(exported(cluster), cluster) == set()
    assert finds(exported(cluster)) == finds([]) == {Kind.UNSIGNED}


@pytest.mark.parametrize("name", TOLD)
def test_an_edited_summary_is_found_also_in_a_second_copy(cluster, name):
    first, *others = exported(cluster)
    edited = first | {name: EDITS[name]}
    assert finds([edited, *others], cluster) == {Kind.BAD_HASH}
    assert Kind.BAD_HASH in finds([first, *others, edited], cluster)


def test_an_event_cannot_be_made_to_pass_for_an_earlier_one(cluster):
    first, *others = exported(cluster)
    assert finds([without_keys(first, TOLD), *others], cluster) == {Kind.BAD_HASH}
    stripped = first | {"text": "", "data": without_keys(first["data"], [SUMMARY_HASH])}
    assert finds([stripped, *others], cluster) == {Kind.BAD_HASH}


def test_the_hash_is_the_one_that_version_1_1_0_computes(cluster):
    for event in exported(cluster):
        known = """specversion id source type subject time datacontenttype dataschema correlationid
            causationid sequence previoushash traceparent data"""
        hashed = msgspec.json.encode({name: event[name] for name in known.split()}, order="sorted")
        assert hashlib.sha256(hashed).hexdigest() == event["hash"]


@given(st.text(max_size=8), st.data())
def test_any_added_or_repeated_key_is_found(cluster, unknown, data):
    first, *others = exported(cluster)
    opening, known = data.draw(st.sampled_from([("{", first), ('"data": {', first["data"])]))
    key = data.draw(st.sampled_from([*known, f"x{unknown}"]))
    pair = f"{json.dumps(key)}: {json.dumps(known.get(key, 'ordered by Ann'))}, "
    edited = json.dumps(first).replace(opening, opening + pair, 1)
    assert finds([edited.encode(), *others], cluster) & {Kind.EDITED, Kind.BAD_HASH}


@pytest.mark.parametrize("name", SIGNING)
def test_text_in_a_signature_that_a_later_one_covers_is_found(cluster, name):
    first, *others = exported(cluster)
    assert finds([first | {name: "approved by Ann"}, *others], cluster) == {Kind.REWRITTEN}


@pytest.mark.parametrize(
    "record", sorted(RELEASED.glob("*/record.jsonl")), ids=lambda path: path.parent.name
)
def test_the_export_of_each_release_passes_without_keys_and_heads(record):
    assert finds(record.read_bytes().splitlines()) == set()


@pytest.mark.parametrize("name", TOLD)
def test_an_edited_summary_of_version_1_is_found(name):
    events = released(VERSION_1_0_0)
    index = max(at for at, one in enumerate(events) if one["type"] not in REWORDED)
    events[index][name] = EDITS[name]
    assert finds(reversed(events)) == {Kind.EDITED}


def test_an_edited_summary_of_an_older_version_is_reported_as_not_proved():
    events = released(VERSION_0_8_4)
    assert events[0]["id"] not in report(events).unproven_texts
    events[0]["text"] = EDITS["text"]
    assert events[0]["id"] in report(events).unproven_texts


def test_an_earlier_export_needs_signatures_if_its_version_made_them_or_keys_are_known():
    assert finds(without_keys(one, SIGNING) for one in released(VERSION_1_0_0)) == {Kind.UNSIGNED}
    assert finds(released(VERSION_0_1_0), keys=ServiceKeys({})) == {Kind.UNSIGNED}


def test_a_chain_verifies_across_an_upgrade(tmp_path):
    cluster = Cluster(tmp_path)
    earlier = decode_envelope(json.dumps(released(VERSION_1_0_0)[0]).encode(), place="")
    tip = cluster.tips[MONITOR]
    earlier = replace(
        earlier, source=MONITOR, sequence=f"{tip.sequence + 1:016}", previoushash=tip.hash
    )
    earlier = replace(earlier, hash=compute_hash(earlier), signature="", signaturekey="")
    cluster.record.append(earlier)
    cluster.tips[MONITOR] = head_after(earlier)
    cluster.emit(MONITOR)
    assert finds(exported(cluster), cluster) == set()


def test_exactly_the_types_that_are_listed_as_reworded_differ_from_version_1_1_0():
    """The file has what 1.1.0 derived from random data of each type. Without this test, a new
    wording would make the audit call genuine events edited."""
    differing = set()
    with lzma.open(Path(__file__).with_name("summaries_of_1_1_0.jsonl.xz")) as lines:
        for name, entity, data, summary in map(json.loads, lines):
            if summarise(msgspec.convert(data, event_types()[name]), entity) != summary:
                differing.add(name)
    assert differing == REWORDED, "list them in REWORDED of events/audit/earlier.py"
