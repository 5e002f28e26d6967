"""The DRBD example of docs/migrating.md takes over a resource that has data, and moves it."""

import pytest

from tests.hosts.host import machines, need
from tests.hosts.machine import WholeMachine
from tests.hosts.network import LAN, SAN
from tests.system.apps import manual
from tests.system.storage import shop, storages
from tests.system.storage.installed import InstalledCluster

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.part(2)]
ADDRESS = f"10.9.{LAN}.10"
UNIT = "[Service]\nExecStart=python3 -I -m http.server --directory /srv/shop 8000"
FORMAT = """set -e
drbdsetup wait-connect 0
drbdadm new-current-uuid --clear-bitmap r0/0
drbdadm primary r0
mkdir /tmp/data; echo kept >/tmp/data/orders; mkfs.ext4 -q -d /tmp/data /dev/drbd0
drbdadm secondary r0
"""


def describe(host, more=""):
    host.run(f"""echo 'resource r0 {{
        device /dev/drbd0; disk {storages.BACKING}; meta-disk internal;
        {more}
        on alpha {{ address 10.9.{SAN}.1:7790; }}
        on beta {{ address 10.9.{SAN}.2:7790; }}
    }}' >/etc/drbd.d/r0.res""")


def test_the_example_serves_the_old_data_on_both_hosts(tmp_path):
    need("systemctl", "dbus-daemon", "curl", *storages.drbd().tools)
    tables = manual.block("migrating.md", "[volumes.shop]").replace("10.0.0.10", ADDRESS)
    text = shop.CLUSTER.partition("[volumes.orders]")[0] + tables
    lines = manual.block("drbd.md", "fence-peer").splitlines()
    fencing = "\n".join(line for line in lines if "DRBD 9" not in line)
    with machines(tmp_path, "alpha", "beta", kind=WholeMachine) as hosts:
        for host in hosts:
            host.systemd = True
            host.boot()
            storages.local_disk(host)
            describe(host)
            host.run("modprobe drbd && drbdadm create-md --force r0 && drbdadm up r0")
            host.run(f"echo '{UNIT}' >/etc/systemd/system/shop.service; systemctl daemon-reload")
        alpha, beta = hosts
        alpha.run(FORMAT)
        for host in hosts:
            host.run("drbdadm down r0")  # as Pacemaker's agent leaves it
            describe(host, fencing)

        with InstalledCluster.running(tmp_path, text, hosts) as cluster:

            def served_by(owner, client):
                def there(status):
                    return shop.all_well(status) and status.groups[0].owner == owner.name

                cluster.until(there, f"well on {owner.name}")
                ask = "curl -s --noproxy '*' --retry 60 --retry-delay 1 --retry-connrefused"
                assert client.run(f"{ask} {ADDRESS}:8000/orders", within=120) == "kept\n"

            served_by(alpha, beta)
            command = manual.command("migrating.md", "holdfast switchover")
            code, said = cluster.holdfast(command.removeprefix("holdfast "), within=180)
            assert code == 0, said
            served_by(beta, alpha)
