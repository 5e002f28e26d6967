"""docs/examples/compose on three machines, one of which loses power under the database."""

import contextlib
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.support import machine
from tests.support.containers import ROOT, docker
from tests.support.lab import Lab, inside
from tests.support.lab import missing as no_lab
from tests.support.machine import Machine

EXAMPLE = ROOT / "docs/examples/compose"
IMAGES = ("holdfast:dev", "holdfast-disk:dev", "nats:2.15-alpine", "postgres:16")
ADDRESS = "10.77.0.10"
UP_WITHIN, MOVED_WITHIN = 240.0, 120.0

pytestmark = [pytest.mark.compose, pytest.mark.timeout(1200)]


@pytest.fixture
def images(image: str, tmp_path: Path) -> Path:
    """All that the example needs, in a file."""
    docker("build", "--quiet", "--tag", "holdfast-disk:dev", str(EXAMPLE / "disk"), timeout=600)
    saved = tmp_path / "images.tar"
    docker("save", "--output", str(saved), *IMAGES, timeout=300)
    return saved


@pytest.fixture
def machines(images: Path, tmp_path: Path) -> Iterator[dict[str, Machine]]:
    """alpha, beta and the witness, switched on, each with its copy of the example."""
    if reason := machine.missing() or no_lab():
        pytest.skip(reason)
    names = ("alpha", "beta", "witness")
    with Lab.make(names) as lab, contextlib.ExitStack() as stack:
        found = {name: Machine(name, tmp_path / name, lab) for name in names}
        for name, one in found.items():
            stack.callback(one.kill)
            one.start()
            one.load(images)
            example = one.folder / "example"
            shutil.copytree(EXAMPLE, example)
            cluster = (EXAMPLE / "cluster.toml").read_text()
            for place in names:
                number = names.index(place) + 1
                cluster = cluster.replace(f'"10.0.0.{number}"', f'"{lab.address(place)}"')
            # Whoever restarts recovery has until its lease ends; here many share a processor.
            cluster = cluster.replace("[nodes.alpha]", 'profile = "tolerant"\n\n[nodes.alpha]')
            cluster = cluster.replace("10.0.0.10", ADDRESS).replace("16GiB", "256MiB")
            (example / "cluster.toml").write_text(cluster)
            kind = "witness" if name == "witness" else "host"
            (example / ".env").write_text(f"PLACE={name}\nCOMPOSE_PROFILES={kind}\n")
        yield found


class Client:
    """Somebody on the network, who knows the address and the password."""

    def __init__(self, namespace: str, password: str) -> None:
        self._namespace, self._password = namespace, password
        self._psql = next(iter(Path("/usr/lib/postgresql").glob("*/bin/psql")))

    def ask(self, query: str) -> str | None:
        """Its answer; None if there is none."""
        where = f"host={ADDRESS} user=postgres connect_timeout=2"
        with inside(self._namespace):
            process = subprocess.Popen(
                [self._psql, "--no-psqlrc", "-qtAX", "-c", query, where],
                stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL,
                env={"PGPASSWORD": self._password},
                text=True,
            )
        try:
            said, _ = process.communicate(timeout=10)
        except subprocess.TimeoutExpired:
            process.kill()
            process.communicate()
            return None
        return said.strip() if process.returncode == 0 else None


def until(condition: Callable[[], object], within: float, what: Callable[[], str]) -> None:
    deadline = time.monotonic() + within
    while not condition():
        assert time.monotonic() < deadline, what()
        time.sleep(0.3)


def test_the_database_outlives_holdfast_and_its_host(machines: dict[str, Machine]) -> None:
    alpha, beta, witness = machines.values()
    alpha.compose("up", "--detach")
    for other in (beta, witness):
        keys = alpha.folder / "example/keys" / other.name
        shutil.copytree(keys, other.folder / "example/keys" / other.name)
        other.compose("up", "--detach")
    secret = (alpha.folder / "example/keys/alpha/postgres.env").read_text().strip()
    client = Client(witness.namespace, secret.partition("=")[2])

    def told() -> str:
        logs = [one.compose("logs", "--tail=20") for one in (alpha, beta) if one.on]
        events = ("run", "--rm", "console", "events", "--since", "all")
        return "\n".join([*logs, alpha.compose(*events) if alpha.on else ""])

    until(lambda: client.ask("select 1") == "1", UP_WITHIN, told)
    assert client.ask("create table t (n int); insert into t values (1)") == ""

    def started() -> str:
        return alpha.docker("inspect", "--format", "{{.State.StartedAt}}", "shop-database")

    # It answers before its start is over, and a start that recovery did not finish is repeated.
    until(lambda: alpha.agrees("status"), UP_WITHIN, told)
    before = started()
    for command in (("restart",), ("up", "--detach", "--force-recreate", "--no-deps")):
        alpha.compose(*command, "recovery", "monitor")
        until(lambda: alpha.well("recovery") and alpha.agrees("status"), UP_WITHIN, told)
    assert client.ask("insert into t values (2)") == "", told()
    assert started() == before, "it outlives a restart and an upgrade"

    alpha.compose("stop")
    assert not alpha.runs("shop-database"), "stopped in order, with all the rest"
    until(lambda: client.ask("select count(*) from t") == "2", MOVED_WITHIN, told)
    assert beta.runs("shop-database")
    alpha.compose("up", "--detach")
    until(lambda: alpha.agrees("volume", "status"), UP_WITHIN, told)
    assert client.ask("insert into t values (3)") == ""

    beta.kill()
    until(lambda: client.ask("select count(*) from t") == "3", MOVED_WITHIN, told)
    assert alpha.runs("shop-database")
    beta.start()
    until(lambda: beta.runs("recovery"), 60, beta.log)
    assert not beta.runs("shop-database")
    assert client.ask("select count(*) from t") == "3"
