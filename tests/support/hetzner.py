"""A server for the part of Hetzner Cloud's API that moves floating addresses."""

import contextlib
import json
import re
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

TOKEN = "t0ken" * 12
SERVERS = {"alpha": 11, "beta": 22}


class Project:
    """The addresses are listed one on each page. An action takes effect when it is first polled."""

    def __init__(self, token_file: Path) -> None:
        self.addresses = [
            {"id": number, "ip": ip, "server": None, "blocked": False}
            for number, ip in enumerate(["203.0.113.9", "203.0.113.10", "2001:db8:1::/64"])
        ]
        self.requests: list[str] = []
        self.down = False
        self.refusals: list[tuple[int, str]] = []
        """The status and the code with which the next changes are refused."""
        self.answers = threading.Event()
        """While it is clear, requests wait."""
        self.answers.set()
        self.endpoint = ""
        self.token_file = token_file
        """Where the hosts have the token."""
        self._actions: list[tuple[dict, int | None]] = []

    @property
    def routed_by(self) -> list[str]:
        ids = [f"id.{node}={server}" for node, server in SERVERS.items()]
        return ["hetzner", f"secret_file={self.token_file}", f"endpoint={self.endpoint}", *ids]

    def holder(self, ip: str) -> str | None:
        """Return the node to which the address is assigned."""
        (server,) = (address["server"] for address in self.addresses if address["ip"] == ip)
        return next((node for node, its in SERVERS.items() if its == server), None)

    def answer(self, method: str, path: str, body: dict) -> tuple[int, dict]:
        if found := re.fullmatch(r"GET /v1/floating_ips\?.*\bpage=(\d+)", f"{method} {path}"):
            page = int(found[1])
            pagination = {"next_page": page + 1 if page < len(self.addresses) else None}
            listed = self.addresses[page - 1 : page]
            return 200, {"floating_ips": listed, "meta": {"pagination": pagination}}
        if found := re.fullmatch(r"/v1/floating_ips/(\d+)/actions/(un)?assign", path):
            if self.refusals:
                return _error(*self.refusals.pop(0))
            server = None if found[2] else body["server"]
            self._actions.append((self.addresses[int(found[1])], server))
            return 201, _action(len(self._actions) - 1, "running")
        if found := re.fullmatch(r"/v1/actions/(\d+)", path):
            address, server = self._actions[int(found[1])]
            address["server"] = server
            return 200, _action(int(found[1]), "success")
        known = {f"/v1/servers/{server}": server for server in SERVERS.values()}
        return (200, {"server": {"id": known[path]}}) if path in known else _error(404, "not_found")


def _action(number: int, status: str) -> dict:
    return {"action": {"id": number, "status": status, "error": None}}


def _error(status: int, code: str) -> tuple[int, dict]:
    return status, {"error": {"code": code, "message": code.replace("_", " ")}}


@contextlib.contextmanager
def serving(folder: Path, address: str = "127.0.0.1") -> Iterator[Project]:
    """The server listens on that address of the calling thread's network."""
    (folder / "token").write_text(f"{TOKEN}\n")
    project = Project(folder / "token")

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "{}")
            project.requests.append(f"{self.command} {self.path}")
            project.answers.wait(60)
            if project.down:
                status, said = _error(503, "unavailable")
            elif self.headers["Authorization"] != f"Bearer {TOKEN}":
                status, said = _error(401, "unauthorized")
            else:
                status, said = project.answer(self.command, self.path, body)
            with contextlib.suppress(OSError):  # the client was killed
                self.send_response_only(status)
                self.end_headers()
                self.wfile.write(json.dumps(said).encode())

        do_POST = do_GET

    with ThreadingHTTPServer((address, 0), Handler) as server:
        project.endpoint = f"http://{address}:{server.server_port}/v1"
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield project
        finally:
            project.answers.set()
            server.shutdown()
