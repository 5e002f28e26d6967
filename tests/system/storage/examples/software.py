"""For each example: what its page tells the operator to do, and how a client uses the service."""

import socket
import subprocess

from tests.hosts.network import LAN, OUT
from tests.support.debian import POSTGRESQL
from tests.support.documents import DOCS
from tests.system.storage.cluster import KEPT
from tests.system.storage.examples import lock_holder

EXAMPLES = DOCS / "examples"
NETWORK = f"10.9.{LAN}"
ADDRESS = f"{NETWORK}.10"
TRY_FOR = 2
"""Seconds after which a client gives a request up, and sends the next."""
PATIENCE = 180


def _output(*command, within):
    done = subprocess.run(command, capture_output=True, text=True, timeout=within, check=True)
    return done.stdout


class Software:
    """Clients raise OSError or SubprocessError for a request that was not acknowledged."""

    file: str
    tools: tuple[str, ...]
    on_hosts = "true"
    on_volume = "true"
    """Run on the owner, once the volume is mounted."""
    added_later = None
    """The table at the end of the file that is left out until then."""
    needs_machine = False
    """Whether its client needs a kernel of its own."""

    def connect(self, machine):
        """Before the first request."""

    def request(self, number):
        raise NotImplementedError

    def stored(self, owner):
        """The numbers that the service has; None if it keeps none."""


class Nginx(Software):
    file, tools = "web.toml", ("nginx", "curl")

    def request(self, number):
        _output("curl", "--fail", "--noproxy", "*", f"http://{ADDRESS}/", within=TRY_FOR)


class Redis(Software):
    file, tools = "redis.toml", ("redis-server", "redis-cli")
    on_hosts = f"""
        printf '%s\\n' 'bind {ADDRESS}' 'protected-mode no' 'appendonly yes' 'appendfsync always' \\
            >>/etc/redis/redis.conf
        rm -rf /var/lib/redis
    """
    on_volume = "chown redis: /var/lib/redis; sync"
    added_later = "[groups.redis.resources.server]"

    def request(self, number):
        _output("redis-cli", "-e", "-h", ADDRESS, "sadd", "numbers", str(number), within=TRY_FOR)

    def stored(self, owner):
        return _output("redis-cli", "-h", ADDRESS, "smembers", "numbers", within=PATIENCE).split()


class Container(Redis):
    """Under podman. The image is made of Debian's Redis, so that no registry is needed."""

    file, tools = "container.toml", ("podman", "crun", "iptables-legacy", *Redis.tools)
    on_hosts = f"""
        mkdir -p {KEPT}/containers /var/lib/containers /etc/queue
        mount --bind {KEPT}/containers /var/lib/containers
        update-alternatives --set iptables /usr/sbin/iptables-legacy
        echo 'protected-mode no' >/etc/queue/redis.conf
        tar -ch /usr/bin/redis-server $(ldd /usr/bin/redis-server | grep -o '/[^ ]*') |
            podman import -c 'WORKDIR /data' -c 'VOLUME /data' - docker.io/library/redis:7
        systemctl start podman.socket
    """
    on_volume, added_later = "true", None


class Postgres(Software):
    file, tools = "postgresql.toml", ("pg_ctlcluster", "psql")
    on_hosts = f"""
        rm -rf /var/lib/postgresql /etc/postgresql
        pg_createcluster {POSTGRESQL} main --locale C -o ssl=off -o listen_addresses='*' \\
            -o shared_buffers=16MB -- --no-sync --wal-segsize 1
        echo 'host all all {NETWORK}.0/24 trust' >>/etc/postgresql/{POSTGRESQL}/main/pg_hba.conf
        mv /var/lib/postgresql /var/lib/postgresql.before
    """
    on_volume = "cp -a /var/lib/postgresql.before/. /var/lib/postgresql; sync"
    added_later = "[groups.database.resources.postgresql]"

    def _ask(self, sql, within):
        return _output("psql", "-XAt", "-h", ADDRESS, "-U", "postgres", "-c", sql, within=within)

    def connect(self, machine):
        self._ask("create table numbers (n int)", PATIENCE)

    def request(self, number):
        self._ask(f"insert into numbers values ({number})", TRY_FOR)

    def stored(self, owner):
        return self._ask("select n from numbers", PATIENCE).split()


class Nfs(Software):
    file, tools = "nfs-server.toml", ("rpc.nfsd", "nfsdcld", "mount.nfs")
    on_hosts = f"""
        cd {EXAMPLES}/nfs-server
        systemctl disable --now nfs-server nfsdcld
        install -D -m 0644 -t /etc/nfs.conf.d holdfast.conf
        install -D -m 0644 -t /etc/systemd/system/nfs-server.service.d scope.conf
        ln -sf --backup /srv/nfs/exports /etc/exports
        systemctl daemon-reload
    """
    on_volume = f"""
        install -d -m 1777 /srv/nfs/share
        echo '/srv/nfs/share {NETWORK}.0/24(rw,sync,no_subtree_check,fsid=0)' >/srv/nfs/exports
        sync; exportfs -r
    """
    needs_machine = True
    NUMBERS = "/srv/nfs/share/numbers"

    def connect(self, machine):
        self._machine = machine
        machine.run(f"modprobe nfsv4 && mount -t nfs4 {ADDRESS}:/ /mnt", within=PATIENCE)
        machine.run(f"setsid -f python3 -I {lock_holder.__file__} /mnt/numbers &>/dev/console")

    def request(self, number):
        holder = (self._machine.address(OUT), lock_holder.PORT)
        with socket.create_connection(holder, PATIENCE) as link:
            link.sendall(b"%d\n" % number)
            if not link.recv(1):
                raise OSError("the write failed")

    def stored(self, owner):
        return owner.run(f"cat {self.NUMBERS}").split()


ALL = {kind.file: kind for kind in (Nginx, Postgres, Redis, Container, Nfs)}
