"""The hosts' fence device: a power switch on the network, for the agent `fence_year`."""

import contextlib
import threading
from collections.abc import Iterator, Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from tests.support.documents import ROOT
from tests.system.apps.host import DebianHost
from tests.system.lab.machines import OBSERVER

AGENT, PORT = ROOT / "tests/system/year/fence_year", 8000


@contextlib.contextmanager
def switch(hosts: Mapping[str, DebianHost], switched_off: list[str]) -> Iterator[None]:
    """`switched_off` collects the hosts that had power until the cluster took it."""

    class Handler(BaseHTTPRequestHandler):
        def do_PUT(self) -> None:
            _, plug, action = self.path.split("/")
            if not hosts[plug].board_works:
                return
            if action == "off" and hosts[plug].powered:
                switched_off.append(plug)
                hosts[plug].cut_power()
            with contextlib.suppress(OSError):  # the sender has lost its power
                self.send_response_only(200)
                self.end_headers()
                self.wfile.write(b"ON" if hosts[plug].powered else b"OFF")

    with ThreadingHTTPServer((OBSERVER, PORT), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()
