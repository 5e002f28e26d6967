"""`docker compose up` alone, and a machine that loses power: the ledger answers, with its data."""

import json
import sys
import time
from collections.abc import Iterator

import pytest

from tests.support.containers import LABEL, compose, container_of, docker, existing, remove

pytestmark = [
    pytest.mark.compose,
    pytest.mark.timeout(600),
    pytest.mark.xdist_group("project"),  # there is one of that name
]

UP_WITHIN = 120.0
ASK = """
import urllib.request
for host in ("alpha", "beta"):
    try:
        print(urllib.request.urlopen(f"http://{host}:8080/healthz", timeout=2).read().decode())
        break
    except OSError:
        pass
"""
WRITE = ["python", "-m", "holdfast.ledger.client", "--seconds", "3", "--json"]
URLS = ["--url", "http://alpha:8080", "--url", "http://beta:8080"]


@pytest.fixture
def up(image: str) -> Iterator[None]:
    """Type what compose.yaml says, and nothing else. A failure shows the cluster's events."""
    remove()
    compose("up", "--detach")
    yield
    sys.stdout.write(console("sh", "-c", "timeout 20 holdfast events --since all || true"))
    remove()


def console(*command: str) -> str:
    """Run it in the operator's container; nothing while that is not up."""
    label = "label=com.docker.compose.service=console"
    found = docker("ps", "-q", "--filter", LABEL, "--filter", label).split()
    return docker("exec", *found, *command) if found else ""


def answer() -> dict[str, int]:
    """What the ledger says once it answers."""
    deadline = time.monotonic() + UP_WITHIN
    while time.monotonic() < deadline:
        said = console("python", "-c", ASK)
        if said.strip():
            return dict(json.loads(said))
        time.sleep(0.5)
    raise AssertionError("the ledger does not answer")


def written(report: dict[str, int]) -> range:
    """How many entries there may be: the last write may have been stored after its time-out."""
    least = report["acknowledged"]
    return range(least, least + bool(report["failed_requests"]) + 1)


@pytest.mark.usefixtures("up")
def test_a_host_that_is_stopped_hands_its_groups_over() -> None:
    assert answer()["entries"] == 0
    # The first start goes to beta if alpha is heard late, or reports the machine's load first.
    hosts = map(container_of, ("alpha", "beta"))
    (host,) = [one for one in hosts if "holdfast.ledger" in docker("top", one, "-eo", "pid,args")]
    report = json.loads(console(*WRITE, *URLS))
    docker("stop", "--time", "60", host, timeout=90)
    assert answer()["entries"] in written(report)
    events = console("holdfast", "events", "--json", "--since", "all")
    assert "the machine is shutting down cleanly" in events
    assert "lease_revoked" not in events, "nobody had to wait for its lease"


@pytest.mark.usefixtures("up")
def test_it_answers_and_comes_back_with_its_data_in_whatever_order() -> None:
    assert answer()["entries"] == 0
    report = json.loads(console(*WRITE, *URLS))
    assert report["ok"]
    containers = json.loads(docker("inspect", *existing()))
    running = {one["Name"][1:]: one for one in containers if one["State"]["Running"]}
    assert {one["HostConfig"]["RestartPolicy"]["Name"] for one in running.values()} == {"always"}
    docker("kill", *running)
    # An engine that starts knows no order: the worst is that what others need comes last.
    worst = sorted(running, key=lambda name: (name.count("-") < 2, "nats" in name))
    for name in worst:
        docker("start", name)
    assert answer()["entries"] in written(report)
