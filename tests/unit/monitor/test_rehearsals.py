"""The monitor leaves out what a rehearsal uses or causes, and nothing else."""

import asyncio
import os

import pytest

from holdfast.events import Health
from holdfast.kinds.volume.attaching.attachments import Attachment, AttachmentStore, served_paths
from holdfast.local import cgroup, machine, mounts, rehearsing
from holdfast.monitor.core.neighbours import User
from holdfast.monitor.core.strain import Strain
from holdfast.monitor.shell import counters, rehearsals
from holdfast.monitor.shell.probes import space
from holdfast.monitor.shell.probes.base import host_subject
from holdfast.monitor.shell.probes.kernel import KernelLogProbe
from holdfast.monitor.shell.probes.strain import StrainProbe
from tests.support.waiting import until
from tests.unit.monitor.test_host_probes import running, states

RUN = f"{rehearsing.SLICE}1.slice"


@pytest.fixture
def host(tmp_path, monkeypatch):
    """A host on which a rehearsal runs: the root of its control groups."""
    for folder in ("runs/1/devices", f"groups/{RUN}", "groups/system.slice"):
        (tmp_path / folder).mkdir(parents=True)
    for module in (rehearsing, rehearsals):
        monkeypatch.setattr(module, "FOLDER", tmp_path / "runs")
    monkeypatch.setattr(cgroup, "of_systemd", lambda n: cgroup.Cgroup(tmp_path / "groups" / n))
    monkeypatch.setattr(machine, "in_container", lambda: False)
    return tmp_path / "groups"


@pytest.fixture
def now(monkeypatch):
    at = [0.0]
    monkeypatch.setattr(rehearsals.clock, "monotonic", lambda: at[0])
    return at


def test_its_pressure_is_left_out_also_just_after_its_end_but_not_that_of_others(host, now):
    def waits(group, percent):
        (host / group / "cpu.pressure").write_text(f"some avg10={percent} avg60=0.00 total=1\n")

    pressure = rehearsals.Pressure("cpu")
    assert pressure.without(1) == 1
    waits(RUN, 88)
    waits("system.slice", 5)
    assert pressure.without(90) == 5
    waits("system.slice", 70)
    assert pressure.without(90) == 70
    waits("system.slice", 1)
    (host / RUN / "cpu.pressure").unlink()
    (host / RUN).rmdir()
    now[0] += 5
    assert pressure.without(55) < 2
    now[0] += 60
    assert pressure.without(55) == 55
    (host / RUN).mkdir()
    waits(RUN, 88)
    assert pressure.without(90) == 55


async def test_its_memory_and_its_load_are_left_out(host, now):
    (host / RUN / "memory.stat").write_text("anon 1000\nfile 500\nshmem 200\n")
    assert rehearsals.memory() == 1200
    load = rehearsals.Load()
    spinning = await asyncio.create_subprocess_exec("sh", "-c", "while :; do :; done")
    try:
        (host / RUN / "cgroup.procs").write_text(f"{spinning.pid}\n")
        await until(lambda: counters.busy_threads([host / RUN]) == 1)
        now[0] += 600
        assert await load.without(3.0) == pytest.approx(2.0, abs=0.01)
    finally:
        spinning.kill()
        await spinning.wait()


async def test_its_devices_and_its_memory_limit_give_no_finding(host, tmp_path):
    store = AttachmentStore(rehearsing.FOLDER / "1/devices")
    store.keep(Attachment(volume="data", uri="", how="device", path="/dev/nbd3"))
    assert "/dev/nbd3" in served_paths()
    os.mkfifo(log := tmp_path / "kmsg")
    writer = os.open(log, os.O_RDWR)

    async def found(name, *messages, last):
        async with running(KernelLogProbe(host_subject("a", name), 1, path=log)) as seen:
            await until(lambda: seen)
            store.forget("data")  # the messages are read after the device has gone
            os.write(writer, "".join(f"3,1,1,-;{one}\n" for one in messages).encode())
            await until(lambda: Health.DEGRADED in states(seen, last))
        return {one.subject.probe for one in seen} - {name, last}

    errors = [f"EXT4-fs ({one}): Remounting filesystem read-only" for one in ("nbd3", "nbd4")]
    assert not await found("kernel", *errors, last="kernel-nbd4")
    kill = "oom-kill:constraint=CONSTRAINT_{},task_memcg=/{},task=a,pid=1,uid=0"
    at_its_limit, by_the_host = f"MEMCG,x,oom_memcg=/{RUN}", "NONE,x"
    kills = [kill.format(one, RUN) for one in (at_its_limit, by_the_host)]
    assert not await found("oom", *kills, last="oom-host")
    os.close(writer)


def test_its_file_systems_may_fill():
    table = mounts.parse(
        "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n"
        f"2 1 43:0 / {rehearsing.FOLDER}/1/data rw - ext4 /dev/nbd0 rw\n"
    )
    assert [one.point for one in space.fillable(table, ())] == ["/"]


async def test_it_is_no_noisy_neighbour_and_no_other_is_blamed_for_it(monkeypatch):
    users = [
        User(program="postgres", amount=0.9, cgroup=f"/{RUN}/payload"),
        User(program="cron", amount=0.1, cgroup="/system.slice/cron.service"),
    ]
    monkeypatch.setattr(counters, "users", lambda *_: (0.1, users))
    probe = StrainProbe(host_subject("a", "own-load"), "web/app", {})
    seen = await probe._named("neighbour-cpu", Strain("cpu", 0.8, "others"))
    assert (seen.subject.probe, seen.object) == ("own-load", "")
    assert "the rehearsal on this node (mostly postgres)" in seen.reason
