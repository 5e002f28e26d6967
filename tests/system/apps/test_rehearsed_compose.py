"""`holdfast rehearse` of a Compose project on untouched hosts: `make apps ONLY=rehearsed_compose`.

REHEARSALS is the number of rounds for the sound project.
"""

import json
import re
import shlex
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.system.apps.applications.base import ADDRESS, payload
from tests.system.apps.applications.compose import IMAGE, Compose
from tests.system.apps.mistakes import Mistake
from tests.system.apps.results import Result
from tests.system.apps.scenario import Scenario, prepare
from tests.system.apps.site import opened
from tests.system.apps.test_rehearsals import ROUNDS

pytestmark = [pytest.mark.apps, pytest.mark.timeout(3600), pytest.mark.part(3)]
TRACES = """
docker ps --all --format '{{.Names}} {{.State}}' | sort
docker volume ls --quiet; docker network ls --quiet; docker images --quiet
findmnt -rno TARGET | sort
ip -brief address; ls /run/holdfast-rehearsal/* -d 2>/dev/null || true
iptables -t nat -S
ps -eo comm= | grep -E 'postgres|busybox|ld-linux|shim|nspawn|nbdfuse' | sort
find /sys/fs/cgroup -name '*rehearsal_*' 2>/dev/null || true
find /etc /srv /var/lib/docker/volumes/*/ -printf '%p %s %T@\\n' | sort | sha256sum
"""
CREATE = "cd /srv/shop; docker-compose up --no-start"
MISTAKES = {
    "variable": Mistake(
        "shop",
        f"mv /srv/shop/.env /root/missing; {CREATE}",
        f"mv /root/missing /srv/shop/.env; {CREATE}",
        "shop_web_1: .*SHOP_KEY: parameter not set",
    ),
    "image": Mistake(
        "shop",
        # With a network, docker0 would still be UP for a moment when the traces are taken.
        "docker run --name other --network none --user 0 shop:1 busybox rm /run-db; "
        f"docker commit --change 'USER postgres' other shop:1; docker rm other; {CREATE}",
        f"docker load --input {IMAGE}; {CREATE}; docker image prune --force",
        "no program /run-db",
    ),
}


@pytest.fixture(scope="module")
def shop(tmp_path_factory):
    """The project runs on alpha, with its database on a replicated volume."""
    application = Compose()
    application.packages += ("curl",)
    application.configure = application.configure.replace(
        "command: busybox httpd -f -p 8080 -h /www",
        "command: [sh, -c, ': \\$\\${SHOP_KEY:?}; exec busybox httpd -f -p 8080 -h /www']\n"
        "    environment: ['SHOP_KEY=\\${SHOP_KEY}']",
    )
    application.configure += "echo SHOP_KEY=sesame >/srv/shop/.env"
    with opened(tmp_path_factory.mktemp("site")) as site, application.surroundings(site):
        prepare(site)
        scenario = Scenario(site, application, Result())
        scenario.install()
        command = application.command.replace(ADDRESS, f"{scenario.address}/24")
        site.alpha.run(f"{command} --yes", within=900)
        scenario.client.address = scenario.address
        with scenario.client.writing():
            yield scenario


def rehearse(shop, run, code):
    return shop.site.holdfast(f"rehearse shop --run {shlex.quote(run)}", code=code)


def query(shop):
    """Through the published port and the database's name, to the last row on the volume."""
    url = f"http://{shop.address}:8080/cgi-bin/orders"
    return f"curl -fsS --retry 20 --retry-delay 1 {url} | sort -n | tail -1"


def at_rest(shop):
    """The standby's traces, once they name no rehearsal."""

    def traces():
        found = shop.standby.run(TRACES)
        return "rehearsal" not in found and found

    return shop.site.until("no rehearsal is left", traces, within=90)


def await_traces(shop, before):
    try:
        shop.site.until("nothing is left", lambda: shop.standby.run(TRACES) == before, within=60)
    finally:
        assert shop.standby.run(TRACES) == before


def await_clones(shop):
    clones = "docker ps --quiet --filter label=holdfast.clone-of | wc -l"
    shop.site.until("both clones run", lambda: shop.standby.run(clones).strip() == "2")


def test_a_sound_project_passes_every_time(shop):
    running = "docker ps -q | xargs docker inspect -f {{.State.Pid}}"
    before, production = at_rest(shop), shop.owner.run(running)
    with shop.step("rehearse"):
        for _ in range(ROUNDS):
            written = max(shop.client.promised())
            row = re.search(r"(\d+) ([0-9a-f]{64})", rehearse(shop, query(shop), code=0))
            assert payload(int(row[1])).startswith(row[2])
            assert int(row[1]) >= written
            await_traces(shop, before)
    assert shop.owner.run(running) == production


@pytest.mark.parametrize("name", MISTAKES)
def test_a_mistake_that_try_misses_fails_with_its_cause(name, shop):
    mistake = MISTAKES[name]
    shop.standby.run(mistake.plant)
    try:
        before = at_rest(shop)
        (tried,) = json.loads(shop.site.holdfast("try shop --on beta --json"))
        assert not tried["unable"]
        assert not [one for one in tried["obstacles"] if "rehears" not in one]
        said = rehearse(shop, query(shop), code=1)
        await_traces(shop, before)
    finally:
        shop.standby.run(mistake.undo)
    print(said)  # noqa: T201
    assert re.search(mistake.cause, " ".join(said.split())), said
    rehearse(shop, query(shop), code=0)  # `status` fails until then


@pytest.mark.parametrize("end", ["kill", "power"])
def test_an_interrupted_rehearsal_leaves_nothing(end, shop):
    before = at_rest(shop)
    with shop.step(end), ThreadPoolExecutor() as threads:
        threads.submit(rehearse, shop, "sleep 200", code=None)
        await_clones(shop)
        if end == "kill":
            shop.standby.run("systemctl kill --signal=KILL --kill-whom=main holdfast@recovery")
            await_traces(shop, before)
        else:
            shop.standby.run("sync")  # so that the engine remembers the clones
            shop.standby.cut_power()
            shop.standby.boot()
            at_rest(shop)
    shop.site.desk.status()


def test_a_switchover_preempts_it(shop):
    with shop.step("switchover"), ThreadPoolExecutor() as threads:
        rehearsal = threads.submit(rehearse, shop, "sleep 200", code=2)
        await_clones(shop)
        shop.site.holdfast("switchover shop")
        rehearsal.result()
    names = "docker ps --all --format '{{.Names}} {{.State}}' | sort"
    wanted = "shop_db_1 running\nshop_web_1 running\n"
    shop.site.until("only the project is left", lambda: shop.site.beta.run(names) == wanted)
