"""The ledger over HTTP/1.1: bounded connections, bounded requests, a deadline on every peer."""

import contextlib
import io
import json
import os
import selectors
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import asdict
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import TYPE_CHECKING, ClassVar, Protocol, cast
from urllib.parse import parse_qsl, urlsplit

from holdfast.ledger.errors import ListenError, UnavailableError
from holdfast.ledger.journal import Journal

MAX_BODY_BYTES = 4096
MAX_ID_CHARS = 128
MAX_LIMIT = 500
DEFAULT_LIMIT = 100
IDLE_SECONDS = 5.0
REQUEST_SECONDS = 5.0
LINGER_SECONDS = 0.5
_DISCARD_BYTES = 64 * 1024
Answer = tuple[int, dict[str, object]]
MAX_CONNECTIONS = 64
DRAIN_SECONDS = 1.0
EFFORT_SECONDS = 0.1
"""Processor time of a health check after `POST /effort`, as a real application's query needs."""
MAX_EFFORT_FOR = 60


if TYPE_CHECKING:
    from _typeshed import WriteableBuffer


class DeadlineReader(io.RawIOBase):
    """The receiving half of a socket. Raises TimeoutError once the deadline has passed.

    `expect` starts a message: it may take `begin` seconds to begin, then `complete` to be complete.
    """

    def __init__(self, sock: socket.socket, *, begin: float, complete: float) -> None:
        super().__init__()
        self._sock = sock
        self.expect(begin=begin, complete=complete)

    def expect(self, *, begin: float, complete: float) -> None:
        """The next message; both in seconds from now."""
        self._deadline = time.monotonic() + begin
        self._complete: float | None = complete

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: WriteableBuffer) -> int:
        left = self._deadline - time.monotonic()
        if left <= 0:
            raise TimeoutError("the message is not complete in time")
        self._sock.settimeout(left)
        count = self._sock.recv_into(buffer)
        if self._complete is not None:
            self._deadline = time.monotonic() + self._complete
            self._complete = None
        return count


class Ledger(Protocol):
    """What the handler of a connection needs of its server."""

    journal: Journal
    draining: bool
    effort_until: float

    def request_in_flight(self) -> contextlib.AbstractContextManager[bool]:
        """Held from a request's first line to the end of its answer; False: it came too late."""
        ...


class _RefusedError(Exception):
    """A request that is wrong in itself."""

    def __init__(self, status: int, problem: str) -> None:
        super().__init__(problem)
        self.status = status


def plain_response(status: int, answer: dict[str, object]) -> bytes:
    """A whole HTTP/1.1 response that ends its connection."""
    body = json.dumps(answer).encode("ascii")
    head = (
        f"HTTP/1.1 {status} {HTTPStatus(status).phrase}\r\nContent-Type: application/json\r\n"
        f"Content-Length: {len(body)}\r\nConnection: close\r\n\r\n"
    )
    return head.encode("ascii") + body


