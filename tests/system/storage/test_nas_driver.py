"""The driver `nas` without the rest of Holdfast: hard mounts, and activations that come late."""

import json
import re

import pytest

from tests.hosts.host import machines, need
from tests.hosts.machine import WholeMachine
from tests.hosts.network import SAN
from tests.system.storage import storages
from tests.system.storage.cluster import BIN
from tests.system.storage.storages import HERE

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]
POINT = "/srv/orders"


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    kind = storages.nfs(3)
    need(*kind.tools)
    with machines(tmp_path_factory.mktemp("lab"), "alpha", "beta", "server", kind=WholeMachine) as (
        host,
        _,
        server,
    ):
        server.boot()
        kind.share(server)
        host.boot()
        yield host, server


@pytest.fixture
def host(world):
    """The export has no mark, and is not mounted."""
    world[1].run(f"rm -rf {storages.EXPORT}/.holdfast")
    yield world[0]
    world[0].does(f"umount {POINT}")


def driver(host, order, **keys):
    volume = {"export": f"{storages.SERVER}:{storages.EXPORT}", "path": POINT, "version": 3, **keys}
    command = f"{BIN}/python {HERE}/take_export.py '{json.dumps(volume)}' {order}"
    return host.does(command, within=200)


def test_a_soft_mount_is_kept_and_the_next_is_hard_and_outlasts_a_silent_server(host):
    assert driver(host, "activate alpha 1", timeout=30) == (0, "")
    assert driver(host, "activate alpha 2") == (0, "")
    assert ",soft," in host.run(f"grep {POINT} /proc/mounts")
    host.run(f"umount {POINT}")
    assert driver(host, "activate alpha 3", timeout=6, options="hard") == (0, "")

    host.unplug(SAN)
    host.run(f"(date | dd of={POINT}/x conv=fsync; echo $? >/run/wrote) >/dev/null 2>&1 &")
    host.run("until dmesg | grep -q 'not responding'; do sleep 0.5; done", within=200)
    host.plug_in(SAN)
    assert host.run("until [ -s /run/wrote ]; do sleep 0.2; done; cat /run/wrote") == "0\n"


def test_a_late_activation_does_not_run_grant(host):
    grant = ["sh", "-c", "echo $HOLDFAST_EPOCH >>/run/granted"]
    assert driver(host, "activate beta 5", grant=grant) == (0, "")
    assert ",hard," in host.run(f"grep {POINT} /proc/mounts")
    host.run(f"umount {POINT}")
    assert "epoch 4 is past" in driver(host, "activate alpha 4", grant=grant)[1]
    assert host.run("cat /run/granted") == "5\n"
    assert POINT not in host.run("cat /proc/mounts")


def test_the_grant_script_of_the_manual_refuses_a_past_epoch(world):
    server = world[1]
    page = (HERE.parents[2] / "docs/nas.md").read_text()
    script = re.search(r"<<'END'\n.*?\nEND\n", page, re.DOTALL)[0]
    server.run("mkdir -p /vol/uploads /etc/exports.d && mount --bind /var/lib/machine /vol/uploads")
    server.run("cat /var/lib/nfs/etab >/run/etab")
    try:
        server.run(f"sh -s 10 10.9.1.2 {script}")
        assert "epoch 9 is past" in server.does(f"sh -s 9 10.9.1.1 {script}")[1]
        assert re.findall(r"/vol/uploads\s+(\S+)", server.run("exportfs")) == ["10.9.1.2"]
    finally:
        server.run("cat /run/etab >/var/lib/nfs/etab && exportfs -f")
