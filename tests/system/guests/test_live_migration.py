"""Live migration of a real guest: `make guests ONLY=live_migration MIGRATIONS=50`."""

import contextlib
import json
import os
import select
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from holdfast.clock import wall_time
from holdfast.local import pidfds
from tests.hosts.host import WITHIN
from tests.hosts.network import OBSERVER
from tests.support.builds import NEXT, put_archive
from tests.support.collector import Collector
from tests.system.apps.site import opened
from tests.system.guests import live_guest, migrations

pytestmark = [pytest.mark.apps, pytest.mark.timeout(3600)]
ROUNDS = int(os.environ.get("MIGRATIONS", "4"))
STORAGE, LIBVIRT = "holdfast.storage_replication", "/usr/sbin/libvirtd"
STEPS = ("prepare", "send", "release", "promote", "resume")
BOOTS = {
    "source": ("prepare", "send", "release"),
    "target": ("release", "promote", "resume"),
    "leader": (),
}
"""The steps in which the loss of that place loses the guest's memory."""
# This machine has no memory controller that reports errors, so the monitor is shown one's files.
MEMORY_ERROR = """
mkdir -p /run/hardware/edac/mc/mc0 /run/systemd/system/holdfast@monitor.service.d
cd /run/hardware/edac/mc/mc0; echo 60 >seconds_since_reset; echo 1 >ue_count; echo 0 >ce_count
printf '%s\\n' [Service] BindReadOnlyPaths=/run/hardware:/sys/devices/system \
    >/run/systemd/system/holdfast@monitor.service.d/hardware.conf
systemctl daemon-reload; systemctl restart holdfast@monitor
"""


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with opened(tmp_path_factory.mktemp("site")) as made:
        live_guest.prepare(made)
        made.deploy()
        migrations.add_group(made)
        yield made


@pytest.fixture
def seen(site):
    site.desk.status()
    with live_guest.Observer(site) as observer:
        observer.writes()
        yield observer


def qemu(host):
    return host.processes("guest=erp,debug-threads=on")


@contextlib.contextmanager
def stopper(host, service):
    """A function that stops the service's main process until the block ends."""
    (pid,) = host.processes(service)[:1]
    handle = pidfds.of(pid)
    try:
        yield lambda: pidfds.send_signal(handle, signal.SIGSTOP)
    finally:
        with contextlib.suppress(ProcessLookupError):
            pidfds.send_signal(handle, signal.SIGCONT)
        os.close(handle)


@contextlib.contextmanager
def held_at(site, step, source, target):
    """A switchover that cannot get past the step, since the process that would do it is stopped."""

    def reached(wanted):
        return lambda now: (move := now.groups[0].migration) is not None and move.step == wanted

    def promoted(now):
        return all(one.pulse.role == "primary" for one in now.volumes if one.node == target.name)

    waits = {"release": (source, STORAGE), "resume": (target, LIBVIRT)}.get(step, (target, STORAGE))
    guest = pidfds.of(qemu(source)[0])
    with (
        ThreadPoolExecutor() as threads,
        migrations.status_reader(site) as until,
        stopper(*waits) as stop,
    ):
        if step == "send":
            source.run("virsh migrate-setspeed erp 16")
        threads.submit(site.holdfast, f"switchover erp --to {target.name}", code=None)
        if step == "prepare":
            stop()
            until(reached("preparing"))
        elif step == "send":
            until(lambda now: reached("sending")(now) and now.groups[0].migration.transfer)
        else:
            assert select.select([guest], [], [], WITHIN)[0], "the source's QEMU does not end"
            stop()
            until(reached("sending" if step == "release" else "arrived"))
            if step == "resume":
                until(promoted)
        os.close(guest)
        yield


def test_the_guest_keeps_its_boot_its_connection_and_every_write(site, seen):
    source, target = migrations.ends(site)
    visited, began = [source.name], wall_time()
    for _ in range(ROUNDS):
        site.holdfast(f"switchover erp --to {target.name}")
        seen.writes(target.name)
        visited.append(target.name)
        source, target = migrations.ends(site)
    assert (len(seen.boots), seen.connections, seen.hosts()) == (1, 1, visited)
    assert not qemu(target)
    events = map(json.loads, site.holdfast(f"events --json --since {began}").splitlines())
    signals = [one for one in events if "health_signal" in one["type"] and "erp" in one["subject"]]
    assert not [one for one in signals if one["data"]["state"] != "ok"]
    site.holdfast("audit verify")


