"""docs/cloud.md on routed hosts, with the real `aws`. Each test leaves the cluster healthy.

nginx has a private address in two route tables, and Redis an elastic address and a volume.
"""

import contextlib
import json
import re
import shlex
import socket
from urllib.request import ProxyHandler, build_opener

import pytest

from tests.hosts.network import LAN
from tests.system.apps import manual
from tests.system.apps import site as sites
from tests.system.cloud import vpc as vpcs
from tests.system.cloud.vpc import AGENT, API, ELASTIC, PORT, PRIVATE, REGION, RoutedHost

pytestmark = [pytest.mark.apps, pytest.mark.timeout(1800)]

KEYS = r"printf '[default]\naws_access_key_id=test\naws_secret_access_key=test\n' >/root/aws-keys"
PACKAGES = ("awscli", "nginx-light", "redis-server", "rsync", "fuse3", "libnbd-bin")
TIED = "AWS_EC2_METADATA_DISABLED=true AWS_SHARED_CREDENTIALS_FILE=/root/aws-keys"
SERVICES = r"""
hostname >/var/www/html/index.html
printf 'bind 0.0.0.0\nprotected-mode no\nappendonly yes\nappendfsync always\n' \
    >>/etc/redis/redis.conf
systemctl stop nginx redis-server
"""
AS_IN_AWS = """
mount -t tmpfs none /sys/class
mkdir -p /sys/class/dmi/id /sys/class/net/eth0/device
echo Amazon EC2 >/sys/class/dmi/id/sys_vendor
"""


class Cloud:
    def __init__(self, site, vpc):
        self.site, self.vpc = site, vpc
        self.results = []
        """What `protect` has said."""
        elastic = f"aws-elastic region={REGION} {vpc.options()}"
        self.elastic = f"--address {ELASTIC} --routed-by '{elastic}'"
        tables = f"table={','.join(vpc.tables)} {vpc.options()}"
        self.protect = manual.command("cloud.md", "holdfast protect", {"table=rtb-0ccc": tables})

    def install(self):
        site = self.site

        def prepare(place):
            more = PACKAGES if place in site.hosts else ()
            place.install("--no-install-recommends", "python3", *more)
            place.put(AGENT, f"/usr/sbin/{AGENT.name}")
            place.run(KEYS + SERVICES if more else ":")

        site.on_each(prepare, site.places)
        site.alpha.run("systemctl start nginx redis-server")
        own = {f"10.0.{at.octet}.{at.octet}": at.address() for at in site.places}
        for name, plug in (("alpha", "i-0aaa"), ("beta", "i-0bbb")):
            example = f"fence_aws,plug={plug},region={REGION}"
            own[example] = f"{AGENT.name},plug={self.vpc.instances[name]},ip={API}"
        own["/root/shop"] = str(site.desk.home)
        site.await_archives()
        site.desk.run(manual.command("cloud.md", "holdfast init", own))
        site.desk.run(manual.command("packages.md", "holdfast deploy archives"))

    def refusal(self, command):
        code, said = self.site.alpha.does(command)
        assert code, said
        return " ".join(said.split())

    def served_by(self):
        """The host whose nginx a client reaches, or None."""
        with contextlib.suppress(OSError):
            page = build_opener(ProxyHandler({})).open(f"http://{PRIVATE}/", timeout=3)
            with page:
                return page.read().decode().strip()

    def redis(self, command):
        with contextlib.suppress(OSError), socket.create_connection((ELASTIC, 6379), 3) as link:
            link.sendall(f"{command}\r\n".encode())
            return link.recv(100).decode().split()[-1]

    def roles(self):
        """The owner of nginx, and its standby."""
        owner = self.site[self.site.until("nginx answers", self.served_by)]
        return owner, next(host for host in self.site.hosts if host is not owner)

    def starts(self):
        """What changes when a group is started anywhere, or a service is restarted."""
        groups = self.site.desk.status(lambda now: "groups" in now)["groups"]
        pids = "systemctl show --property MainPID nginx redis-server"
        return [(g["owner"], g["epoch"]) for g in groups], [h.run(pids) for h in self.site.hosts]

    def reported(self, *phrases):
        """Wait until each phrase stands in a line for which `status` fails."""
        self.site.desk.status(lambda now: all(each in str(now["wrong"]) for each in phrases))

    def all_run_on(self, host):
        self.site.until(f"{host.name} serves", lambda: self.served_by() == host.name)
        self.site.desk.active_on(host.name, "redis-server")
        assert self.redis("GET kept") == "yes"
        assert self.vpc.routed_to() == [host.name] * 2


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    folder = tmp_path_factory.mktemp("aws")
    with sites.opened(folder, host=RoutedHost) as site, vpcs.opened(site) as vpc:
        cloud = Cloud(site, vpc)
        cloud.install()
        yield cloud
        site.logs()
        assert vpc.strays() == 0


