"""The fence device of the hosts: a power switch on the network, and its agent."""

import contextlib
from collections.abc import Callable, Iterator, Sequence
from http.server import BaseHTTPRequestHandler
from pathlib import Path

from tests.hosts.host import Host
from tests.hosts.network import http_server
from tests.support import lab

AGENT, PORT = Path(__file__).with_name("fence_year"), 8000


@contextlib.contextmanager
def switch(
    hosts: Sequence[Host], on_fenced: Callable[[str], None] = lambda name: None
) -> Iterator[None]:
    """`on_fenced` gets the name of each host that had power until the cluster took it."""
    plugs = {one.name: one for one in hosts}

    class Handler(BaseHTTPRequestHandler):
        def do_PUT(self) -> None:
            _, plug, action = self.path.split("/")
            host = plugs[plug]
            if not host.board_works:
                return
            if action == "off" and host.powered:
                on_fenced(plug)
                host.cut_power()
            with contextlib.suppress(OSError):  # the sender has lost its power
                self.send_response_only(200)
                self.end_headers()
                self.wfile.write(b"ON" if host.powered else b"OFF")

    with contextlib.ExitStack() as stack:
        with lab.inside(hosts[0].namespace):
            stack.enter_context(http_server(PORT, Handler))
        yield
