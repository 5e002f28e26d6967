"""Two installed hosts with PostgreSQL on alpha, as Debian's unit or in a container.

Each host's /var/lib, with the data and the copy of the volume, lies on this machine's disk. All
else is in memory.
"""

import contextlib
import re
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from tests.support import lab
from tests.support.debian import POSTGRESQL
from tests.support.waiting import wait_for
from tests.system.lab.cluster import BIN
from tests.system.lab.container_host import ContainerHost
from tests.system.lab.installed import INSTALL, InstalledCluster
from tests.system.lab.machines import HERE_OCTET, LAN, machines
from tests.system.year.model import ADDRESSES
from tests.system.year.outside import Outside

ADDRESS, UNIT = ADDRESSES["database"], f"postgresql@{POSTGRESQL}-main"
WITHIN = 180.0
_CLUSTER = f"""
[cluster]
name = "shop"
voters = ["alpha", "beta", "witness"]
fencing = "lease-only"

[nodes.alpha]
address = "10.9.{LAN}.1"
[nodes.beta]
address = "10.9.{LAN}.2"
[witnesses.witness]
address = "10.9.{LAN}.{HERE_OCTET}"
"""
_PLAIN = ("postgresql", "docker", "containerd")
"""Folders of /var/lib that do not work on an overlay."""
PACKAGE = f"""set -e
rm -rf /etc/postgresql/*; chown postgres /var/lib/postgresql
pg_createcluster {POSTGRESQL} main -p 5432 -o listen_addresses='*' -- --no-sync --data-checksums
echo 'host all all 10.9.0.0/16 trust' >>/etc/postgresql/{POSTGRESQL}/main/pg_hba.conf
systemctl daemon-reload; systemctl enable postgresql
"""
_IMAGE = f"""set -e
mkdir -p /srv/shop /srv/image/data /srv/image/tmp; cd /srv/image
systemctl enable --now docker
bin=/usr/lib/postgresql/{POSTGRESQL}/bin lib=/usr/lib/postgresql/{POSTGRESQL}/lib
tar -ch /bin/busybox /bin/sh /etc/passwd $bin/postgres $bin/initdb $lib/dict_snowball.so \\
    $lib/plpgsql.so /usr/share/postgresql/{POSTGRESQL} /usr/share/zoneinfo/UTC \\
    $(ldd $bin/postgres $bin/initdb /bin/busybox | grep -o '/[^ :]*' | sort -u) | tar -x
chown postgres data; chmod 1777 tmp
cat >run-db <<END
[ -e /data/PG_VERSION ] || {{
    $bin/initdb -D /data --no-sync --data-checksums
    echo 'host all all 10.9.0.0/16 trust' >>/data/pg_hba.conf
}}
exec $bin/postgres -D /data -h '*' -k /tmp -c jit=off
END
tar -c . | docker import - shop
"""
CONTAINER = f"""{_IMAGE}
docker create --name shop --user postgres --publish 5432:5432 --hostname $(hostname) \\
    --restart unless-stopped --stop-signal INT --volume shop_db:/data shop /bin/sh /run-db
"""
PROJECT = f"""{_IMAGE}
cat >/srv/shop/compose.yaml <<END
services:
  db:
    image: shop
    command: /bin/sh /run-db
    user: postgres
    network_mode: host
    restart: always
    stop_signal: SIGINT
    volumes: ["db:/data"]
  web:
    image: shop
    command: /bin/busybox httpd -f -p 8080 -h /etc
    network_mode: host
    restart: always
    stop_signal: SIGKILL
volumes:
  db:
END
cd /srv/shop; docker-compose up --no-start
"""
_BALANCED = (
    "select (select sum(abalance) from pgbench_accounts) = coalesce(sum(delta), 0) "
    "from pgbench_history"
)


class _Cluster(InstalledCluster):
    def start(self, *hosts):
        for one in hosts:
            one.run(f"folder={self._folder}; {INSTALL}", within=WITHIN)