@pytest.fixture(scope="module")
def protected(installed):
    site, vpc = installed.site, installed.vpc
    (cure,) = re.findall("run `(aws ec2 .*?)`", installed.refusal(f"{installed.protect} --yes"))
    for host in site.hosts:
        its = cure.replace(vpc.cards["alpha"], vpc.cards[host.name])
        host.run(f"{TIED} {its} --endpoint-url http://{API}:{PORT}")
    vpc.changes.clear()
    redis = f"holdfast protect redis-server --move-data {installed.elastic}"
    for command in (installed.protect, redis):
        installed.results.append(site.alpha.run(f"{command} --yes"))
    assert installed.redis("SET kept yes") == "+OK"
    return installed


@pytest.fixture
def cloud(protected):
    protected.site.desk.status()
    yield protected
    protected.vpc.dead = False
    protected.vpc.may_only_read.clear()


def test_protect_refuses_with_the_cure_and_changes_nothing(installed):
    site, vpc, refusal = installed.site, installed.vpc, installed.refusal
    for address in (PRIVATE, f"{site.alpha.subnet}.99/24"):
        bare = f"{AS_IN_AWS}holdfast protect nginx --yes --address {address}"
        assert '--routed-by "aws-route' in refusal(f"unshare --mount sh -ec {shlex.quote(bare)}")
    protect = f"{installed.protect} --yes"
    assert "/root/none cannot be read" in refusal(protect.replace("aws-keys", "none"))
    elastic = f"holdfast protect nginx --yes {installed.elastic}"
    assert "no elastic address 198.51.100.77" in refusal(elastic.replace(ELASTIC, "198.51.100.77"))
    own = vpc.call("AllocateAddress", Domain="vpc", Address="198.51.100.1")
    given = {"AllocationId": own.findtext(".//allocationId")}
    made = vpc.call("AssociateAddress", NetworkInterfaceId=vpc.cards["alpha"], **given)
    assert "would lose its elastic address 198.51.100.1" in refusal(elastic)
    vpc.call("DisassociateAddress", AssociationId=made.findtext(".//associationId"))
    vpc.call("ReleaseAddress", **given)
    assert not vpc.changes
    assert not json.loads(site.holdfast("status --json"))["groups"]


def test_protect_claims_once_and_its_rehearsals_claim_nothing(protected):
    reached = (f"{PRIVATE}, port 80", f"{ELASTIC}, port 6379")
    for said, where in zip(protected.results, reached, strict=True):
        assert f"clients connect to: {where}" in said
        assert "the rehearsal is repeated each week" in said
    claims = [change["NetworkInterfaceId"] for change in protected.vpc.changes]
    assert claims == [protected.vpc.cards["alpha"]] * 3


def test_a_switchover_moves_both_addresses(cloud):
    cloud.site.desk.run(manual.command("cloud.md", "holdfast switchover"))
    assert cloud.served_by() == "beta"
    cloud.site.holdfast("switchover redis-server")
    cloud.all_run_on(cloud.site.beta)


@pytest.mark.parametrize("fault", ["power cut", "cut off"])
def test_a_lost_host_is_stopped_and_its_addresses_move(cloud, fault):
    owner, standby = cloud.roles()
    if fault == "power cut":
        owner.cut_power()
    else:
        owner.unplug(LAN)
    cloud.all_run_on(standby)
    assert not owner.powered
    cloud.vpc.start(owner)
    cloud.site.desk.status()
    cloud.all_run_on(standby)
    # A host that has just booted fences nobody, so the same host must be the next to fail.
    for group in ("nginx", "redis-server"):
        cloud.site.holdfast(f"switchover {group}")


def test_a_late_claim_and_a_deleted_route_are_repaired_without_a_restart(cloud):
    (owner, standby), vpc, before = cloud.roles(), cloud.vpc, cloud.starts()
    route = {"RouteTableId": vpc.tables[0], "DestinationCidrBlock": f"{PRIVATE}/32"}
    late = {"Action": "ReplaceRoute", "NetworkInterfaceId": vpc.cards[standby.name], **route}
    vpc.change(late)
    vpc.change({"Action": "DeleteRoute", **route, "RouteTableId": vpc.tables[1]})
    cloud.reported(f"{PRIVATE} was routed to")
    cloud.all_run_on(owner)
    assert cloud.starts() == before


def test_a_standby_without_the_right_to_claim_is_reported(cloud):
    _, standby = cloud.roles()
    cloud.vpc.may_only_read.add(standby.address())
    cloud.reported("UnauthorizedOperation", f"rights of {standby.name}")


def test_a_dead_api_is_reported_and_stops_nothing(cloud):
    (owner, standby), site, before = cloud.roles(), cloud.site, cloud.starts()
    cloud.vpc.dead = True
    cloud.reported(f"rights of {owner.name}", f"rights of {standby.name}")
    owner.run("systemctl restart holdfast@recovery holdfast@monitor")
    assert "provider cannot be asked" in site.holdfast("switchover nginx", code=1)
    cloud.reported(f"rights of {owner.name}")
    assert cloud.starts() == before
    cloud.all_run_on(owner)

    site.holdfast("stop nginx")
    site.holdfast("start nginx")
    cloud.all_run_on(owner)


def test_a_host_that_loses_power_in_an_outage_serves_again_after_its_boot(cloud):
    owner, _ = cloud.roles()
    cloud.vpc.dead = True
    cloud.reported("rights of alpha", "rights of beta")
    owner.cut_power()
    owner.boot()
    cloud.all_run_on(owner)
