"""The audit compares each recorded request with the list of operators."""

from datetime import UTC, datetime
from pathlib import Path

import msgspec
import pytest

from holdfast.applied.signed import sign
from holdfast.events import ChainHead, Draft, Envelope, seal
from holdfast.events.audit.words import Words
from holdfast.events.registry import EventData
from holdfast.events.signatures import RequestProof
from holdfast.events.system import ConfigurationRefused, OperatorRequest
from holdfast.failover_decider.core.requests.configuration import requested
from holdfast.keys import proofs
from holdfast.keys.confirmation import signed_with
from holdfast.keys.operators import SHARED, Operator, Operators
from holdfast.structs import replace
from holdfast.wire import GroupRequest
from holdfast.wire.changes import request_event
from tests.support.cluster_file import write_seed

JANUARY, MAY, JUNE, JULY = (f"2026-0{month}-01T12:00:00+00:00" for month in (1, 5, 6, 7))
STOP = GroupRequest(action="stop", group="shop", operator="")


@pytest.fixture
def words(tmp_path: Path) -> Words:
    ann, shared = (write_seed(tmp_path, name) for name in ("ann", SHARED))
    write_seed(tmp_path, "eve")
    hers = Operator(name="ann", key=ann, added_at=MAY, retired=True, retired_at=JUNE)
    return Words(Operators(operators=[hers, Operator(name=SHARED, key=shared)]))


def recorded(data: EventData, at: str = JUNE, id: str = "e", cause: str | None = None) -> Envelope:
    draft = Draft(id=id, data=data, entity="group/shop", incident=cause, cause=cause)
    return seal(draft, ChainHead(), source="/demo/beta/failover_decider", time=at)[0]


def stop(seed: Path, name: str, request: GroupRequest = STOP) -> OperatorRequest:
    body = msgspec.json.encode(request)
    key, signature = signed_with(seed, lambda k: proofs.request_text("demo", "s", "c", k, body))
    proof = RequestProof(
        key=key, signer=name, subject="s", challenge="c", body=body.decode(), signature=signature
    )
    return replace(request_event(request), operator=name, proof=proof)


@pytest.mark.parametrize(
    ("key", "name", "at", "why"),
    [
        ("ann", "ann", JUNE, ""),
        ("ann", "ann", JULY, "was retired"),
        ("ann", "ann", "at no time", "was retired"),
        ("ann", "bob", JUNE, "is that of ann"),
        (SHARED, "ann (shared key)", JUNE, ""),
        (SHARED, "ann", JUNE, "is that of shared"),
        ("eve", "eve", JUNE, "not an operator's key"),
        ("", "ann", JUNE, "no signature"),
        ("", "ann", JANUARY, ""),
        ("", "root", JUNE, ""),
    ],
)
def test_whose_request_it_is(
    words: Words, tmp_path: Path, key: str, name: str, at: str, why: str
) -> None:
    unsigned = replace(request_event(STOP), operator=name)
    words.add(recorded(stop(tmp_path / f"{key}.nk", name) if key else unsigned, at))
    assert [why in one.detail for one in words.findings] == [True] * bool(why)
    assert words.verified == (bool(key) and not why)


def test_a_reboot_is_recorded_as_asked_for_only_if_that_was_signed(tmp_path: Path) -> None:
    write_seed(tmp_path, "ann")
    move = replace(STOP, action="switchover")
    live, offline = (
        stop(tmp_path / "ann.nk", "ann", one) for one in (move, replace(move, offline=True))
    )
    assert offline.arguments == {"offline": "yes"}
    by_an_earlier_leader = replace(offline, arguments={})
    forged = replace(live, arguments=offline.arguments)
    events = (offline, by_an_earlier_leader, forged)
    assert [bool(proofs.problem(one, "demo", "group/shop")) for one in events] == [0, 0, 1]


def test_a_signature_proves_one_event_as_it_is(words: Words, tmp_path: Path) -> None:
    data = stop(tmp_path / "ann.nk", "ann")
    for id, one in (("a", data), ("a", data), ("b", data), ("c", replace(data, request="start"))):
        words.add(recorded(one, id=id))
    assert [one.event for one in words.findings] == ["b", "c"]


@pytest.mark.parametrize(
    ("number", "refused", "whole", "explained"),
    [
        (5, False, True, True),
        (5, True, True, False),
        (6, False, False, False),
        (4, False, True, False),
        (4, False, False, True),
    ],
)
def test_the_configuration_in_use_needs_an_accepted_request(
    words: Words, tmp_path: Path, number: int, refused: bool, whole: bool, explained: bool
) -> None:
    asked = sign(
        tmp_path / "ann.nk",
        b"",
        cluster="demo",
        number=5,
        replaces="0" * 64,
        operator="ann",
        reason="",
        now=datetime.now(UTC),
    )
    words.add(recorded(requested(asked)))
    if refused:
        refusal = ConfigurationRefused(operator="ann", digest=asked.digest, reason="no")
        words.add(recorded(refusal, id="f", cause="e"))
    words.explain(number, asked.digest, "", whole=whole)
    assert bool(words.findings) is not explained