class LedgerHandler(BaseHTTPRequestHandler):
    """`POST /entries`, `GET /entries`, `GET /healthz`, `POST /effort`; JSON in and out."""

    protocol_version = "HTTP/1.1"
    server_version = "holdfast-ledger"
    sys_version = ""
    disable_nagle_algorithm = True
    _routes: ClassVar[dict[tuple[str, str], Callable[[LedgerHandler], Answer]]]

    def setup(self) -> None:
        super().setup()
        self._ledger = cast(Ledger, self.server)
        self._reader = DeadlineReader(self.connection, begin=IDLE_SECONDS, complete=REQUEST_SECONDS)
        self.rfile = io.BufferedReader(self._reader)

    def handle_one_request(self) -> None:
        self._reader.expect(begin=IDLE_SECONDS, complete=REQUEST_SECONDS)
        with contextlib.ExitStack() as self._request_scope:
            super().handle_one_request()

    def parse_request(self) -> bool:
        """Called by the base class when a request's first line is there."""
        self._in_time = self._request_scope.enter_context(self._ledger.request_in_flight())
        return super().parse_request()

    def do_GET(self) -> None:
        """Called by the base class."""
        if self.headers.get("Content-Length", "0") != "0":
            self.close_connection = True  # its body is not read, and is not the next request
        self._dispatch()

    def do_POST(self) -> None:
        """Called by the base class."""
        self._dispatch()

    def _dispatch(self) -> None:
        if not self._in_time:
            self._send(503, {"error": "the ledger is stopping"}, close=True)
            return
        try:
            status, answer = self._route()(self)
        except _RefusedError as error:
            self._send(error.status, {"error": str(error)}, close=True)
        except UnavailableError as error:
            self._send(503, {"error": str(error)})
        else:
            self._send(status, answer)

    def _route(self) -> Callable[[LedgerHandler], Answer]:
        path = urlsplit(self.path).path
        route = self._routes.get((self.command, path))
        if route is not None:
            return route
        if any(known == path for _, known in self._routes):
            raise _RefusedError(405, f"{path} does not know {self.command}")
        raise _RefusedError(404, f"no such path: {path[:100]}; try /entries or /healthz")

    def _append(self) -> Answer:
        entry_id, note = _parse_entry(self._body())
        entry, is_new = self._ledger.journal.append(entry_id, note)
        return 201 if is_new else 200, {"id": entry.id, "index": entry.index, "epoch": entry.epoch}

    def _list(self) -> Answer:
        after, limit = _parse_range(urlsplit(self.path).query)
        journal = self._ledger.journal
        entries = journal.entries(after, limit)
        more = bool(entries) and entries[-1].index < len(journal)
        return 200, {
            "entries": [asdict(entry) for entry in entries],
            "next": entries[-1].index if more else None,
            "total": len(journal),
        }

    def _effort(self) -> Answer:
        body = self._body()
        if not (body.isdigit() and len(body) < 16 and int(body) <= MAX_EFFORT_FOR):
            raise _RefusedError(400, f"send a number of seconds, 0 to {MAX_EFFORT_FOR}")
        self._ledger.effort_until = time.monotonic() + int(body)
        return 200, {"seconds": int(body)}

    def _health(self) -> Answer:
        done = time.thread_time() + EFFORT_SECONDS
        while time.monotonic() < self._ledger.effort_until and time.thread_time() < done:
            pass
        journal = self._ledger.journal
        answer: dict[str, object] = {
            "entries": len(journal),
            "epoch": journal.epoch,
            "pid": os.getpid(),
        }
        trouble = journal.trouble()
        return (200, answer) if trouble is None else (503, answer | {"error": trouble})

    def _body(self) -> bytes:
        lengths = self.headers.get_all("Content-Length", [])
        if "Transfer-Encoding" in self.headers or len(lengths) != 1:
            raise _RefusedError(411, "send the body with one Content-Length")
        text = lengths[0].strip()
        if not (text.isascii() and text.isdigit() and len(text) < 16):
            raise _RefusedError(400, "Content-Length is not a number")
        length = int(text)
        if length > MAX_BODY_BYTES:
            raise _RefusedError(413, f"an entry takes at most {MAX_BODY_BYTES} bytes")
        body = self.rfile.read(length)
        if len(body) < length:
            raise ConnectionError("the client went away in the middle of a request")
        return body

    def _send(self, status: int, answer: dict[str, object], *, close: bool = False) -> None:
        body = json.dumps(answer).encode("ascii")
        self.connection.settimeout(REQUEST_SECONDS)
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        if close or self.close_connection or self._ledger.draining:
            self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(body)
        if close:
            self._linger()

    def _linger(self) -> None:
        """Lets the client read a refusal: a close over unread bytes would reset the connection."""
        with contextlib.suppress(OSError):
            self.connection.shutdown(socket.SHUT_WR)
            self._reader.expect(begin=LINGER_SECONDS, complete=LINGER_SECONDS)
            left = _DISCARD_BYTES
            while left > 0 and (unread := self.rfile.read1(left)):
                left -= len(unread)

    def send_error(self, code: int, message: str | None = None, explain: str | None = None) -> None:
        """The base class' own refusals (a malformed head), in the same form as all others."""
        self._send(code, {"error": message or HTTPStatus(code).phrase}, close=True)

    def log_message(self, format: str, *args: object) -> None:
        """No access log: the journal is the record."""


LedgerHandler._routes = {
    ("POST", "/entries"): LedgerHandler._append,
    ("GET", "/entries"): LedgerHandler._list,
    ("GET", "/healthz"): LedgerHandler._health,
    ("POST", "/effort"): LedgerHandler._effort,
}


def _parse_entry(body: bytes) -> tuple[str, str]:
    try:
        fields = json.loads(body)
    except ValueError, RecursionError:
        raise _RefusedError(
            400, 'the body is not JSON; send {"id": "...", "note": "..."}'
        ) from None
    match fields:
        case {"id": str(entry_id), "note": str(note)} if len(fields) == 2:
            if 1 <= len(entry_id) <= MAX_ID_CHARS and entry_id.isprintable():
                return entry_id, note
            raise _RefusedError(400, f"id: 1 to {MAX_ID_CHARS} printable characters")
    raise _RefusedError(400, 'send exactly two texts: {"id": "...", "note": "..."}')


