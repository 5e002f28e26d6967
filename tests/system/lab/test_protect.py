"""`holdfast protect` on two hosts: with systemd and nginx, and with a docker engine each."""

import contextlib
import json

import pytest

from tests.support.waiting import wait_for
from tests.system.lab.cluster import BIN, KEPT, Cluster
from tests.system.lab.light import without_a_kernel
from tests.system.lab.machines import HERE_OCTET, LAN, machines, need

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

ADDRESS = f"10.9.{LAN}.10"
CLUSTER = f"""# Our two hosts.
[cluster]
name = "web"
voters = ["alpha", "beta", "witness"]
fencing = "lease-only"
profile = "tolerant"
admission = "enforce"

[nodes.alpha]
address = "10.9.{LAN}.1"
[nodes.beta]
address = "10.9.{LAN}.2"
[witnesses.witness]
address = "10.9.{LAN}.{HERE_OCTET}"
"""
_RULE = f"pref 1 to {ADDRESS} ipproto tcp unreachable"
WALL = f"ip rule add pref 2 table local && ip rule del pref 0 && ip rule add {_RULE}"
NO_WALL = f"ip rule del {_RULE}"
ENGINE = f"""
setsid dockerd --data-root={KEPT}/docker --storage-driver=vfs --iptables=false \\
    --exec-opt native.cgroupdriver=cgroupfs </dev/null >{KEPT}/docker.log 2>&1 &
until docker version >/dev/null 2>&1; do kill -0 $! || exit; sleep 1; done
tar -ch /bin/busybox $(ldd /bin/busybox | grep -o '/[^ ]*') | docker import - box
mkdir -p /srv/shop/pages; hostname >/srv/shop/pages/index.html
cat >/srv/shop/compose.yaml <<END
services:
  web:
    image: box
    command: /bin/busybox httpd -f -p 8080 -h /pages
    network_mode: host
    restart: always
    stop_signal: KILL
    volumes: ["./pages:/pages:ro"]
  worker: {{image: box, command: /bin/busybox sleep 9999, network_mode: none, stop_signal: KILL}}
END
docker create --name wiki --restart=always --stop-signal=KILL -p 8081:80 -v pages:/pages \\
    box /bin/busybox httpd -f -h /pages
"""


class Site:
    def __init__(self, folder, cluster, alpha, beta):
        self.cluster, self.alpha, self.beta = cluster, alpha, beta
        self.folder = folder
        keys = f"HOLDFAST_CONFIG={folder}/cluster.toml HOLDFAST_SECRETS={folder}/secrets"
        self.command = f"{keys} {BIN}/holdfast protect --yes"

    def protect(self, host, arguments, code, *words):
        ended, said = host.does(f"{self.command} {arguments}", within=200)
        assert ended == code, f"{said}\n{self.cluster.logs()}"
        assert all(word in said for word in words), said

    def holdfast(self, arguments):
        code, said = self.cluster.holdfast(arguments, within=150)
        assert code == 0, f"{said}\n{self.cluster.logs()}"
        return said

    def until(self, host, command):
        wait_for(lambda: not host.does(command)[0], lambda: f"{command}\n{self.cluster.logs()}", 90)

    def release(self, group):
        """Of a group that runs on alpha."""
        self.alpha.run(f"{self.command.replace(' protect ', ' unprotect ')} {group}", within=200)

    def apply(self, text):
        file = self.folder / "new.toml"
        file.write_text(text)
        self.holdfast(f"config apply --yes {file}")


@contextlib.contextmanager
def running(folder, *, guests):
    with machines(folder, "alpha", "beta") as hosts, contextlib.ExitStack() as ending:
        for host in hosts:
            if guests:
                host.memory, host.systemd = 1 << 30, True
                host.boot()
            else:
                ending.enter_context(without_a_kernel(host, folder))
                host.run(ENGINE, within=120)
                ending.callback(host.does, "docker rm -f $(docker ps -aq)")  # and their cgroups
        with Cluster.running(folder, CLUSTER, hosts) as cluster:
            cluster.until(lambda status: all(one.lease_valid for one in status.nodes), "leased")
            yield Site(folder, cluster, *hosts)


def has_address(host):
    return f"{ADDRESS}/" in host.run("ip -o address")


