"""Passes readers' requests on to JetStream, unless the reply would leave the reader's inbox.

nats-server does not check reply subjects, and JetStream replies with its own rights: a permitted
request whose reply subject is that of an event is stored in the record. So a reader may send
nothing to JetStream. The server maps each subject of REQUESTS to one below ASKED before it checks
permissions, and maps what the relay publishes below PASSED back to the original subject.
"""

import asyncio
import logging
import re
from collections.abc import Callable

import nats.errors

from holdfast.bus.client import RawClient
from holdfast.bus.connection import MAX_UNSENT_BYTES, Connection
from holdfast.bus.subjects import EVENT_STREAM, READER_CONSUMER, STATE_STREAM
from holdfast.local import ticks

ASKED, PASSED = "ha.relay.asked.", "ha.relay.passed."
INBOXES = ("_INBOX_reader_reader.", "_INBOX_operator_")
"""How reply subjects must begin. The server's mappings apply to operators, too."""

_CONSUMER = f"{EVENT_STREAM}.{READER_CONSUMER}"
_GET = f"$JS.API.DIRECT.GET.{STATE_STREAM}"
READS = (
    _GET,
    f"{_GET}.>",
    f"$JS.API.CONSUMER.INFO.{_CONSUMER}",
    f"$JS.API.CONSUMER.MSG.NEXT.{_CONSUMER}",
)
REQUESTS = (*READS, f"$JS.ACK.{_CONSUMER}.>", f"$JS.ACK._.*.{_CONSUMER}.>")
"""Acknowledgements have two formats; the newer one names the domain (none) and the account."""

WINDOW, PER_WINDOW, UNIT_BYTES = 0.1, 250, 4096
"""At most so many messages in so many seconds; a large message counts once for each unit."""
DIAL_AGAIN, REFUSED_AGAIN = 1.0, 30.0
_PRINTABLE = re.compile(rb"[!-~]{0,1000}")
_log = logging.getLogger("holdfast.relay")


def mappings() -> dict[str, str]:
    """The subject mappings that each nats-server needs, in the syntax of its configuration."""
    mapped = {}
    for subject in REQUESTS:
        target = subject.replace("*", "{{wildcard(1)}}")
        mapped[subject] = ASKED + target
        mapped[PASSED + subject] = target
    return mapped


async def keep(dial: Callable[[], Connection]) -> None:
    """Relay until cancelled. `dial` returns a decider's connection that is not yet connected.

    The connection is the relay's alone, so nothing that a reader sends can delay or break the
    connection that carries the votes.
    """
    while True:
        pause = await _Relay(dial()).run()
        await asyncio.sleep(pause)


class _Relay:
    """One connection, until the server closes it for good or refuses the subscription."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._client = connection.client = RawClient(self._receive)
        self._replies = ""
        """The prefix under which the replies to direct gets pass through the relay."""
        self._window_ends, self._used = 0.0, 0

    async def run(self) -> float:
        """Returns the seconds to wait before the next attempt."""
        connection, client = self._connection, self._client
        try:
            await connection.connect()
            self._replies = f"{client.new_inbox()}."
            await client.subscribe(f"{self._replies}>")
            await client.subscribe(f"{ASKED}>", queue="relay")
            while not client.is_closed:
                await asyncio.sleep(ticks.until(DIAL_AGAIN))
                if "permissions violation" in str(connection.last_error):
                    _log.warning(
                        "this nats-server lets readers write. Cure: finish the upgrade, or write "
                        "its configuration anew with `holdfast bus-config` and reload it"
                    )
                    return REFUSED_AGAIN
        except (OSError, nats.errors.Error) as error:
            _log.warning("the relay for readers connects again: %r", error)
        finally:
            await connection.close()
        return DIAL_AGAIN

    async def _receive(self, subject: bytes, reply: bytes, headers: bytes, data: bytes) -> None:
        if _PRINTABLE.fullmatch(subject + reply):
            await self._pass_on(subject.decode(), reply.decode(), headers, data)
        await self._pace(1 + (len(headers) + len(data)) // UNIT_BYTES)

    async def _pass_on(self, subject: str, reply: str, headers: bytes, data: bytes) -> None:
        if not self._client.is_connected or self._client.pending_data_size > MAX_UNSENT_BYTES:
            return
        if subject.startswith(ASKED):
            if reply and not reply.startswith(INBOXES):
                return
            request = subject.removeprefix(ASKED)
            if reply and request.startswith(_GET):
                # "No responders" goes to the publisher only, and readers retry on that status.
                reply = self._replies + reply
            # Without the reader's headers: one of them names a subject for a trace.
            await self._client.send(PASSED + request, reply, b"", data)
        elif (inbox := subject.removeprefix(self._replies)).startswith(INBOXES):
            await self._client.send(inbox, "", headers, data)

    async def _pace(self, units: int) -> None:
        """Nothing is read during the wait, so a flood queues in nats-server, which bounds it."""
        now = asyncio.get_running_loop().time()
        if now >= self._window_ends:
            self._window_ends, self._used = now + WINDOW, 0
        self._used += units
        if self._used >= PER_WINDOW:
            await asyncio.sleep(self._window_ends - now)