class Site:
    def __init__(self, folder: Path, cluster: _Cluster, hosts: list[ContainerHost]) -> None:
        self.cluster, (self.alpha, self.beta) = cluster, hosts
        self.client = Outside({one.name: one for one in hosts})
        keys = f"HOLDFAST_CONFIG={folder}/cluster.toml HOLDFAST_SECRETS={folder}/secrets"
        self.command = f"{keys} {BIN}/holdfast protect --yes --move-data --address {ADDRESS}/24"

    def protect(self, arguments: str, code: int = 0, *words: str) -> str:
        ended, said = self.alpha.does(f"{self.command} {arguments}", within=1800)
        assert ended == code, f"{said}\n{self.cluster.logs()}"
        assert all(word in said for word in words), said
        return said

    def until(self, what: str, done: Callable[[], object]) -> None:
        wait_for(done, lambda: f"{what}\n{self.cluster.logs()}", WITHIN)

    def writes_on(self, host: str) -> None:
        """Wait for a new acknowledged write there, and check all earlier ones."""
        since = time.monotonic()

        def written() -> bool:
            began, where = self.client.last_write
            return began > since and where == host

        self.until(f"a write on {host}", written)
        assert not self.client.lost()
        assert self.ask(_BALANCED, ADDRESS) == "t"
        assert not self.client.faults

    def ask(self, query: str, address: str) -> str:
        argv = ["psql", "-h", address, "-U", "postgres", "-Atc", query]
        return subprocess.run(argv, capture_output=True, text=True, timeout=WITHIN).stdout.strip()

    def fill(self, mebibytes: int) -> None:
        """With pgbench's tables, which take 15 MiB for each unit of scale."""
        address, scale = self.alpha.address(), str(-(-mebibytes // 15))
        self.until("the database answers", lambda: self.ask("select 1", address) == "1")
        argv = ["pgbench", "-h", address, "-U", "postgres", "-i", "-I", "dtGvp", "-s", scale]
        subprocess.run([*argv, "--quiet", "postgres"], check=True, timeout=900)
        self.ask("create table writes (n int); checkpoint", address)

    @contextlib.contextmanager
    def load(self, rate: int, address: str) -> Iterator[None]:
        """pgbench, started again whenever it loses its connections."""
        bench = f"pgbench -h {address} -U postgres -n -c 4 -R {rate} -T 3600 postgres"
        again = f"trap 'kill $!; exit' TERM; while :; do {bench} & wait $!; sleep 0.5; done"
        quiet = subprocess.DEVNULL
        with subprocess.Popen(["sh", "-c", again], stdout=quiet, stderr=quiet) as process:
            try:
                yield
            finally:
                process.terminate()


def seconds(said: str, before: str) -> float:
    """The time that follows these words."""
    found = re.search(rf"{before} ([\d.]+) s", said)
    assert found, said
    return float(found[1])


def _put_on_disk(lib: Path, disk: Path) -> None:
    """What a host writes below its /var/lib goes into the folder `disk`."""
    for name in ("up", "work", *_PLAIN):
        (disk / name).mkdir(parents=True)
    layers = f"lowerdir={lib},upperdir={disk}/up,workdir={disk}/work"
    lab.run("mount", "-t", "overlay", "overlay", "-o", layers, str(lib))
    for name in _PLAIN:
        (lib / name).mkdir(exist_ok=True)
        lab.run("mount", "--bind", str(disk / name), str(lib / name))


@contextlib.contextmanager
def running(folder: Path, setup: str) -> Iterator[Site]:
    """`setup` runs on both hosts. The caller is in their network."""
    folder.chmod(0o755)
    with contextlib.ExitStack() as ending:
        hosts = ending.enter_context(machines(folder, "alpha", "beta", kind=ContainerHost))
        for host in hosts:
            ending.callback(lab.run, "rm", "-rf", str(folder / f"{host.name}-disk"))
            ending.callback(host.discard)
            host.routes = True
            host.new_disk()
            _put_on_disk(host.root / "var/lib", folder / f"{host.name}-disk")
            host.read_only[Path("/opt/holdfast")] = BIN.parent
            host.switch_on()
        for host in hosts:
            host.booted()
            host.run(setup, within=WITHIN)
        cluster = ending.enter_context(_Cluster.running(folder, _CLUSTER, hosts))
        cluster.until(lambda status: all(one.lease_valid for one in status.nodes), "leased")
        ending.enter_context(lab.inside(hosts[0].namespace))
        site = Site(folder, cluster, hosts)
        ending.enter_context(site.client.running())
        yield site
