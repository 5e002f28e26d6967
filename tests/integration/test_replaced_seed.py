"""A connection takes a replaced seed without a restart, against real nats-servers."""

import asyncio
from pathlib import Path

from holdfast.bus.connection import Connection
from holdfast.console.provision.credentials import public_key
from holdfast.console.provision.operators import new_seed
from tests.support.nats import MakeServers


def _admitting(*keys: str) -> str:
    users = ", ".join(f'{{ nkey: "{key}" }}' for key in keys)
    return f"authorization {{ timeout: 30, users: [{users}] }}"


async def test_a_dropped_key_is_followed_by_the_new_one_at_the_same_server(
    tmp_path: Path, make_nats: MakeServers
) -> None:
    seed, other = tmp_path / "monitor.nk", tmp_path / "other.nk"
    seed.write_bytes(new_seed())
    other.write_bytes(new_seed())
    old, new = public_key(seed), public_key(other)
    own, second = (make_nats([name], _admitting(old, new))[0] for name in ("alpha", "beta"))
    bus = Connection([own.url, second.url], name="monitor", seed=seed)
    outcomes: asyncio.Queue[object] = asyncio.Queue()
    await bus.connect()
    try:
        bus.on_connected.append(lambda: outcomes.put_nowait(bus.client.connected_url.port))
        bus.on_fault = outcomes.put_nowait
        first = bus.client.connected_url.port
        server = own if first == own.port else second

        other.replace(seed)
        await asyncio.to_thread(server.replace, _admitting(new))
        assert await asyncio.wait_for(outcomes.get(), 60) == first
    finally:
        await bus.close()
