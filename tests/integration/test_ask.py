"""A command repeats a request whose refusal passes by itself, and no other; each is signed once."""

import contextlib
import itertools

import pytest

from holdfast import ids
from holdfast.bus import subjects
from holdfast.bus.bus import BadReply
from holdfast.bus.requests import HEADER, Signer
from holdfast.client import leader
from holdfast.client.connection import Unreachable
from holdfast.client.leader import ask_with_retries
from holdfast.console.provision.operators import new_seed
from holdfast.structs import replace
from holdfast.wire import AdminRequest, Begun, Refused, ScheduleRequest, StatusReply, StatusRequest
from holdfast.wire.message import Challenge
from tests.support.buses import ungated
from tests.support.waiting import until

BUSY = Refused(reason="another change is being stored", transient=True)
FINAL = Refused(reason="there is no such group")
BEGUN = Begun(incident=ids.uuid7(), target=None)
STATUS = StatusReply(cluster="test", leader="alpha", leader_term=1, nodes=[], groups=[])


@pytest.mark.parametrize(
    ("replies", "timeout", "outcome"),
    [([BUSY, BUSY, BEGUN], 60.0, BEGUN), ([BUSY, FINAL, BEGUN], 60.0, FINAL), ([BUSY], 0.5, BUSY)],
    ids=["passes", "is final", "lasts"],
)
async def test_a_refusal_that(nats_server, make_bus, replies, timeout, outcome):
    bus, coming = await make_bus([nats_server]), itertools.cycle(replies)

    async def answer(asked):
        return STATUS if isinstance(asked, StatusRequest) else next(coming)

    await bus.serve(subjects.admin("decider"), AdminRequest, answer, ungated)
    request = ScheduleRequest(group="web", at=None, target=None, operator="ann")
    assert await ask_with_retries(bus, request, timeout) == outcome


@pytest.mark.parametrize("reply", [BEGUN, None], ids=["is answered", "loses its reply"])
async def test_a_change_waits_for_the_new_leader_and_is_sent_once_if_it(
    nats_server, make_bus, monkeypatch, reply
):
    monkeypatch.setattr(leader, "ASK_TIMEOUT", 0.5)
    if reply is None:
        monkeypatch.setattr(leader, "CHANGE_TIMEOUT", 1.0)
    bus, election, changes = (
        await make_bus([nats_server]),
        [None, replace(STATUS, loading=True)],
        [],
    )

    async def answer(asked):
        if isinstance(asked, StatusRequest):
            return election.pop(0) if election else STATUS
        changes.append(list(election))
        return reply

    await bus.serve(subjects.admin("decider"), AdminRequest, answer, ungated)
    request = ScheduleRequest(group="web", at=None, target=None, operator="ann")
    with contextlib.nullcontext() if reply else pytest.raises(Unreachable, match="is unknown"):
        assert await ask_with_retries(bus, request, 60.0) == reply
    await until(lambda: bool(changes))
    assert changes == [[]]


@pytest.mark.parametrize("earlier", [True, False], ids=["acts at once", "only challenges"])
async def test_no_second_signature_goes_to_a_service_that(nats_server, make_bus, tmp_path, earlier):
    bus, signatures = await make_bus([nats_server]), []
    (tmp_path / "seed").write_bytes(new_seed())
    bus.signer = Signer("test", tmp_path / "seed")

    async def gate(_subject, headers, *_):
        signatures.append("signature" in headers[HEADER])
        return BEGUN if earlier else Challenge(challenge=ids.uuid7())

    await bus.serve(subjects.admin("decider"), ScheduleRequest, print, gate)
    request = ScheduleRequest(group="web", at=None, target=None, operator="ann")
    with contextlib.nullcontext() if earlier else pytest.raises(BadReply):
        assert await bus.request(subjects.admin("decider"), request, Begun, timeout=60) == BEGUN
    assert signatures == ([False] if earlier else [False, True])