def _parse_range(query: str) -> tuple[int, int]:
    values = {"after": 0, "limit": DEFAULT_LIMIT}
    try:
        pairs = parse_qsl(query, keep_blank_values=True, max_num_fields=len(values))
    except ValueError:
        raise _RefusedError(400, "at most after=N and limit=M") from None
    for name, text in pairs:
        if name not in values:
            raise _RefusedError(400, f"unknown parameter {name[:40]!r}; there are after and limit")
        if not (text.isascii() and text.isdigit() and len(text) < 16):
            raise _RefusedError(400, f"{name} is not a whole number")
        values[name] = int(text)
    if not 1 <= values["limit"] <= MAX_LIMIT:
        raise _RefusedError(400, f"limit is 1 to {MAX_LIMIT}")
    return values["after"], values["limit"]


_BUSY = plain_response(503, {"error": f"more than {MAX_CONNECTIONS} connections at once"})


class LedgerServer(ThreadingHTTPServer):
    """Serves one open journal on `address` = (host, port). Raises ListenError."""

    allow_reuse_address = True
    request_queue_size = 128
    daemon_threads = True
    block_on_close = False
    timeout = 0

    def __init__(self, address: tuple[str, int], journal: Journal) -> None:
        self.journal = journal
        self.draining = False
        self.effort_until = 0.0
        self._slots = threading.BoundedSemaphore(MAX_CONNECTIONS)
        self._idle = threading.Condition()
        self._in_flight = 0
        if ":" in address[0]:
            self.address_family = socket.AF_INET6
        try:
            super().__init__(address, LedgerHandler)
        except (OSError, OverflowError) as error:
            raise ListenError(
                f"cannot listen: {error}",
                place=f"{address[0]}:{address[1]}",
                cure="stop what listens there, or give an address of this machine and a free port",
            ) from error

    def server_bind(self) -> None:
        # The stdlib asks DNS for the address' name here, which can take seconds; nobody needs it.
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.socket.bind(self.server_address)
        self.server_address = self.socket.getsockname()
        self.server_name, self.server_port = str(self.server_address[0]), self.server_address[1]

    def serve_until(self, wake: socket.socket) -> None:
        """Accepts until `wake` is readable, then ends the requests in flight (DRAIN_SECONDS)."""
        with selectors.DefaultSelector() as selector:
            selector.register(self, selectors.EVENT_READ)
            selector.register(wake, selectors.EVENT_READ)
            while all(key.fileobj is not wake for key, _ in selector.select()):
                self.handle_request()
        with self._idle:
            self.draining = True
        self.server_close()
        with self._idle:
            self._idle.wait_for(lambda: self._in_flight == 0, timeout=DRAIN_SECONDS)

    @contextlib.contextmanager
    def request_in_flight(self) -> Iterator[bool]:
        """Held from a request's first line to the end of its answer; False: it came too late."""
        with self._idle:
            self._in_flight += 1
            in_time = not self.draining
        try:
            yield in_time
        finally:
            with self._idle:
                self._in_flight -= 1
                self._idle.notify_all()

    def process_request(
        self, request: socket.socket | tuple[bytes, socket.socket], client_address: object
    ) -> None:
        assert isinstance(request, socket.socket)
        if not self._slots.acquire(blocking=False):
            _refuse(request)
            self.shutdown_request(request)
            return
        try:
            super().process_request(request, client_address)
        except BaseException:
            self._slots.release()
            raise

    def process_request_thread(
        self, request: socket.socket | tuple[bytes, socket.socket], client_address: object
    ) -> None:
        try:
            super().process_request_thread(request, client_address)
        finally:
            self._slots.release()

    def handle_error(self, request: object, client_address: object) -> None:
        """A peer that went away is no error of the ledger; anything else is said in one line."""
        error = sys.exc_info()[1]
        if not isinstance(error, (ConnectionError, TimeoutError)):
            sys.stderr.write(f"ledger: request from {client_address}: {error!r}\n")


def _refuse(request: socket.socket) -> None:
    """Answers without waiting: the acceptor must not depend on a client."""
    request.setblocking(False)
    with contextlib.suppress(OSError):
        # Unread bytes would turn the close into a reset, and the answer would be lost.
        request.recv(65536)
    with contextlib.suppress(OSError):
        request.send(_BUSY)
