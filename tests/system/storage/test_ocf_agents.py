"""Debian's agents with the real software, called as recovery and the monitor call them."""

import shlex
import tomllib
from typing import NamedTuple

import pytest

from holdfast.kinds.ocf.kind import missing
from holdfast.kinds.ocf.run import RUNNING, STOPPED
from holdfast.kinds.ocf.section import OcfResource
from holdfast.local.environment import of_resource
from tests.hosts.host import machines, need
from tests.hosts.machine import WholeMachine
from tests.support.debian import POSTGRESQL

pytestmark = [pytest.mark.lab, pytest.mark.timeout(500)]
PATIENCE = 120


class Case(NamedTuple):
    parameters: str
    prepare: str
    works: str
    """A command that succeeds while the resource runs, without asking the agent."""


PG = f"/usr/lib/postgresql/{POSTGRESQL}/bin"
CASES = {
    "IPaddr2": Case(
        'ip = "10.9.0.10", cidr_netmask = 24',
        "true",
        "ip address show eth0 | grep 10.9.0.10/24",
    ),
    "Filesystem": Case(
        'device = "/dev/loop0", directory = "/mnt", fstype = "ext4"',
        "modprobe loop; mkfs.ext4 -q /tmp/disk 16M; losetup /dev/loop0 /tmp/disk",
        "test -d /mnt/lost+found",
    ),
    "nginx": Case(
        'configfile = "/etc/nginx/nginx.conf"', "true", "curl -f --noproxy '*' http://127.0.0.1/"
    ),
    "pgsql": Case(
        f'pgctl = "{PG}/pg_ctl", psql = "{PG}/psql", pgdata = "/tmp/data"',
        f"install -d -o postgres /run/postgresql; runuser -u postgres -- {PG}/initdb -N /tmp/data",
        f"{PG}/psql -h 127.0.0.1 -U postgres -c 'select 1'",
    ),
    "redis": Case('config = "/etc/redis/redis.conf"', "true", "redis-cli -e ping"),
    "exportfs": Case(
        'directory = "/tmp/share", clientspec = "127.0.0.1", fsid = 0',
        "mkdir /tmp/share; modprobe nfsd; mount -t nfsd none /proc/fs/nfsd",
        "grep /tmp/share /var/lib/nfs/etab",
    ),
}


@pytest.fixture(scope="module")
def alpha(tmp_path_factory):
    need("ocf-tester", "nginx", "curl", f"{PG}/initdb", "redis-server", "exportfs")
    with machines(tmp_path_factory.mktemp("lab"), "alpha", kind=WholeMachine) as (machine,):
        machine.boot()
        machine.run("ln -sfn /proc/self/fd /dev/fd; mkdir -p -m 1777 /dev/shm")
        yield machine


@pytest.mark.draw(3)
@pytest.mark.parametrize("agent", CASES)
async def test_it_starts_and_stops_twice(alpha, agent):
    case = CASES[agent]
    keys = tomllib.loads(f"parameters = {{ {case.parameters} }}")
    config = OcfResource(agent=agent, start_timeout=PATIENCE, stop_timeout=PATIENCE, **keys)
    assert await missing(config) == ""
    commands = config.commands()
    environment = of_resource("web", agent, 1, "alpha") | commands.environment

    def call(command, wanted, **more):
        variables = [f"{name}={value}" for name, value in (environment | more).items()]
        line = shlex.join(["env", "-i", *variables, *command])
        code, said = alpha.does(f"{line} &>/tmp/log; c=$?; cat /tmp/log; exit $c", within=PATIENCE)
        assert code == wanted, said
        assert "crm_" not in said

    alpha.run(f"set -e; {case.prepare}", within=PATIENCE)
    call(commands.probe, STOPPED)
    for command, state in ((commands.start, RUNNING), (commands.stop, STOPPED)):
        call(command, 0)
        call(command, 0)
        call(commands.probe, state, HOLDFAST_PROBE_INTERVAL=5)
        assert (alpha.does(case.works)[0] == 0) is (state == RUNNING)
