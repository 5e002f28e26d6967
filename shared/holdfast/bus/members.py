"""Which nats-servers keep the streams: those of the voters, so that both bear the same losses.

A place without a vote runs its nats-server without JetStream. One that had it once (an older
configuration, a vote that it has no more) still counts as a member, and so against the majority
without which no record can be written, until it is removed. That takes NATS' system account, whose
only user may do this and call elections (`holdfast.bus.elections`), and nothing else. The user
proves itself with the secret of the routes.
"""

import asyncio
import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import nats.errors
import orjson
from nats.aio.client import Client

from holdfast.bus.client import FailFastClient
from holdfast.bus.credentials import tls_context
from holdfast.bus.errors import BusUnavailable
from holdfast.config.model import ClusterFile
from holdfast.errors import HoldfastError
from holdfast.keys import pins, route_tokens

SYSTEM_USER = "system"
ROUTE_TOKEN = route_tokens.FILE
ASK = "$SYS.REQ.SERVER.PING.JSZ"
REMOVE = "$JS.API.SERVER.REMOVE"
CONNECT_WITHIN = 5.0
ANSWER_WITHIN = 2.0
GONE_AFTER = 30.0
"""Seconds that JetStream's leader has not heard a member. One missed answer proves nothing."""
_log = logging.getLogger("holdfast.streams")


async def leave_to_voters(cluster: ClusterFile, servers: list[str], secrets: Path) -> bool:
    """Remove members of JetStream that have no vote; whether only voters are left.

    Their streams go to voters, whole, and stay the same streams. Does nothing while a voter is
    missing, for then there may be no place to go to. Raises BusUnavailable.
    """
    voters = set(cluster.cluster.all_voters())
    if voters == set(cluster.places()):
        return True
    async with system_account(servers, secrets) as client:
        members, storing = await _members(client)
        strangers = sorted(set(members) - voters)
        if not strangers:
            return bool(members)
        if not all(members.get(voter) for voter in voters):
            raise BusUnavailable(
                "they keep streams until every voter does, and is up to date",
                place=", ".join(strangers),
                cure="bring the nats-servers of all voters up",
            )
        for name in strangers:
            if name not in storing:
                # At once, whatever the others do: a majority of members must live.
                body = orjson.dumps({"peer": name})
                answer = await client.request(REMOVE, body, timeout=ANSWER_WITHIN)
                report = answer.data.decode()
                _log.warning("%s has no vote and keeps no streams: %s", name, report)
        if waiting := [name for name in strangers if name in storing]:
            raise BusUnavailable(
                "the nats-server has no vote and keeps streams",
                place=", ".join(waiting),
                cure="regenerate its configuration with `holdfast bus-config`, and restart it",
            )
    return False  # looked at once more, when the streams have moved


async def keepers(servers: list[str], secrets: Path) -> set[str]:
    """JetStream's members; none while it has no leader. Takes seconds; raises BusUnavailable."""
    async with system_account(servers, secrets) as client:
        members, _ = await _members(client)
    return set(members)


@asynccontextmanager
async def system_account(servers: list[str], secrets: Path) -> AsyncIterator[Client]:
    """A connection for a limited time. Raises BusUnavailable."""
    client = await _connect(servers, secrets)
    try:
        async with asyncio.timeout(CONNECT_WITHIN * 2):
            yield client
    except (TimeoutError, nats.errors.Error) as error:
        raise _unavailable(error) from error
    finally:
        await client.close()


async def _connect(servers: list[str], secrets: Path) -> Client:
    try:
        password = pins.system_token(secrets) or route_tokens.read(secrets).own
    except HoldfastError as error:
        raise _unavailable(error) from error
    client = FailFastClient()
    try:
        async with asyncio.timeout(CONNECT_WITHIN):
            await client.connect(
                servers,
                name="holdfast members",
                user=SYSTEM_USER,
                password=password,
                tls=tls_context(secrets),
                allow_reconnect=False,
                connect_timeout=1,
                error_cb=_quiet,
            )
    except (OSError, TimeoutError, nats.errors.Error) as error:
        # nats-py keeps the socket of a server that did not greet, and may fail if it has none.
        with suppress(Exception):
            await asyncio.wait_for(client.close(), ANSWER_WITHIN)
        raise _unavailable(error) from error
    return client


async def _members(client: Client) -> tuple[dict[str, bool], set[str]]:
    """Each member of JetStream and whether it is up to date; who may run JetStream now."""
    inbox = await client.subscribe(client.new_inbox())
    await client.publish(ASK, b"{}", reply=inbox.subject)
    members: dict[str, bool] = {}
    alive, disabled = set(), set()
    try:
        while True:
            answer: dict[str, Any] = orjson.loads(
                (await inbox.next_msg(timeout=ANSWER_WITHIN)).data
            )
            name, report = answer["server"]["name"], answer.get("data", {})
            alive.add(name)
            if report.get("disabled"):
                disabled.add(name)
            meta = report.get("meta_cluster") or {}
            if meta.get("leader") == name:  # who does not lead knows less of the others
                members = {name: True}
                for other in meta.get("replicas") or []:
                    online = not other.get("offline", False)
                    members[other["name"]] = other["current"] and online
                    if online and other["active"] / 1e9 < GONE_AFTER:
                        alive.add(other["name"])
    except nats.errors.TimeoutError:
        return members, alive - disabled


async def _quiet(_: Exception) -> None:
    """What goes wrong is raised."""


def _unavailable(error: BaseException) -> BusUnavailable:
    reason = str(error) or type(error).__name__
    cure = "regenerate the bus configuration of every place with `holdfast bus-config`"
    if isinstance(error, TimeoutError):
        reason = "there was no answer in time"
        cure = "if that lasts, check the load of the hosts and restart a nats-server that hangs"
    return BusUnavailable(
        f"it is not known which nats-servers keep the streams: {reason}",
        place="NATS' system account",
        cure=cure,
    )
