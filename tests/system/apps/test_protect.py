"""`holdfast protect` takes over a running unit, container and Compose project, and returns them."""

import json

import pytest

from tests.hosts.network import LAN
from tests.support.debian import DOCKER
from tests.system.apps import manual
from tests.system.apps.site import opened

pytestmark = [pytest.mark.apps, pytest.mark.timeout(1800), pytest.mark.part(1)]
ADDRESS = "10.9.0.10"
RULE = f"pref 1 to {ADDRESS} ipproto tcp unreachable"
WALL, NO_WALL = f"ip rule add {RULE}", f"ip rule del {RULE}"
"""A routing rule that no trial sees fails the first step of `protect`."""
SET_UP = """
ip rule add pref 2 table local; ip rule del pref 0
systemctl stop nginx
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
  worker: {image: box, command: /bin/busybox sleep 9999, network_mode: none, stop_signal: KILL}
END
docker create --name wiki --restart=always --stop-signal=KILL -p 8081:80 -v pages:/pages \\
    box /bin/busybox httpd -f -h /pages
"""
INVOCATION = "systemctl is-active nginx && systemctl show -p InvocationID nginx"
DROP_IN = "test -e /etc/systemd/system/nginx.service.d/50-holdfast.conf"
POLICY = "docker inspect -f '{{.HostConfig.RestartPolicy.Name}}' wiki"


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    tools = manual.packages(manual.command("applications.md", "apt-get install"))
    packages = ("nginx", "busybox", "iproute2", *DOCKER, "docker-compose", *tools)
    with opened(tmp_path_factory.mktemp("site")) as made:
        made.on_each(lambda host: host.install("--no-install-recommends", *packages), made.hosts)
        made.on_each(lambda host: host.run(SET_UP), made.hosts)
        made.deploy(fenced=False)
        yield made


def protect(host, arguments, code=0):
    ended, said = host.does(f"holdfast protect --yes {arguments}", within=900)
    assert ended == code, said
    return " ".join(said.split())


def await_success(site, host, command):
    site.until(f"{host.name}: {command}", lambda: host.does(command)[0] == 0, within=90)


def has_address(host):
    return f"{ADDRESS}/" in host.run("ip -o address")


def containers(host):
    """Return the process id of each running container."""
    found = json.loads(host.run("docker inspect $(docker ps -aq)"))
    return {one["Name"]: one["State"]["Pid"] for one in found if one["State"]["Running"]}


def test_nginx_is_taken_over_without_a_restart_and_ends_with_its_lease(site):
    alpha, beta = site.hosts
    asked = f"nginx.service --local-data --address {ADDRESS}/24"
    site.on_each(lambda host: host.run("systemctl start nginx"), site.hosts)
    first, before = beta.run(INVOCATION), site.holdfast("config show")
    said = protect(beta, f"nginx --address {site.witness.address()}/24", 1)
    assert ("runs there too" in said, "is in use" in said) == (True, True), said
    alpha.run("systemctl stop nginx")

    beta.run(WALL)
    protect(beta, f"{asked} --timeout 8", 2)
    beta.run(NO_WALL)
    assert site.holdfast("config show") == before
    assert not has_address(beta)
    assert all(host.does(DROP_IN)[0] for host in site.hosts)

    protect(beta, asked)
    assert beta.run(INVOCATION) == first
    await_success(site, alpha, "systemctl show -p DropInPaths nginx | grep holdfast")
    alpha.run("systemctl start nginx; ! systemctl is-active nginx")

    beta.unplug(LAN)
    await_success(site, alpha, INVOCATION)
    assert (beta.does(INVOCATION)[0] == 0, has_address(beta)) == (False, False)
    beta.plug_in(LAN)
    site.desk.status()

    moved = alpha.run(INVOCATION)
    alpha.run("holdfast unprotect nginx --yes")
    assert (alpha.run(INVOCATION), has_address(alpha)) == (moved, False)
    alpha.run("systemctl restart nginx")


def test_a_project_is_taken_over_without_a_restart_although_the_command_is_interrupted(site):
    alpha, beta = site.hosts
    beta.run("cd /srv/shop; docker-compose up -d")
    first = containers(beta)
    assert "up --no-start" in protect(beta, "shop", 1)
    alpha.run("cd /srv/shop; docker-compose up --no-start")
    asked = f"/srv/shop/compose.yaml --address {ADDRESS}"

    # Ctrl-C undoes the first step. After a kill, the next command goes on with it.
    beta.run(WALL)
    for signal, stays in (("INT", False), ("KILL", True)):
        # Started in the background, it would ignore SIGINT.
        waiting = f"env --default-signal=INT holdfast protect --yes {asked} --timeout 5m"
        pid = beta.run(f"{waiting} >/dev/null 2>&1 & echo $!").strip()
        site.until("the address is up", lambda: has_address(beta))
        beta.run(f"kill -{signal} {pid}")
        await_success(site, beta, f"! kill -0 {pid}")
        assert has_address(beta) == stays
        assert ("is not protected" in site.holdfast("status", code=None)) == stays
    beta.run(NO_WALL)
    protect(beta, asked)
    assert containers(beta) == first

    # One container of two ends, and no check would notice.
    beta.run("docker kill $(docker ps -qf name=worker)")
    await_success(site, beta, "docker ps | grep worker")
    site.desk.active_on("beta")

    # An address leaves with its group, although it was changed while the group ran.
    changed = site.holdfast("config show").replace(f'{ADDRESS}"\n', f'{ADDRESS}/24"\n')
    (site.folder / "new.toml").write_text(changed)
    site.desk.run("holdfast config apply new.toml --yes; holdfast switchover shop")
    assert (has_address(beta), containers(beta)) == (False, {})
    assert beta.run(f"busybox wget -qO- http://{ADDRESS}:8080/") == "alpha\n"
    moved = containers(alpha)
    alpha.run("holdfast unprotect shop --yes")
    assert containers(alpha) == moved


def test_a_container_moves_with_its_volume_and_gets_its_restart_policy_back(site):
    alpha, beta = site.hosts
    page = "busybox wget -qO- http://127.0.0.1:8081/"
    beta.run("docker start wiki; docker exec wiki /bin/busybox sh -c 'echo kept >pages/index.html'")
    assert "would not move" in protect(beta, "wiki", 1)
    protect(beta, "wiki --move-data --size 128MiB")
    for host in site.hosts:
        await_success(site, host, f"{POLICY} | grep -x no")
    site.holdfast("switchover wiki")
    assert (alpha.run(page), containers(beta)) == ("kept\n", {})

    alpha.run("holdfast unprotect wiki --yes")
    assert [host.run(POLICY).strip() for host in site.hosts] == ["always", "no"]
    for host in site.hosts:
        host.shut_down(within=300)
        host.boot()
    await_success(site, alpha, f"{page} | grep -x kept")
    assert containers(beta) == {}
