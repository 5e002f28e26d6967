"""docs/examples/compose on three machines, one of which loses power under the database."""

import asyncio
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support import builds
from tests.support.balancer import GROUP_PORT, never_dropped
from tests.support.compose_site import PLACES, ComposeSite, DockerHost, compose_site, derived
from tests.support.containers import ROOT
from tests.support.subscriber import all_hear_of_a_failover, node_example
from tests.system.apps.manual import command

EXAMPLE = ROOT / "docs/examples/compose/cluster.toml"
ADDRESS, PASSWORD = "10.9.0.10", "only-for-this-test"
PROJECT = f"""
services:
  database:
    image: postgres:16
    environment: {{POSTGRES_PASSWORD: {PASSWORD}}}
    ports: ["5432:5432"]
    volumes: ["data:/var/lib/postgresql/data"]
volumes:
  data:
"""

pytestmark = [pytest.mark.compose, pytest.mark.timeout(1800)]


class Client:
    """Somebody on the network, who knows the address and the password."""

    def __init__(self, password: str, address: str = ADDRESS) -> None:
        self._password, self._address = password, address
        self._psql = next(iter(Path("/usr/lib/postgresql").glob("*/bin/psql")))

    def ask(self, query: str) -> str | None:
        """Its answer; None if there is none."""
        where = f"host={self._address} user=postgres connect_timeout=2"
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


def deploy_example(site: ComposeSite, image: str) -> Client:
    """As the manual says; on return the database has a table with one row."""
    cluster = EXAMPLE.read_text().replace("10.0.0.", "10.9.0.").replace("16GiB", "256MiB")
    # Here many share a processor.
    settings = f'profile = "tolerant"\ngroup_port = {GROUP_PORT}\n'
    cluster = cluster.replace("[nodes.alpha]", f"{settings}\n[nodes.alpha]")
    (site.desk.folder / "cluster.toml").write_text(cluster)
    site.desk.run(f"holdfast init --config cluster.toml --compose {image} --operator alpha")
    site.desk.run(f"echo POSTGRES_PASSWORD={PASSWORD} | tee web/{{alpha,beta}}/postgres.env")
    site.desk.run("holdfast deploy")
    site.bring_to_alpha()
    client = Client(PASSWORD)
    assert client.ask("create table t (n int); insert into t values (1)") == ""
    return client


def serving(alpha: DockerHost) -> tuple[str, str]:
    """What tells whether the database, or a process behind its disk, was restarted."""
    started = alpha.docker("inspect", "--format", "{{.State.StartedAt}}", "shop-database")
    return started, alpha.run("pgrep -f 'replication[.]data_path'")


def crash(site: ComposeSite, service: str) -> None:
    """Kill a container of alpha, and wait until the engine has started it again."""
    alpha = site.machines["alpha"]
    pid = ("inspect", "--format", "{{.State.Pid}}", alpha.compose("ps", "-q", service).strip())
    killed = alpha.docker(*pid)
    alpha.run(f"kill -KILL {killed}")
    site.until("the service restarts", lambda: alpha.docker(*pid) not in ("0\n", killed))


@pytest.mark.part(1)
def test_the_database_outlives_an_upgrade_and_the_way_back(image: str, tmp_path: Path) -> None:
    old, newer = builds.previous_image(), image
    with compose_site(tmp_path, [old, newer, "postgres:16"]) as site:
        alpha, client = site.machines["alpha"], deploy_example(site, old)
        before = serving(alpha)
        with never_dropped(tmp_path, "shop", site["alpha"].address(), alpha.namespace):
            site.desk.run(f"holdfast upgrade {newer}")
            crash(site, "recovery")
            site.desk.status()
        replaced = {"bus", "decider", "monitor", "presence", "recovery", "storage"}
        assert site.images("alpha") == {newer: replaced, old: {"workloads"}}
        containers = alpha.docker("ps", "--quiet")
        alpha.compose("up", "--detach")
        assert alpha.docker("ps", "--quiet") == containers
        assert client.ask("insert into t values (2)") == ""
        assert serving(alpha) == before

        site.desk.run(f"holdfast upgrade {old}")
        assert list(site.images("alpha")) == [old]
        assert serving(alpha) == before

        site.desk.run(f"holdfast upgrade {newer} --move")
        assert list(site.images("alpha")) == list(site.images("beta")) == [newer]
        assert client.ask("select count(*) from t") == "2"


@pytest.mark.part(2)
def test_the_database_outlives_a_new_setting_and_a_crash(image: str, tmp_path: Path) -> None:
    with compose_site(tmp_path, [image, "postgres:16"]) as site:
        alpha, desk, client = site.machines["alpha"], site.desk, deploy_example(site, image)
        before = serving(alpha)
        desk.describe('[telemetry]\nendpoint = "http://127.0.0.1:4318"\n')
        assert "which keeps shop" in desk.run("holdfast config apply web/cluster.toml --yes")
        crash(site, "storage")
        crash(site, "recovery")
        desk.run("holdfast deploy")  # it returns when every service has connected
        assert client.ask("insert into t values (2)") == ""
        assert serving(alpha) == before


