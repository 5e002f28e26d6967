"""The "off" of a `fence_aws` after 4.17, confirmed by the real `aws` against a scripted EC2.

The agent is a stand-in that says "off" at once, as that version does. The real one asks the
metadata address at every run, so it must not run in a test.
"""

import os
import shutil
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from holdfast.config.model import FenceDevice, Node
from holdfast.failover_decider.shell.fence_agent import check_each, fence

AWS = shutil.which("aws", path="/usr/bin")
pytestmark = [pytest.mark.fencing, pytest.mark.skipif(not AWS, reason="awscli is not installed")]

AGENT = """#!/bin/sh
case "$* $(cat)" in
*metadata*) echo '<resource-agent name="fence_aws"><parameters>{parameters}</parameters><actions>
<action name="off"/><action name="status"/><action name="monitor"/></actions></resource-agent>' ;;
*action=off*) echo 'Success: Powered OFF' ;;
*) if [ -e "$0.on" ]; then echo 'Status: ON'; else echo 'Status: OFF'; exit 2; fi ;;
esac
"""
INSTANCE = """<item><instancesSet><item><instanceState><name>{}</name></instanceState></item>
</instancesSet></item>"""


class Ec2(BaseHTTPRequestHandler):
    def do_POST(self):
        asked = self.rfile.read(int(self.headers["Content-Length"])).decode()
        known = "InstanceId.1=i-7" in asked and "Credential=KEY/" in self.headers["Authorization"]
        found = INSTANCE.format(self.server.states.pop(0)) if known else ""
        body = f"<Response><reservationSet>{found}</reservationSet></Response>".encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


def write_program(path, text):
    path.write_text(text)
    path.chmod(0o755)


@pytest.fixture
def states(tmp_path, monkeypatch):
    """The states that EC2 reports, one for each question."""
    with HTTPServer(("127.0.0.1", 0), Ec2) as server:
        server.states = []
        threading.Thread(target=server.serve_forever, daemon=True).start()
        endpoint = f"http://127.0.0.1:{server.server_port}"
        write_program(tmp_path / "aws", f'#!/bin/sh\nexec {AWS} --endpoint-url={endpoint} "$@"\n')
        monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
        monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        monkeypatch.setenv("no_proxy", "127.0.0.1")
        yield server.states
        server.shutdown()


def make_node(folder, plug="i-7", *, new=True, **more):
    names = ["action", "plug", "region", "access_key", "secret_key", *["identity_method"] * new]
    parameters = "".join(f'<parameter name="{name}"/>' for name in names)
    write_program(folder / "fence_aws", AGENT.format(parameters=parameters))
    options = {"region": "eu-central-1", "access_key": "KEY", "secret_key": "SECRET"}
    agent = str(folder / "fence_aws")
    device = FenceDevice(agent=agent, plug=plug, options=options, timeout=60, **more)
    return Node(address="127.0.0.1", fence=[device])


async def test_off_counts_only_once_the_instance_has_stopped(tmp_path, states):
    states += ["stopping", "stopped"]
    assert (await fence("alpha", "boot", make_node(tmp_path), "off")).outcome == "off"
    assert not states


@pytest.mark.parametrize(
    ("action", "state", "outcome"),
    [("status", "stopping", "failed"), ("off", "running", "failed"), ("off", "terminated", "off")],
)
async def test_the_state_decides(tmp_path, states, action, state, outcome):
    states.append(state)
    assert (await fence("alpha", "boot", make_node(tmp_path), action)).outcome == outcome
    assert not states


async def test_an_instance_that_ec2_does_not_know_is_not_off(tmp_path, states):
    assert (await fence("alpha", "boot", make_node(tmp_path, "i-8"), "off")).outcome == "failed"


async def test_the_routine_check_finds_that_aws_cannot_run(tmp_path, states):
    node = make_node(tmp_path)
    (tmp_path / "fence_aws.on").touch()
    states.append("running")
    assert [found.outcome for _, found in await check_each("alpha", "boot", node)] == ["on"]
    write_program(tmp_path / "aws", "#!/bin/sh\nexit 127\n")
    ((_, found),) = await check_each("alpha", "boot", node)
    assert (found.outcome, "install the program `aws`" in found.detail) == ("failed", True)


@pytest.mark.parametrize("how", [{"new": False}, {"accept_unproven_off": True}])
async def test_an_earlier_agent_or_an_accepted_risk_needs_no_confirmation(tmp_path, states, how):
    states.append("running")
    assert (await fence("alpha", "boot", make_node(tmp_path, **how), "off")).outcome == "off"
    assert states == ["running"]
