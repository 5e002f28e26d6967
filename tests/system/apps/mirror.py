"""The hosts' proxy for apt. They have no route out, and get nothing but their mirrors' files."""

import contextlib
import shutil
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler
from pathlib import Path

from tests.system.apps import software
from tests.system.lab.machines import OBSERVER, http_server

PORT = 3142
PROXY = f"http://{OBSERVER}:{PORT}"


@contextlib.contextmanager
def proxy(base: Path) -> Iterator[None]:
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            file = software.mirrored(base, self.path)
            self.send_response_only(200 if file else 404)
            self.send_header("Content-Length", str(file.stat().st_size if file else 0))
            self.end_headers()
            if file:
                with file.open("rb") as content:
                    shutil.copyfileobj(content, self.wfile)

    with http_server(PORT, Handler):
        yield
