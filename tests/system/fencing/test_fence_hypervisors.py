"""The real agents for vCenter and Proxmox VE, and their confirmation, against scripted APIs."""

import asyncio
import json
import shutil
import ssl
import subprocess
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from holdfast.config.model import FenceDevice, Node
from holdfast.failover_decider.shell.fence_agent import check_each, fence
from holdfast.fence_agents import program
from holdfast.structs import replace

pytestmark = [
    pytest.mark.fencing,
    pytest.mark.skipif(
        not shutil.which("fence_pve", path="/usr/sbin"), reason="fence-agents is not installed"
    ),
]


class Manager(ThreadingHTTPServer):
    """Both APIs for one guest. `denied`: the ends of the paths that are refused."""

    state = "SUSPENDED"
    denied: tuple[str, ...] = ()

    def answer(self, request: str) -> object:
        if request == "POST /rest/vcenter/vm/vm-7/power/stop":
            self.state = "POWERED_OFF"
            return {}
        status = {"status": "running" if self.state == "POWERED_ON" else "stopped"}
        status |= {"lock": "suspended"} if self.state == "SUSPENDED" else {}
        listed = [{"vm": "vm-7", "name": "7", "power_state": self.state}]
        return {
            "DELETE /rest/com/vmware/cis/session": {},
            "GET /rest/vcenter/vm?filter.names=7": {"value": listed},
            "GET /rest/vcenter/vm/vm-7/power": {"value": {"state": self.state}},
            "GET /api2/json/nodes": {"data": [{"node": "one"}, {"node": "two"}]},
            "GET /api2/json/nodes/two/qemu/7/status/current": {"data": status},
        }.get(request)


class Handler(BaseHTTPRequestHandler):
    server: Manager

    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        session = self.headers.get("vmware-api-session-id") or self.headers.get("Cookie", "")
        answer: object = None
        if self.headers.get("Authorization") == "Basic dTpw" and not session:
            answer = {"value": "granted"}
        elif body == b"username=u&password=p":
            answer = {"data": {"ticket": "granted", "CSRFPreventionToken": "token"}}
        elif "granted" in session and not self.path.endswith(self.server.denied):
            answer = self.server.answer(f"{self.command} {self.path}")
        text = json.dumps(answer).encode() if answer != {} else b""
        self.send_response(500 if answer is None else 200)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    do_POST = do_DELETE = do_GET

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture
def manager(tmp_path: Path) -> Iterator[Manager]:
    pem = str(tmp_path / "pem")
    request = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=manager"
    subprocess.run([*request.split(), "-keyout", pem, "-out", pem], check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pem)
    with Manager(("127.0.0.1", 0), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


async def guest(manager: Manager, agent: str, **more: str) -> Node:
    """A suspended one, which the agent alone calls off."""
    options = {"ip": "127.0.0.1", "ipport": str(manager.server_port), "ssl_insecure": "1", **more}
    options |= {"username": "u", "password": "p", "plug": "7", "shell_timeout": "60"}
    code, said = await program.run(program.find(agent), options | {"action": "status"}, 60.0)
    assert program.power_status(code, said, after_off=False) == "off", said
    return Node(address="127.0.0.1", fence=[FenceDevice(agent=agent, options=options, timeout=60)])


async def outcomes(node: Node) -> list[str]:
    return [(await fence("alpha", "boot", node, action)).outcome for action in ("status", "off")]


async def test_a_suspended_guest_of_vcenter_is_powered_off(manager: Manager) -> None:
    node = await guest(manager, "fence_vmware_rest")
    assert (await outcomes(node), manager.state) == (["on", "off"], "POWERED_OFF")
    manager.state, manager.denied = "SUSPENDED", ("/stop",)
    assert await outcomes(node) == ["on", "on"]
    manager.state, manager.denied = "POWERED_OFF", ("/power",)
    assert await outcomes(node) == ["failed", "failed"]
    manager.state = "POWERED_ON"
    ((_, early),) = await check_each("alpha", "boot", node)
    assert (early.outcome, "the rights of its user" in early.detail) == ("failed", True)


async def test_a_hibernated_guest_of_proxmox_is_not_off(manager: Manager) -> None:
    node = await guest(manager, "fence_pve", pve_node_auto="1")
    assert await outcomes(node) == ["on", "on"]
    manager.state = "POWERED_OFF"
    assert await outcomes(node) == ["off", "off"]


async def test_an_off_that_cannot_be_confirmed_counts_only_after_an_on(tmp_path: Path) -> None:
    """fence_dummy, under the name of an agent that takes a saved guest for off."""
    (tmp_path / "fence_xvm").symlink_to(program.find("fence_dummy"))
    await asyncio.to_thread((tmp_path / "state").write_text, "on")
    options = {"status_file": str(tmp_path / "state")}
    device = FenceDevice(agent=str(tmp_path / "fence_xvm"), options=options, timeout=60.0)
    node = Node(address="127.0.0.1", fence=[device])
    assert await outcomes(node) == ["on", "off"]
    assert await outcomes(node) == ["failed", "failed"]
    assert [one.outcome for _, one in await check_each("alpha", "boot", node)] == ["off"]
    assert await outcomes(replace(node, never_paused=True)) == ["off", "off"]
