"""A command repeats a request whose refusal passes by itself, and no other."""

import itertools

import pytest

from holdfast import ids
from holdfast.bus import subjects
from holdfast.client.leader import ask_with_retries
from holdfast.wire import Begun, Refused, ScheduleRequest
from tests.support.buses import ungated

BUSY = Refused(reason="another change is being stored", transient=True)
FINAL = Refused(reason="there is no such group")
BEGUN = Begun(incident=ids.uuid7(), target=None)


@pytest.mark.parametrize(
    ("replies", "timeout", "outcome"),
    [([BUSY, BUSY, BEGUN], 60.0, BEGUN), ([BUSY, FINAL, BEGUN], 60.0, FINAL), ([BUSY], 0.5, BUSY)],
    ids=["passes", "is final", "lasts"],
)
async def test_a_refusal_that(nats_server, make_bus, replies, timeout, outcome):
    bus, coming = await make_bus([nats_server]), itertools.cycle(replies)

    async def answer(_):
        return next(coming)

    await bus.serve(subjects.admin("decider"), ScheduleRequest, answer, ungated)
    request = ScheduleRequest(group="web", at=None, target=None, operator="ann")
    assert await ask_with_retries(bus, request, timeout) == outcome
