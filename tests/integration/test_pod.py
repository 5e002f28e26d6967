"""Services that join the container of their host, as processes, in whatever order they start."""

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.config.load import load
from holdfast.console.provision.credentials import initialise
from holdfast.local import shutdown
from holdfast.pod.protocol import SOCKET
from tests.support.nats import free_ports
from tests.support.waiting import until

pytestmark = pytest.mark.slow

WITHIN = 30.0
ENDED = (0, 128 + signal.SIGTERM)
"""In order; or before it was up, when a signal still ends it at once."""
CLUSTER = """
[cluster]
name = "pod"
voters = ["alpha", "beta", "witness"]
fencing = "lease-only"
[nodes.alpha]
address = "127.0.0.1"
bus = {{ client_port = {}, route_port = {}, monitor_port = {} }}
[nodes.beta]
address = "127.0.0.2"
[witnesses.witness]
address = "127.0.0.3"
"""


class Containers:
    """Of the host alpha, which has no bus: its services try on."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.all = folder, list[subprocess.Popen[bytes]]()
        config = folder / "cluster.toml"
        config.write_text(CLUSTER.format(*free_ports(3)))
        initialise(load(config), folder / "secrets")

    def start(self, *command: str) -> subprocess.Popen[bytes]:
        environment = {
            **os.environ,
            "HOLDFAST_CONFIG": str(self.folder / "cluster.toml"),
            "HOLDFAST_PLACE": "alpha",
            "HOLDFAST_STATE": str(self.folder),
            "HOLDFAST_SECRETS": str(self.folder / "secrets" / "alpha"),
        }
        with (self.folder / f"{command[-1]}.log").open("ab") as log:
            started = subprocess.Popen(
                [sys.executable, "-m", "holdfast.pod", *command],
                env=environment, stdout=log, stderr=log, start_new_session=True,
            )  # fmt: skip
        self.all.append(started)
        return started

    def said(self, name: str) -> str:
        return (self.folder / f"{name}.log").read_text()


def end(container: subprocess.Popen[bytes]) -> None:
    """With its first process all others of a container end."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(container.pid, signal.SIGKILL)
    container.wait(WITHIN)


def catches(container: subprocess.Popen[bytes], number: signal.Signals) -> bool:
    status = Path(f"/proc/{container.pid}/status").read_text()
    return bool(int(status.partition("SigCgt:")[2].split()[0], 16) >> (number - 1) & 1)


@pytest.fixture
def containers(tmp_path: Path) -> Iterator[Containers]:
    made = Containers(tmp_path)
    yield made
    for one in made.all:
        end(one)


async def test_they_wait_for_their_host_and_end_with_it(containers: Containers) -> None:
    joined = containers.start("join", "monitor")
    host = containers.start("host")
    refused = "monitor@alpha"
    await until(lambda: refused in containers.said("monitor"), within=WITHIN, what="it runs there")
    assert refused not in containers.said("host"), "each says what it says where it is looked for"
    joined.send_signal(signal.SIGTERM)
    assert joined.wait(WITHIN) in ENDED
    assert host.poll() is None
    again = containers.start("join", "monitor")
    lines = len(containers.said("monitor"))
    await until(
        lambda: len(containers.said("monitor")) > lines, within=WITHIN, what="it runs again"
    )
    end(host)
    assert again.wait(WITHIN) == 1, "an error, after which an engine starts it again"


async def test_an_old_socket_and_nonsense_are_no_host(containers: Containers) -> None:
    (containers.folder / SOCKET).touch()
    joined = containers.start("join", "monitor")
    host = containers.start("host")
    await until(lambda: "monitor@" in containers.said("monitor"), within=WITHIN, what="it runs")
    end(joined)
    host.send_signal(signal.SIGTERM)
    assert host.wait(WITHIN) in ENDED
    assert not (containers.folder / SOCKET).exists()


async def test_recovery_is_told_of_the_end_of_all_containers_only(
    containers: Containers, monkeypatch: pytest.MonkeyPatch
) -> None:
    told = containers.folder / "stopped"
    told.write_text("of an earlier stop")
    monkeypatch.setenv(shutdown.VARIABLE, str(told))
    host = containers.start("host")
    await until(lambda: not told.exists(), within=WITHIN)
    told.write_text("")
    presence = containers.start("presence")
    await until(lambda: not told.exists(), within=WITHIN, what="it is there")
    assert not await shutdown.under_way(asked_to_end=True)
    presence.send_signal(signal.SIGTERM)
    assert presence.wait(WITHIN) == 0
    assert await shutdown.under_way(asked_to_end=True)
    await until(lambda: catches(host, signal.SIGTERM), within=WITHIN, what="the host's handler")
    host.send_signal(signal.SIGTERM)
    assert host.wait(WITHIN) in ENDED
