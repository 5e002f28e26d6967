"""Around the cluster: a webhook's receiver, and a client that writes."""

import contextlib
import json
import socket
import struct
import threading
import time
from collections.abc import Iterator, Mapping
from http.server import BaseHTTPRequestHandler
from typing import Any

from tests.hosts.container import DebianContainer
from tests.hosts.network import OBSERVER, http_server
from tests.system.year.model import ADDRESSES, UNITS

PORT = 8001
WEBHOOK, COLLECTOR = f"http://{OBSERVER}:{PORT}/notify", f"http://{OBSERVER}:{PORT}"
PAUSE = 0.1
"""Seconds between two writes, and between two looks for a unit that runs twice."""


class Outside:
    """`faults` collects what must never happen, whenever it does."""

    def __init__(self, machines: Mapping[str, DebianContainer]) -> None:
        self._machines = machines
        self.faults: list[str] = []
        self.notifications: list[dict[str, Any]] = []
        self.switched_off: list[str] = []
        self.unhealthy: set[str] = set()
        """Hosts that may be switched off."""
        self.acknowledged: list[int] = []
        self.last_write = (0.0, "")
        """When the last acknowledged write began, and the host that took it."""
        self.longest_pause = 0.0
        """Seconds between two acknowledged writes, since it was last reset."""
        self._over = threading.Event()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        outside = self

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["Content-Length"]))
                if self.path == "/notify":
                    outside.notifications.append(json.loads(body))
                with contextlib.suppress(OSError):  # the sender has lost its power
                    self.send_response_only(200)
                    self.send_header("Content-Length", "0")
                    self.end_headers()

        with http_server(PORT, Handler):
            for work in (self._write, self._watch):
                threading.Thread(target=work, daemon=True).start()
            try:
                yield
            finally:
                self._over.set()

    def lost(self) -> list[int]:
        """Acknowledged writes that the database does not have."""
        acknowledged = set(self.acknowledged)
        with _Database(timeout=30) as database:
            found = database.ask("select string_agg(n::text, ' ') from writes")
        return sorted(acknowledged - set(map(int, found.split())))

    def fenced(self, host: str) -> None:
        self.switched_off.append(host)
        if host not in self.unhealthy:
            self.faults.append(f"the healthy host {host} was switched off")

    def _write(self) -> None:
        number, last = 0, None
        while not self._over.wait(PAUSE):
            with contextlib.suppress(OSError), _Database(timeout=3) as database:
                while not self._over.wait(PAUSE):
                    number, began = number + 1, time.monotonic()
                    host = database.ask(
                        f"insert into writes values ({number}) "
                        "returning trim(pg_read_file('/etc/hostname'), E'\\n')"
                    )
                    now = time.monotonic()
                    self.acknowledged.append(number)
                    self.longest_pause = max(self.longest_pause, now - (last or now))
                    self.last_write, last = (began, host), now

    def _watch(self) -> None:
        while not self._over.wait(PAUSE):
            for group, unit in UNITS.items():
                found = [one for one in self._machines.values() if one.has_processes(unit)]
                # The second look at the first host shows that both ran at the same moment.
                if len(found) > 1 and found[0].has_processes(unit):
                    self.faults.append(f"{group} ran on {[one.name for one in found]} at once")
                    return


class _Database:
    """PostgreSQL's simple query protocol, without a password. Every failure is an OSError."""

    def __init__(self, timeout: float) -> None:
        self._link = socket.create_connection((ADDRESSES["database"], 5432), timeout=1)
        self._link.settimeout(timeout)
        self._file = self._link.makefile("rb")

    def __enter__(self) -> _Database:
        try:
            self._exchange(b"", struct.pack("!HH", 3, 0) + b"user\0postgres\0\0")
        except OSError:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._file.close()
        self._link.close()

    def ask(self, query: str) -> str:
        """The only value of the result, once the transaction is committed."""
        return self._exchange(b"Q", query.encode() + b"\0")

    def _exchange(self, kind: bytes, body: bytes) -> str:
        self._link.sendall(kind + struct.pack("!I", len(body) + 4) + body)
        value = ""
        while len(head := self._file.read(5)) == 5:
            body = self._file.read(int.from_bytes(head[1:]) - 4)
            if head[:1] == b"E":
                raise OSError(body.replace(b"\0", b" ").decode())
            if head[:1] == b"D":
                value = body[6:].decode()
            if head[:1] == b"Z":
                return value
        raise ConnectionResetError