@pytest.mark.part(1)
def test_a_project_is_protected_with_its_named_volume_and_returned(
    image: str, tmp_path: Path
) -> None:
    newer = derived("postgres:16", "postgres-newer:test")
    with compose_site(tmp_path, [image, newer, "postgres:16"]) as site:
        alpha, beta, _ = site.machines.values()
        site.desk.run(f"holdfast init {PLACES} --compose {image} --operator alpha")
        for host, how in ((alpha, "--detach"), (beta, "--no-start")):
            host.run(f"mkdir /srv/shop; cat >/srv/shop/compose.yaml <<'END'{PROJECT}END")
            host.run(f"cd /srv/shop; docker-compose up {how}")
        site.desk.run("holdfast deploy")
        protect = f"holdfast protect shop --move-data --address {ADDRESS}/24 --yes"
        own = Client(PASSWORD, site["alpha"].address())
        site.until("the database answers", lambda: own.ask("select 1") == "1")
        assert own.ask("create table t (n int); insert into t values (1)") == ""
        site.desk.run(f"ssh root@{site['alpha'].address()} {protect}")
        site.desk.status()
        client = Client(PASSWORD)
        assert client.ask("insert into t values (2)") == ""
        differs = "beta differs from alpha in the image of database"
        assert differs not in site.desk.run("holdfast doctor", code=None)
        beta.run(f"docker tag {newer} postgres:16; cd /srv/shop; docker-compose up --no-start")
        assert differs in site.desk.run("holdfast doctor", code=None)
        alpha.cut_power()
        site.until("the table has every row", lambda: client.ask("select count(*) from t") == "2")

        assert client.ask("insert into t values (3)") == ""
        alpha.boot()
        site.desk.status()
        site.desk.run(f"ssh root@{site['alpha'].address()} holdfast unprotect shop --yes")
        site.until("the table has every row", lambda: own.ask("select count(*) from t") == "3")
        assert not site.desk.status()["groups"]
        assert "nbd" not in alpha.run("findmnt") + beta.run("findmnt")


@pytest.mark.part(1)
def test_the_database_outlives_its_host_and_subscribers_hear_it(image: str, tmp_path: Path) -> None:
    node = node_example(tmp_path)
    with compose_site(tmp_path, [image, "postgres:16"]) as site:
        alpha, beta, _ = site.machines.values()
        client = deploy_example(site, image)
        assert "shop" in site.desk.run(f"ssh root@{site['alpha'].address()} holdfast status")

        alpha.compose("stop")
        assert not alpha.runs("shop-database"), "stopped in order, with all the rest"
        site.until("the table has every row", lambda: client.ask("select count(*) from t") == "1")
        alpha.compose("up", "--detach")
        site.desk.status()
        assert client.ask("insert into t values (2)") == ""

        reader = shutil.copytree(site.desk.home / "reader", tmp_path / "elsewhere")
        given = {"reader.nk", "ca.pem", "client.pem", "client.key", "servers"}
        assert {file.name for file in reader.iterdir()} == given
        asyncio.run(all_hear_of_a_failover(reader, node, beta.cut_power))
        site.until("the table has every row", lambda: client.ask("select count(*) from t") == "2")
        assert alpha.runs("shop-database")
        beta.boot()
        site.desk.status()
        assert not beta.runs("shop-database")


@pytest.mark.part(2)
def test_a_copy_catches_up_while_stopped_and_is_repaired(image: str, tmp_path: Path) -> None:
    with compose_site(tmp_path, [image, "postgres:16"]) as site:
        beta, desk, client = site.machines["beta"], site.desk, deploy_example(site, image)
        beta.cut_power()
        site.until("a write succeeds", lambda: client.ask("insert into t values (2)") == "")
        rows = client.ask("select count(*) from t")
        desk.run("holdfast stop shop")
        beta.boot()
        desk.status()
        desk.run("holdfast start shop --on beta")
        desk.active_on("beta")
        assert client.ask("select count(*) from t") == rows

        copy = "/var/lib/holdfast-volumes/orders.raw"
        site.machines["alpha"].run(f"echo rot | dd of={copy} bs=1M seek=250 conv=notrunc,fsync")
        desk.run("holdfast volume verify orders --wait", code=1)
        desk.status(lambda now: "differs" in str(now["wrong"]))
        desk.run("holdfast volume repair orders --from beta --wait")
        desk.run("holdfast volume verify orders --wait")
        desk.status()


@pytest.mark.part(2)
def test_the_database_is_rescued_and_gets_new_machines(image: str, tmp_path: Path) -> None:
    with compose_site(tmp_path, [image, "postgres:16"]) as site:
        alpha, beta, witness = site.machines.values()
        client, values = deploy_example(site, image), {"10.0.0.": "10.9.0."}

        def restart(machine: DockerHost, *, blank: bool = False) -> None:
            machine.cut_power()
            machine.boot()
            if blank:
                machine.run(
                    "docker rm --force $(docker ps -aq); docker volume rm $(docker volume ls -q)\n"
                    "find /etc/holdfast /var/lib/holdfast-volumes -mindepth 1 -delete"
                )

        alpha.run("sync --file-system /srv/holdfast/shop")  # the image never syncs pg_hba.conf
        witness.cut_power()
        alpha.cut_power()
        site.desk.run(command("containers.md", "ssh root@10.0.0.2 holdfast rescue", values))
        site.until("a write succeeds", lambda: client.ask("insert into t values (2)") == "")
        restart(beta)
        site.until("the table has every row", lambda: client.ask("select count(*) from t") == "2")

        restart(alpha, blank=True)
        restart(witness, blank=True)
        site.desk.run(command("containers.md", "holdfast rebuild") + " --yes")
        assert client.ask("insert into t values (3)") == ""
        restart(beta, blank=True)
        site.desk.run(command("containers.md", "holdfast replace") + " --yes")
        site.desk.run("holdfast switchover shop --to beta")
        site.until("the table has every row", lambda: client.ask("select count(*) from t") == "3")