def test_a_migration_is_one_trace(site, seen):
    with contextlib.closing(Collector(OBSERVER)) as collector:
        site.desk.describe(f'[telemetry]\nendpoint = "{collector.url}"')
        site.holdfast(f"config apply {site.desk.home}/cluster.toml --yes")
        site.holdfast(f"switchover erp --to {migrations.ends(site)[1].name}")
        steps = ("receive", "migrate", "stop", "promote", "start", "verify")
        spans = collector.wait_for("switchover erp", *steps, within=WITHIN)
    root = spans["switchover erp"].span
    parents = {(spans[one].span.trace_id, spans[one].span.parent_span_id) for one in steps}
    assert parents == {(root.trace_id, root.span_id)}
    (pause,) = (one.value.double_value for one in root.attributes if one.key == "holdfast.pause")
    assert 0 < pause < (root.end_time_unix_nano - root.start_time_unix_nano) / 1e9
    seen.writes()
    assert (len(seen.boots), seen.connections) == (1, 1)


def test_a_drain_and_a_reboot_move_it_live(site, seen):
    first, second = migrations.ends(site)
    site.holdfast(f"node drain {first.name}")
    seen.writes(second.name)
    site.holdfast(f"node ready {first.name}")
    site.desk.status()
    second.shut_down(within=WITHIN)
    seen.writes(first.name)
    second.boot()
    assert (len(seen.boots), seen.connections) == (1, 1)
    assert not site.switched_off


def test_an_upgrade_that_empties_each_host_moves_it_live(site, seen):
    put_archive(site.folder / "next", NEXT)
    site.holdfast("upgrade next --move")
    seen.writes()
    assert (len(seen.boots), seen.connections) == (1, 1)
    assert len(seen.hosts()) > 1


def test_it_leaves_failing_hardware_live(site, seen):
    source, target = migrations.ends(site)
    source.run(MEMORY_ERROR)
    seen.writes(target.name)
    assert (len(seen.boots), seen.connections) == (1, 1)
    assert "hardware_failing" in site.holdfast("why erp")
    source.run("echo 0 >/run/hardware/edac/mc/mc0/ue_count; systemctl restart holdfast@monitor")


def test_a_move_that_cannot_finish_leaves_the_guest_running(site, seen):
    source, target = migrations.ends(site)
    with held_at(site, "send", source, target):
        os.kill(qemu(target)[0], signal.SIGKILL)
    assert migrations.ends(site)[0] is source
    seen.writes(source.name)
    assert (len(seen.boots), seen.connections, seen.hosts()) == (1, 1, [source.name])
    assert not qemu(target)
    source.run("virsh migrate-setspeed erp 100000")


def test_an_offline_move_boots_it(site, seen):
    target = migrations.ends(site)[1]
    site.holdfast(f"switchover erp --to {target.name} --offline")
    seen.writes(target.name)
    assert len(seen.boots) == 2


@pytest.mark.draw(3)
@pytest.mark.parametrize("victim", BOOTS)
@pytest.mark.parametrize("step", STEPS)
def test_a_place_loses_power(site, seen, step, victim):
    source, target = migrations.ends(site)
    lost = {"source": source, "target": target, "leader": site.witness}[victim]
    site.holdfast("lead witness")
    with held_at(site, step, source, target):
        lost.cut_power()
    now = site.desk.status(lambda now: runs_without(now, lost.name))
    owner = site[now["groups"][0]["owner"]]
    seen.writes(owner.name)
    lost.boot()
    migrations.clear(site)
    seen.writes(owner.name)
    assert seen.hosts() == list(dict.fromkeys([source.name, owner.name]))
    assert len(seen.boots) == 1 + (step in BOOTS[victim])
    assert [host for host in site.hosts if qemu(host)] == [owner]
    assert not site.switched_off
    owner.run("virsh migrate-setspeed erp 100000")


def runs_without(status, place):
    group = status["groups"][0]
    return group["phase"] == group["reported"] == "active" and group["owner"] != place
