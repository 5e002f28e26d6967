"""The hosts' proxy for apt. They have no route out, and get nothing but their mirrors' files."""

import contextlib
import re
import shutil
import tempfile
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler
from pathlib import Path

from tests.hosts.network import OBSERVER, http_server
from tests.support.cache import digest, run

PORT = 3142
PROXY = f"http://{OBSERVER}:{PORT}"
_SOURCES = "etc/apt/sources.list"


@contextlib.contextmanager
def proxy(base: Path) -> Iterator[None]:
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            file = _mirrored(base, self.path)
            self.send_response_only(200 if file else 404)
            self.send_header("Content-Length", str(file.stat().st_size if file else 0))
            self.end_headers()
            if file:
                with file.open("rb") as content:
                    shutil.copyfileobj(content, self.wfile)

    with http_server(PORT, Handler):
        yield


def _mirrored(image: Path, url: str) -> Path | None:
    """A file of the base system's mirrors, as it was at first; None if there is none."""
    mirrors = re.findall(r"http://\S+", (image.with_name("root") / _SOURCES).read_text())
    if not url.startswith(tuple(f"{one.rstrip('/')}/" for one in mirrors)):
        return None
    file = image.with_name("mirror") / digest(url)
    file.parent.mkdir(exist_ok=True)
    if not file.exists():
        with tempfile.TemporaryDirectory(dir=file.parent) as room:
            download = ("/usr/lib/apt/apt-helper", "-oAPT::Sandbox::User=root", "download-file")
            try:
                run(*download, url, f"{room}/file")
            except AssertionError:
                return None
            Path(room, "file").rename(file)
    return file
