"""Print where everything stands, then every event as it happens. Needs: pip install nats-py nkeys

Usage: subscribe.py FOLDER, the cluster's folder `reader`.
"""
# ruff: noqa: T201

import asyncio
import json
import os
import re
import ssl
import sys
from pathlib import Path

import nats
import nats.errors
from nats.aio.msg import Msg

FIRST_WITHIN, ASK_AGAIN = 30, 2


class Client(nats.NATS):
    """Signs only a login nonce. nats-py alone would sign any text that a server sends."""

    def _connect_command(self) -> bytes:
        nonce = self._server_info.get("nonce")
        if nonce is not None and not re.fullmatch(r"[A-Za-z0-9_-]{15,64}", str(nonce)):
            print("refused to sign what a server sent as its nonce", file=sys.stderr)
            raise nats.errors.Error("not a login nonce")
        return super()._connect_command()


def access() -> tuple[list[str], Path, ssl.SSLContext | None]:
    """The servers, the key, and TLS if the cluster has it: all from the reader's folder."""
    named = Path(sys.argv[1], "reader.nk") if sys.argv[1:] else os.environ.get("HOLDFAST_NKEY")
    key = Path(named or "reader/reader.nk")
    if not key.is_file():
        raise SystemExit(f"there is no key {key}: give the cluster's folder `reader` as argument")
    folder, tls = key.parent, None
    if (folder / "ca.pem").exists():
        tls = ssl.create_default_context(cafile=folder / "ca.pem")
        tls.load_cert_chain(folder / "client.pem", folder / "client.key")
    servers = os.environ.get("NATS_URL") or (folder / "servers").read_text("utf-8-sig")
    return servers.strip().split(","), key, tls


async def main() -> None:
    bus, listed, ended = Client(), asyncio.Event(), asyncio.Event()
    servers, key, tls = access()
    states = "_INBOX_reader_reader.states"
    refusals: list[Exception] = []

    async def reconnected() -> None:
        """What happened while there was no connection shows in how things stand now."""
        refusals.clear()
        listed.clear()

    async def show(message: Msg) -> None:
        """Print one event. The list of states ends with a message that holds none."""
        if message.data:
            event = json.loads(message.data)
            print(event["time"], event["type"], event["subject"], event["id"], flush=True)
        elif message.headers and message.headers.get("Status") in ("204", "404"):
            listed.set()

    async def fail(error: Exception) -> None:
        """Count refusals. A server that is away is tried for ever, but outdated keys are not."""
        if isinstance(error, ssl.SSLCertVerificationError) or "authorization" in str(error).lower():
            refusals.append(error)
        if len(refusals) > 2 * len(servers):
            ended.set()

    async def end() -> None:
        ended.set()

    connecting = bus.connect(
        servers,
        nkeys_seed=str(key),
        tls=tls,
        max_reconnect_attempts=-1,
        reconnect_time_wait=1,
        ping_interval=2,
        reconnected_cb=reconnected,
        error_cb=fail,
        closed_cb=end,
    )
    try:
        await asyncio.wait_for(connecting, FIRST_WITHIN)
    except TimeoutError:
        raise SystemExit(f"no server lets this program in: {refusals or bus.last_error}") from None
    await bus.subscribe(states, cb=show)
    await bus.subscribe("ha.events.*", cb=show)
    await bus.flush()
    refusals.clear()
    print("listening", flush=True)
    while not ended.is_set():
        # A request or its reply can be lost with a server, so ask until the whole list has come.
        if bus.is_connected and not listed.is_set():
            wanted = b'{"multi_last": ["ha.state.*.*"]}'
            await bus.publish("$JS.API.DIRECT.GET.HA_STATE", wanted, reply=states)
        await asyncio.sleep(ASK_AGAIN)
    raise SystemExit(f"the connection is lost for good: {refusals or bus.last_error}")


asyncio.run(main())
