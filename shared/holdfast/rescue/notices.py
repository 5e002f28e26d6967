"""The signed notice by which the machines of an old cluster learn that it was replaced.

It needs neither the bus nor TLS, since a rebuild changes all keys. It is signed with the key that
the survivor's decider had in the old cluster, so it counts there and nowhere else.
"""

import asyncio
import logging
import socket
from collections.abc import Callable, Iterable
from pathlib import Path

import msgspec

from holdfast.config.examination import RESCUE_PORT
from holdfast.config.model import ClusterFile
from holdfast.errors import HoldfastError
from holdfast.keys import operators
from holdfast.keys.confirmation import fits, signed_with
from holdfast.local.threads import in_thread
from holdfast.structs import replace

ASK_WITHIN, LISTEN_AGAIN = 2.0, 1.0
MOST_NOTICES = 64
SIGNER = "failover_decider"

_log = logging.getLogger("holdfast.rescue")


class Notice(msgspec.Struct, frozen=True, kw_only=True):
    """Since the wall time `at`, `node` runs `groups` outside of the cluster."""

    cluster: str
    node: str
    groups: list[str]
    at: str
    key: str = ""
    signature: str = ""

    def sentence(self) -> str:
        """For people."""
        what = f"rescued {', '.join(self.groups)}" if self.groups else "rebuilt the cluster"
        return f"{self.node} has {what} ({self.at[:19].replace('T', ' ')} UTC)"


def _text(notice: Notice) -> str:
    fields = ["holdfast rescue", notice.cluster, notice.node, notice.groups, notice.at]
    return msgspec.json.encode(fields).decode()


def sign(notice: Notice, secrets: Path) -> Notice:
    """With the key of the place's decider. Raises HoldfastError."""
    key, signature = signed_with(secrets / f"{SIGNER}.nk", lambda _: _text(notice))
    return replace(notice, key=key, signature=signature)


def counts(notice: Notice, cluster: str, register: dict[str, str]) -> bool:
    """Whether a place of this cluster has signed it. Pure."""
    user = f"{SIGNER}@{notice.node}"
    known = any(key == notice.key for n, key in register.items() if operators.user_of(n) == user)
    ours = known and notice.cluster == cluster
    return ours and fits(_text(notice), key=notice.key, signature=notice.signature)


async def serve(
    addresses: list[str],
    notices: list[Notice],
    more: Callable[[], bytes] = bytes,
    port: int | None = None,
) -> None:
    """Send a line with the notices and then `more` to whoever connects, until cancelled."""
    line = msgspec.json.encode(notices[-MOST_NOTICES:]) + b"\n"
    port = port or RESCUE_PORT

    def tell(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(line + more())
        writer.close()

    async def listen(address: str) -> None:
        logged = False
        while True:
            try:
                async with await asyncio.start_server(tell, address, port) as server:
                    await server.serve_forever()
            except OSError as error:  # at a boot the address may come later
                if not logged:
                    _log.error("old machines cannot ask at %s port %d: %s", address, port, error)
                logged = True
            await asyncio.sleep(LISTEN_AGAIN)

    await asyncio.gather(*map(listen, addresses))


async def ask(
    cluster: ClusterFile, places: Iterable[str], secrets: Path, patience: float = ASK_WITHIN
) -> list[Notice]:
    """The notices that these places have, and that count here.

    `patience`: the seconds for a place that has accepted the connection, and so has notices.
    """
    ends = {
        (address, cluster.own_rescue_port(name))
        for name in places
        for address in cluster.places()[name].all_addresses()
    }
    replies = await asyncio.gather(*(_fetch(address, port, patience) for address, port in ends))
    found = [one for reply in replies for one in reply]
    try:
        register = operators.read_register(secrets) if found else {}
    except HoldfastError as error:
        _log.error("a notice of a rescue cannot be verified: %s", error)
        return []
    return [one for one in found if counts(one, cluster.cluster.name, register)]


async def _fetch(address: str, port: int | None, patience: float) -> list[Notice]:
    try:
        line = await read_line(address, patience, port=port)
        return msgspec.json.decode(line, type=list[Notice])[:MOST_NOTICES]
    except ValueError, RecursionError:
        return []


async def read_line(address: str, patience: float, skip: int = 0, port: int | None = None) -> bytes:
    """The line that the place at this address sends after `skip` others; empty if there is none."""

    def read() -> bytes:
        # The kernel's time-outs, unlike the event loop's, do not take a stall here for silence.
        with socket.create_connection((address, port or RESCUE_PORT), ASK_WITHIN) as link:
            link.settimeout(patience)
            with link.makefile("rb") as reply:
                return [reply.readline(1 << 19) for _ in range(skip + 1)][-1]

    try:
        return await asyncio.wait_for(asyncio.wrap_future(in_thread(read)), ASK_WITHIN + patience)
    except OSError:
        return b""
