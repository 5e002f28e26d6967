"""What the bus needs of nats-py's inside is looked at, and refused where it is not there."""

import inspect
import re

import nats.aio.client
import nats.protocol.parser
import pytest
from nats.aio.client import Client

from holdfast.bus import client
from holdfast.bus.client import FailFastClient, UnsafeClient
from tests.support.buses import MakeBus
from tests.support.nats import NatsServer


async def test_a_client_that_went_past_our_transport_is_refused() -> None:
    with pytest.raises(UnsafeClient, match=r"(?s)nats-py .*could be delivered after.*constraints"):
        FailFastClient().check()


async def test_a_client_without_what_is_dropped_with_a_connection_is_refused(
    nats_server: NatsServer, make_bus: MakeBus
) -> None:
    bus = await make_bus([nats_server])
    bus.client.check()
    pending = bus.client._pending
    del bus.client._pending
    with pytest.raises(UnsafeClient):
        bus.client.check()
    bus.client._pending = pending


def test_every_private_name_that_the_client_uses_is_one_of_nats_py():
    """An override of a method that nats-py has renamed would silently be unused."""
    source = inspect.getsource(client)
    used = set(re.findall(r"(?:def |[a-z)]\.)(_[a-z]\w*)", source))
    ours = {"_safe", "_drop_unsent", "_receive", "_sign_any"}
    modules = (nats.aio.client, nats.protocol.parser)
    theirs = "".join(map(inspect.getsource, modules))
    assert {name for name in used - ours if not re.search(rf"\.{name}\b", theirs)} == set()
    for name in used - ours:
        mine, base = getattr(client.RawClient, name, None), getattr(Client, name, None)
        if inspect.isfunction(base) and "*args" not in str(inspect.signature(mine)):
            assert len(inspect.signature(mine).parameters) == len(
                inspect.signature(base).parameters
            )
