"""A power switch for machines of the lab, which takes the place of their management boards."""

import contextlib
import socketserver
import threading
from pathlib import Path

from tests.support import lab
from tests.system.lab.machines import OBSERVER

PORT = 7002
DEVICE = f"""agent = "{Path(__file__).with_name("fence_lab")}"
options = {{ ip = "{OBSERVER}", ipport = "{PORT}" }}"""


@contextlib.contextmanager
def switch(hosts):
    """Yields a function that cuts the power of a host, by name."""
    powered = {host.name: host for host in hosts}
    lock = threading.Lock()

    def cut(name):
        with lock:
            if name in powered:
                powered[name].cut_power()
                del powered[name]

    class Order(socketserver.StreamRequestHandler):
        timeout = 30

        def handle(self):
            action, _, name = self.rfile.readline().decode().strip().partition(" ")
            if action == "off":
                cut(name)
            self.wfile.write(b"ON\n" if name in powered else b"OFF\n")

    with lab.inside(hosts[0].namespace):
        server = socketserver.ThreadingTCPServer((OBSERVER, PORT), Order)
    with server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield cut
        finally:
            server.shutdown()
