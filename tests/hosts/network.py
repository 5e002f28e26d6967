"""The networks of a test's hosts: a bridge for each, in a namespace that has no route out."""

import contextlib
import os
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from tests.support import lab

LAN, SAN, OTHER_SAN, OUT = NETWORKS = range(4)
"""The cluster's network, two of the storage, and the test's way in, which is never cut."""
HERE_OCTET = 254
OBSERVER = f"10.9.{OUT}.{HERE_OCTET}"
"""The address at which the hosts reach the test's own servers."""


@contextlib.contextmanager
def switches() -> Iterator[str]:
    """Yield the name of the namespace."""
    namespace = f"hf{os.getpid()}-lab"
    ip = ("ip", "-n", namespace)
    lab.run("ip", "netns", "add", namespace)
    try:
        for net in NETWORKS:
            # Else a bridge takes a port's address, and changes it when that port goes.
            address = f"02:00:00:00:{net:02x}:{HERE_OCTET:02x}"
            lab.run(*ip, "link", "add", f"net{net}", "address", address, "up", "type", "bridge")
        for net in (LAN, OUT):
            lab.run(*ip, "address", "add", f"10.9.{net}.{HERE_OCTET}/24", "dev", f"net{net}")
        lab.run(*ip, "link", "set", "lo", "up")
        yield namespace
    finally:
        lab.run("ip", "netns", "del", namespace)


@contextlib.contextmanager
def http_server(port: int, handler: type[BaseHTTPRequestHandler]) -> Iterator[None]:
    """Serve at OBSERVER. The calling thread must be in the hosts' namespace."""
    with ThreadingHTTPServer((OBSERVER, port), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()
