"""Users of a real nats-server with the very permissions of production, and their seeds."""

import asyncio
import json
from contextlib import asynccontextmanager
from pathlib import Path

import nkeys  # type: ignore[import-untyped]
from nacl.signing import SigningKey

from holdfast.bus import relay, reserved
from holdfast.bus.bus import Bus
from holdfast.console.provision.credentials import public_key
from holdfast.console.provision.permissions import grant, inbox


def authorization(users: list[str], folder: Path) -> str:
    """The server's mappings and permissions for these users; seeds go to `<folder>/<user>.nk`."""
    entries = []
    for user in users:
        seed = nkeys.encode_seed(bytes(SigningKey.generate()), nkeys.PREFIX_BYTE_USER)
        (folder / f"{user}.nk").write_bytes(seed)
        public = public_key(folder / f"{user}.nk")
        allowed = grant(user, users)
        publish = {"allow": allowed.publish} if allowed.publish else {"deny": [">"]}
        if allowed.denied:
            publish["deny"] = allowed.denied
        permissions = {"publish": publish, "subscribe": {"allow": allowed.subscribe}}
        if allowed.answers:
            permissions["allow_responses"] = True
        entries.append(json.dumps({"nkey": public, "permissions": permissions}))
    mappings = json.dumps(relay.mappings())
    return (
        f"mappings {mappings}\n"
        f"accounts {{ $SYS {{ mappings {json.dumps(reserved.system_mappings())} }} }}\n"
        f"authorization {{ users: [{', '.join(entries)}] }}"
    )


def bus_as(user, servers, folder):
    """A bus with the key that `authorization` made; not yet connected."""
    urls = [server.url for server in servers]
    return Bus(urls, name=user, inbox=inbox(user), seed=folder / f"{user}.nk")


@asynccontextmanager
async def relaying(servers, folder):
    """Run the relay for readers as the decider of alpha does."""
    task = asyncio.create_task(
        relay.keep(lambda: bus_as("failover_decider@alpha", servers, folder))
    )
    try:
        yield
    finally:
        task.cancel()
        await asyncio.wait([task])
    assert task.cancelled(), task.exception()