def test_nginx_is_taken_over_without_a_restart_whatever_fails(tmp_path, monkeypatch):
    # Guests are slow, and nothing here needs the other services.
    monkeypatch.setattr("tests.system.lab.cluster.HOST", ("bus", "failover_decider", "recovery"))
    need("nginx", "systemctl", "dbus-daemon", "busybox")
    invocation = "systemctl is-active nginx && systemctl show -p InvocationID nginx"
    drop_in = "test -e /etc/systemd/system/nginx.service.d/50-holdfast.conf"
    asked = f"nginx.service --address {ADDRESS}/24"
    with running(tmp_path, guests=True) as site:
        alpha, beta = site.alpha, site.beta
        for host in (alpha, beta):
            host.run("systemctl start nginx")
        first = beta.run(invocation)

        taken = f"nginx --address 10.9.{LAN}.{HERE_OCTET}/24"
        site.protect(beta, taken, 1, "alpha: nginx.service runs there too", "is in use")
        alpha.run("systemctl is-active nginx && systemctl stop nginx")

        # A routing rule that no trial sees fails the first step.
        beta.run(WALL)
        site.protect(beta, f"{asked} --timeout 8", 2, "has not started", "undoing")
        assert site.holdfast("config show") == CLUSTER
        assert not has_address(beta)
        assert all(host.does(drop_in)[0] for host in (alpha, beta))

        beta.run(NO_WALL)
        site.protect(beta, asked, 0, "0.0.0.0:80/tcp", "was not restarted", "passed: nginx")
        assert beta.run(invocation) == first
        site.until(beta, drop_in)
        site.until(alpha, "systemctl show -p DropInPaths nginx | grep holdfast")
        alpha.run("systemctl start nginx && ! systemctl is-active nginx")

        site.holdfast("switchover nginx")
        assert beta.does(invocation)[0]
        assert (has_address(alpha), has_address(beta)) == (True, False)
        beta.run(f"busybox wget -qO- http://{ADDRESS}/")

        moved = alpha.run(invocation)
        site.release("nginx")
        assert alpha.run(invocation) == moved
        assert not has_address(alpha)
        alpha.run("systemctl restart nginx")

        # What was taken over ends with the lease, like what Holdfast has started.
        site.protect(alpha, asked, 0, "was not restarted")
        alpha.unplug(LAN)
        site.until(beta, invocation)
        assert alpha.does(invocation)[0]
        assert not has_address(alpha)


def test_a_container_and_a_compose_project_are_taken_over(tmp_path):
    need("dockerd", "docker-compose", "busybox")

    def runs(host):
        names = host.run("docker ps -aq").split()
        found = json.loads(host.run(f"docker inspect {' '.join(names)}"))
        return {one["Name"]: one["State"]["Pid"] for one in found if one["State"]["Running"]}

    with running(tmp_path, guests=False) as site:
        alpha, beta = site.alpha, site.beta
        beta.run("cd /srv/shop && docker-compose up -d && docker start wiki", within=120)
        first = runs(beta)
        assert len(first) == 3

        site.protect(beta, "shop", 1, "up --no-start")
        alpha.run("cd /srv/shop && docker-compose up --no-start", within=120)
        asked = f"/srv/shop/compose.yaml --address {ADDRESS}"

        # Ctrl-C undoes the first step; after a kill the next command goes on with it.
        beta.run(WALL)
        for signal, stays in (("INT", False), ("KILL", True)):
            # Started in the background, or by a test run that was, it would ignore SIGINT.
            waits = f"env --default-signal=INT {site.command} {asked} --timeout 5m"
            pid = beta.run(f"{waits} >/dev/null 2>&1 & echo $!").strip()
            site.until(beta, f"ip -o address | grep {ADDRESS}/")
            beta.run(f"kill -{signal} {pid}")
            site.until(beta, f"! kill -0 {pid}")
            assert has_address(beta) == stays
            assert ("is not protected" in site.cluster.holdfast("status")[1]) == stays
        beta.run(NO_WALL)
        site.protect(beta, asked, 0, ":8080/tcp", "reads: /srv/shop/pages", "was not restarted")
        assert 'rehearse_every = "7d"' in site.holdfast("config show")
        site.protect(beta, "shop", 0, "already")
        site.protect(beta, "wiki", 1, "on tmpfs own", "would not move")
        site.protect(beta, "wiki --local-data", 0, "0.0.0.0:8081/tcp", "was not restarted")
        assert runs(beta) == first
        for host in (alpha, beta):
            site.until(host, "docker inspect -f {{.HostConfig.RestartPolicy}} wiki | grep no")

        # One container of two ends, and no check would notice.
        beta.run("docker kill $(docker ps -qf name=worker)")
        site.until(beta, "docker ps | grep worker")
        site.cluster.until(lambda s: all(one.reported == "active" for one in s.groups), "well")

        # An address leaves with its group, however often that was changed while it ran.
        site.apply(site.holdfast("config show").replace(f'{ADDRESS}"\n', f'{ADDRESS}/24"\n'))
        site.holdfast("switchover shop")
        assert not has_address(beta)
        site.holdfast("switchover wiki")
        moved = runs(alpha)
        assert (moved.keys(), runs(beta)) == (first.keys(), {})
        assert beta.run(f"busybox wget -qO- http://{ADDRESS}:8080/") == "alpha\n"
        site.release("wiki")
        assert runs(alpha) == moved
        site.holdfast("audit verify")
