"""An address follows a service that runs on both hosts, and is given up again."""

from pathlib import Path

from tests.hosts.network import OBSERVER
from tests.support import hetzner
from tests.system.year.model import HOSTS
from tests.system.year.site import Site
from tests.system.year.table import step

ADDRESS, FLOATING = "10.9.0.40", "203.0.113.10"
_START = """set -e
mkdir -p /srv/front; hostname >/srv/front/index.html
cat >/run/systemd/system/front.service <<END
[Service]
ExecStart=busybox httpd -f -p 8090 -h /srv/front
END
systemctl daemon-reload
systemctl start front
"""


@step(0, after=lambda model: model.configured())
def follow(site: Site) -> None:
    """The deck is full, so the step `adopt_guest` begins with this one."""
    alpha, beta = site.hosts
    there = f"ssh root@{alpha.address()} holdfast"

    def answering() -> str:
        return alpha.does(f"timeout 2 busybox wget -qO- http://{ADDRESS}:8090/")[1].strip()

    for host in site.hosts:
        host.run(_START)
    flags = f"--address {ADDRESS}/24 --nodes alpha,beta --follow --local-data --yes"
    site.desk.run(f"{there} protect front {flags}")
    owner, standby = {"alpha": (alpha, beta), "beta": (beta, alpha)}[answering()]
    owner.run("systemctl stop front")
    site.until("the address has followed", lambda: answering() == standby.name)
    site.desk.run(f"{there} unprotect front --yes")
    for host in site.hosts:
        host.run("systemctl stop front")
    site.reread()


@step(1, after=lambda model: model.configured(), planned=False)
def route_address(site: Site) -> None:
    """A provider routes the address. It stays through an outage of the API, and then follows."""

    def holders() -> list[str]:
        return [host.name for host in site.hosts if f" {FLOATING}/" in host.run("ip -o address")]

    with hetzner.serving(site.folder, OBSERVER) as project:
        project.token_file = Path("/root/hetzner-token")
        for host in site.hosts:
            host.run(f"{_START}umask 077; echo {hetzner.TOKEN} >{project.token_file}")
        address = {"kind": "address", "address": FLOATING, "routed_by": project.routed_by}
        group = {"nodes": HOSTS, "follows": {"unit": "front"}, "resources": {"address": address}}
        site.apply(lambda file: file["groups"].update(floating=group))
        site.desk.run("holdfast start floating", code=None)  # a name used before stays stopped
        site.until("healthy", site.healthy)
        owner = project.holder(FLOATING)
        (standby,) = set(HOSTS) - {owner}

        project.down = True
        site.until("the outage is reported", lambda: f"rights of {owner}" in str(site.status()))
        assert holders() == [owner]
        project.down = False
        site.until("healthy", site.healthy)
        site[owner].run("systemctl stop front")
        site.until("it has followed", lambda: holders() == [project.holder(FLOATING)] == [standby])
        site.desk.run("holdfast stop floating")
        site.apply(lambda file: file["groups"].pop("floating"))
    site[standby].run("systemctl stop front")
