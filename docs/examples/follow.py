"""Print every event once, also those of hours without this program. Needs: nats-py and nkeys

The servers remember what was acknowledged: what is not, comes again.
Usage: follow.py FOLDER, the cluster's folder `reader`.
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
import nats.js.errors

STREAM, CONSUMER = "HA_EVENTS", "reader"
FIRST_WITHIN = 30
MANY = 10_000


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
    bus = Client()
    servers, key, tls = access()
    refusals: list[Exception] = []

    async def fail(error: Exception) -> None:
        """Count refusals. A server that is away is tried for ever, but outdated keys are not."""
        if isinstance(error, ssl.SSLCertVerificationError) or "authorization" in str(error).lower():
            refusals.append(error)

    async def again() -> None:
        refusals.clear()

    connecting = bus.connect(
        servers,
        nkeys_seed=str(key),
        tls=tls,
        inbox_prefix="_INBOX_reader_reader",
        max_reconnect_attempts=-1,
        reconnect_time_wait=1,
        ping_interval=2,
        reconnected_cb=again,
        error_cb=fail,
    )
    try:
        await asyncio.wait_for(connecting, FIRST_WITHIN)
    except TimeoutError:
        raise SystemExit(f"no server lets this program in: {refusals or bus.last_error}") from None
    await again()
    events = await bus.jetstream().pull_subscribe_bind(CONSUMER, stream=STREAM)
    done: dict[str, None] = {}
    print("following", flush=True)
    while not bus.is_closed and len(refusals) <= 2 * len(servers):
        try:
            for message in await events.fetch(100, timeout=5):
                event = json.loads(message.data)
                if event["id"] not in done:
                    # Your work belongs here; it is done when it is acknowledged.
                    print(event["time"], event.get("severitytext"), event.get("text"), flush=True)
                    done[event["id"]] = None
                await message.ack()
        except (nats.errors.Error, nats.js.errors.Error):
            await asyncio.sleep(0.2)  # nothing new, or no server just now
        while len(done) > MANY:
            del done[next(iter(done))]
    raise SystemExit(f"the connection is lost for good: {refusals or bus.last_error}")


asyncio.run(main())
