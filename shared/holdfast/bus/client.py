"""nats-py's client on our transport. Whatever Holdfast needs of nats-py's inside is in this file.

nats-py has no way to be given a transport, and what it keeps for a lost connection it sends on the
next one. Both are private and differ between its versions, so `check` looks at what came of it.
"""

import asyncio
import secrets
import sys
import sysconfig
from collections.abc import Awaitable, Callable
from importlib.metadata import version
from pathlib import Path
from typing import Any

import nats.errors
from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.protocol import command

from holdfast import clock
from holdfast.bus.transport import AbortingTransport
from holdfast.errors import HoldfastError
from holdfast.keys.nonces import is_nonce
from holdfast.local import ticks
from holdfast.local.stopping import cancellable

TESTED = Path(sysconfig.get_path("data")) / "share/holdfast/constraints.txt"
"""The versions that Holdfast is tested with; it is installed with them."""


class UnsafeClient(HoldfastError):
    """This version of nats-py does not do what the safety of orders rests on."""


class NotANonce(nats.errors.Error):
    """A server asked for the signature of something else than a nonce.

    It is an error of nats-py, which therefore goes on to the next server.
    """


class _Tokens:
    """Names of inboxes that cannot be guessed from earlier ones, as those of nats-py can."""

    def next(self) -> bytearray:
        return bytearray(secrets.token_hex(11), "ascii")


class FailFastClient(Client):
    """A client that delivers nothing late, nor keeps anybody waiting on a lost connection."""

    def __init__(self, local: str | None = None) -> None:
        """`local`: the address of this machine to connect from."""
        self._safe = AbortingTransport(self._drop_unsent, local)
        self.stored_seed: Callable[[], str | None] = lambda: None
        """The seed as its file has it now, which a rotation replaces; None if that is unknown."""
        self._sign_any: Callable[[str], bytes] | None = None
        super().__init__()
        self._nuid = _Tokens()  # type: ignore[assignment]

    @property
    def _transport(self) -> AbortingTransport:
        return self._safe

    @_transport.setter
    def _transport(self, _: Any) -> None:
        """Since 2.17 nats-py makes a transport of its own for every attempt; it is not used."""

    @property
    def _signature_cb(self) -> Callable[[str], bytes] | None:
        """What nats-py signs a login with. Its own function would sign any text of a server."""
        return None if self._sign_any is None else self.sign_login

    @_signature_cb.setter
    def _signature_cb(self, sign: Callable[[str], bytes] | None) -> None:
        self._sign_any = sign

    def sign_login(self, nonce: str) -> bytes:
        """Sign a server's nonce with this client's key. Raises NotANonce for any other text."""
        if not is_nonce(nonce):
            server = self._current_server.uri.netloc if self._current_server else "an address"
            raise NotANonce(
                f"the server at {server} asked for the signature of a text that is not a login "
                "nonce, so nothing was signed. No nats-server does that: check that machine and "
                "the network to it for an intruder"
            )
        assert self._sign_any is not None
        return self._sign_any(nonce)

    def check(self) -> None:
        """Raise UnsafeClient unless this connection can deliver nothing late. Once connected."""
        inside = (
            self._safe.opened
            and isinstance(getattr(self, "_pending", None), list)
            and isinstance(getattr(self, "_pending_data_size", None), int)
            and isinstance(getattr(self, "_resp_map", None), dict)
        )
        if not inside:
            raise UnsafeClient(
                "with this version a request could be delivered after its sender gave it up",
                place=f"nats-py {version('nats-py')}",
                cure="install the version that Holdfast is tested with: "
                f"{sys.executable} -m pip install --constraint {TESTED} nats-py",
            )

    async def request(self, *args: Any, **kwargs: Any) -> Msg:
        """As nats-py's, but a cancellation that meets the answer is not lost."""
        with cancellable():
            return await super().request(*args, **kwargs)

    async def flush(self, *args: Any, **kwargs: Any) -> None:
        """As nats-py's, but a cancellation that meets the answer is not lost."""
        with cancellable():
            await super().flush(*args, **kwargs)

    async def _connect_to_server(self, *args: Any) -> None:
        with cancellable():
            await super()._connect_to_server(*args)

    async def _process_connect_init(self) -> None:
        """nats-py tries to connect without end, so a cancellation that meets a server's refusal
        must not be lost: it is the only one that a deadline, Ctrl-C or the process's exit sends."""
        with cancellable():
            await super()._process_connect_init()

    def give_up_requests(self) -> None:
        """Whoever waits for an answer on the lost connection hears of its end now."""
        for waiting in list(self._resp_map.values()):
            if not waiting.done():
                waiting.set_exception(nats.errors.StaleConnectionError())

    def drop(self) -> None:
        """Reset the connection, with all that was not sent yet."""
        self._safe.close()

    async def move_to(self, url: str) -> None:
        """Connect anew, to this one of the servers first."""
        if self.is_connected:
            self._server_pool.sort(key=lambda server: server.uri.geturl() != url)
            await self._process_op_err(nats.errors.StaleConnectionError())

    async def _select_next_server(self) -> None:
        """nats-py calls this before each attempt to connect."""
        seed = self.stored_seed()
        if seed is not None and seed != self._nkeys_seed_str:
            self._nkeys_seed_str = seed
            self._setup_nkeys_seed_connect()
            # The last server has only dropped the old key, and is the own place's as a rule.
            self._server_pool.sort(key=lambda server: server is not self._current_server)
        await super()._select_next_server()

    async def _ping_interval(self) -> None:
        """As nats-py's, but on the shared tick for as long as pings are answered.

        Beside a cluster with nats-py's own, idle services woke a tenth less often.
        """
        interval, sent = self.options["ping_interval"], 0.0
        while True:
            await asyncio.sleep(ticks.until(interval))
            if self._pings_outstanding:
                await asyncio.sleep(sent + interval - clock.monotonic())
            if not self.is_connected:
                continue
            sent = clock.monotonic()
            self._pings_outstanding += 1
            if self._pings_outstanding > self.options["max_outstanding_pings"]:
                await self._process_op_err(nats.errors.StaleConnectionError())
                return
            try:
                await self._send_ping()
            except RuntimeError, AttributeError:  # how a closed TLS transport refuses
                return

    def _drop_unsent(self) -> None:
        self._pending.clear()
        self._pending_data_size = 0


class RawClient(FailFastClient):
    """Receives and sends messages as bytes.

    nats-py stops reading at a subject that is not UTF-8, and cannot send a status in the headers.
    """

    def __init__(self, receive: Callable[[bytes, bytes, bytes, bytes], Awaitable[None]]) -> None:
        """`receive` gets subject, reply subject, headers and data of every message, in turn."""
        super().__init__()
        self._receive = receive

    async def send(self, subject: str, reply: str, headers: bytes, data: bytes) -> None:
        """Publish, with headers as they were received."""
        if headers:
            await self._send_command(command.hpub_cmd(subject, reply, headers, data))
            await self._flush_pending()
        else:
            await self.publish(subject, data, reply=reply)

    async def _process_msg(
        self, sid: int, subject: bytes, reply: bytes, data: bytes, headers: bytes | None
    ) -> None:
        await self._receive(bytes(subject), bytes(reply), headers or b"", data)
