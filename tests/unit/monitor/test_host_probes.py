"""The probes of the host's kernel, devices, file systems and network.

tests/system/storage/test_host_probes.py shows them real faults.
"""

import asyncio
import contextlib
import os
import threading
from collections.abc import AsyncIterator
from ipaddress import ip_address
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.config.volumes import DirectoryVolume
from holdfast.events.fields import Health
from holdfast.findings.finding import Finding
from holdfast.local import machine, mounts
from holdfast.monitor.core.observation import Observation
from holdfast.monitor.core.stalls import Activity, Device, Stalls, activities
from holdfast.monitor.shell.probes import disk, network, space
from holdfast.monitor.shell.probes.base import Probe, Unsupported, host_subject
from holdfast.monitor.shell.probes.inspecting import InspectingProbe
from holdfast.monitor.shell.probes.kernel import KernelLogProbe
from holdfast.monitor.shell.probes.places import Current
from holdfast.monitor.shell.probes.steal import StealProbe
from holdfast.monitor.shell.supervisor import Supervisor
from holdfast.probes import ProbeName
from holdfast.structs import replace
from tests.support.decider_world import cluster
from tests.support.waiting import until


@pytest.fixture(autouse=True)
def outside_a_container(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(machine, "in_container", lambda: False)


@contextlib.asynccontextmanager
async def running(probe: Probe) -> AsyncIterator[list[Observation]]:
    seen: list[Observation] = []
    task = asyncio.create_task(probe.run(seen.append))
    try:
        yield seen
    finally:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task


def states(seen: list[Observation], probe: str) -> list[Health]:
    return [one.state for one in seen if one.subject.probe == probe]


async def test_the_log_only_warns_wakes_other_probes_and_is_forgotten(tmp_path: Path) -> None:
    os.mkfifo(log := tmp_path / "kmsg")
    writer, wake = os.open(log, os.O_RDWR), asyncio.Event()
    probe = KernelLogProbe(host_subject("a", ProbeName.KERNEL), 0.001, [wake], log)
    async with running(probe) as seen:
        os.write(writer, b"2,1,1,-;EXT4-fs (sdb1): Remounting filesystem read-only\n")
        os.write(writer, b"6,2,1,-;oom-kill:constraint=CONSTRAINT_NONE,x,task=a,pid=1,uid=0\n")
        await until(lambda: Health.OK in states(seen, "kernel-sdb"))
    os.close(writer)
    assert states(seen, "kernel-sdb") == [Health.DEGRADED, Health.OK]
    assert {one.subject.probe for one in seen} == {"kernel", "kernel-sdb"}
    assert wake.is_set()


async def test_a_log_that_cannot_be_read_is_unsupported(tmp_path: Path) -> None:
    with pytest.raises(Unsupported, match="cannot be read"):
        await KernelLogProbe(host_subject("a", ProbeName.OOM), 1, path=tmp_path / "no").run(print)


async def test_a_new_cluster_file_ends_the_findings_of_the_replaced_probes() -> None:
    async def inspect() -> list[Finding]:
        return [Finding(object="/var", state=Health.DEGRADED, reason="full")]

    seen: list[Observation] = []
    supervisor = Supervisor(seen.append, lambda _: [], lambda *_: None, print)
    subject = host_subject("a", ProbeName.SPACE)
    probes = [InspectingProbe(subject=subject, inspect=inspect, interval=600, deadline=60)]
    tasks = supervisor.start(probes)
    await until(lambda: bool(seen))
    supervisor.retire(tasks, probes)
    await supervisor.stop()
    assert states(seen, "space-/var") == [Health.DEGRADED, Health.OK]


async def test_the_finding_about_a_removed_volume_ends_and_that_of_another_stays(tmp_path) -> None:
    def probes(*names: str):
        volumes = {name: DirectoryVolume(path=str(tmp_path)) for name in names}
        always_full = replace(cluster().monitor, disk_free_degraded=100.0)
        return disk.probes("a", replace(cluster(), volumes=volumes, monitor=always_full), tmp_path)

    seen: list[Observation] = []
    supervisor = Supervisor(seen.append, lambda _: [], lambda *_: None, print)
    tasks = supervisor.start(probes("old", "kept"))
    await until(lambda: len({found.subject.entity for found in seen}) == 3)
    supervisor.retire(tasks, probes("kept"))
    await supervisor.stop()
    latest = {found.subject.entity: found.state for found in seen}
    assert (latest["volume/old"], latest["volume/kept"]) == (Health.OK, Health.DEGRADED)


async def test_steal_is_a_share_of_all_time_and_unsupported_where_none_is_counted(
    tmp_path: Path,
) -> None:
    stat = tmp_path / "stat"
    stat.write_text("cpu  10 0 10 80 0 0 0 0 5 0\n")
    with pytest.raises(Unsupported):
        await StealProbe("a", 0.0001, tmp_path).run(print)
    stat.write_text("cpu  10 0 10 80 0 0 0 1 5 0\n")
    seen: list[Observation] = []

    def report(one: Observation) -> None:
        stat.write_text("cpu  40 0 10 120 0 0 0 31 35 0\n")
        seen.append(one)

    task = asyncio.create_task(StealProbe("a", 0.0001, tmp_path).run(report))
    await until(lambda: len(seen) > 2)
    task.cancel()
    assert states(seen, "steal")[:3] == [Health.OK, Health.DEGRADED, Health.OK]
    assert seen[1].measurements["steal_percent"] == 30
    assert "longest_gap_seconds" in seen[1].measurements


DISK, LV = {"sda": Device()}, {"sda": Device(), "dm-0": Device(("sda",))}
MIRROR = {"sda": Device(), "sdb": Device(), "md0": Device(("sda", "sdb"))}


@pytest.mark.parametrize(
    ("stack", "stuck", "busy", "hung", "blocks_the_last"),
    [
        (DISK, "sda", "", ["sda"], "sda"),
        (DISK, "", "sda", [], ""),
        (DISK, "", "", [], ""),
        (LV, "sda dm-0", "", ["sda"], "sda"),
        (LV, "dm-0", "", ["dm-0"], "dm-0"),
        (LV, "dm-0", "sda", [], ""),
        ({**LV, "dm-0": Device(("sda",), holds=True)}, "dm-0", "", [], ""),
        ({**LV, "sda": Device(holds=True)}, "sda dm-0", "", [], ""),
        ({**LV, "dm-0": Device(("sda",), holds=True)}, "sda dm-0", "", ["sda"], "sda"),
        (MIRROR, "sda", "sdb md0", ["sda"], ""),
        (MIRROR, "sda md0", "", ["sda"], "sda"),
        (MIRROR, "md0", "", [], ""),
    ],
)
def test_only_the_lowest_device_that_completes_nothing_hangs(
    stack: dict[str, Device], stuck: str, busy: str, hung: list[str], blocks_the_last: str
) -> None:
    stalls = Stalls()
    for second in range(11):
        assert stalls.hung(stack, 10) == {}
        now = dict.fromkeys(stack, Activity(5, 0)) | dict.fromkeys(stuck.split(), Activity(5, 1))
        stalls.take(now | dict.fromkeys(busy.split(), Activity(second, 200)), 1.0)
    assert list(stalls.hung(stack, 10)) == hung
    assert stalls.blocking(stack, list(stack)[-1], 10) == blocks_the_last
    assert stalls.blocking(stack, list(stack)[-1], 11) == ""


def test_discards_and_flushes_count_as_completed() -> None:
    text = "8 0 sda 1 9 9 9 2 9 9 9 7 9 9 4 9 9 9 8 9\n8 16 sdb 1 9 9 9 2 9 9 9 0 9 9\n"
    assert activities(text) == {"sda": Activity(15, 7), "sdb": Activity(3, 0)}


TABLE = """\
1 0 8:1 / / rw - ext4 /dev/sda1 rw
2 1 0:2 / /proc rw - proc proc rw
3 1 0:3 / /run rw - tmpfs tmpfs rw
4 3 0:4 / /run/user/0 rw - tmpfs tmpfs rw
5 1 8:2 /www /www rw - xfs /dev/sda2 rw
6 1 8:2 / /srv/data rw - xfs /dev/sda2 rw
7 1 7:0 / /snap/core/1 ro - squashfs /dev/loop0 ro
8 1 0:8 / /var/lib/docker/x/merged rw - overlay overlay rw
9 1 0:9 / /home rw - autofs auto.home rw
10 9 0:10 / /home/ana rw - nfs4 nas:/ana rw
11 1 0:11 / /backup rw - nfs4 nas:/backup rw
12 1 8:3 / /old/below rw - ext4 /dev/sda3 rw
13 1 0:13 / /old rw - autofs systemd-1 rw
14 1 8:4 / /cd ro - ext4 /dev/sda4 ro
"""


def test_each_file_system_that_can_fill_is_asked_once_and_no_automount() -> None:
    chosen = space.fillable(mounts.parse(TABLE), reported={"8:1"})
    assert {one.point for one in chosen} == {"/run", "/srv/data", "/backup"}


async def test_a_file_system_that_hangs_keeps_one_thread(monkeypatch: pytest.MonkeyPatch) -> None:
    asked: list[str] = []
    over, table = threading.Event(), mounts.parse("2 1 0:11 / /backup rw - nfs4 nas:/b rw")

    def hang(point: str) -> None:
        asked.append(point)
        over.wait(60)

    monkeypatch.setattr(mounts, "read", lambda: table)
    monkeypatch.setattr(os, "statvfs", hang)
    monkeypatch.setattr(space, "ANSWER_WITHIN", 0.05)
    one = space.Space("alpha", lambda: Current(cluster()), Path("/state"))
    found = [await one.inspect() for _ in range(3)]
    await until(lambda: bool(asked))
    over.set()
    assert [[each.state for each in look] for look in found] == [[Health.UNKNOWN]] * 3
    assert asked == ["/backup"]


def test_an_interface_is_judged_by_its_rate_of_errors_and_not_by_drops() -> None:
    errors = network.InterfaceErrors()

    def look(packets: int, bad: int, dropped: int = 0) -> str:
        line = f"  eth0: 9 {packets} {bad} {dropped} 0 0 0 0 9 0 0 {dropped} 0 0 0 0"
        (one,) = errors.judge(network.counters(f"Inter-| Receive\n face |bytes\n{line}\n"))
        return one.state.value

    assert look(100, 5000) == "ok", "errors of the past"
    assert look(200, 5003, dropped=900) == "ok"
    assert look(300, 5050) == "degraded"
    assert [look(400, 5050) for _ in range(3)] == ["degraded", "degraded", "ok"]
    assert look(1_000_000, 5100) == "ok"
    assert look(5, 0) == "ok", "the counters were reset"


def test_only_default_routes_with_a_gateway_count() -> None:
    ipv4 = "eth0 00000000 0A00000A 3 0 0 0 00000000\nppp0 00000000 00000000 1 0 0 0 00000000\n"
    ipv4 += "eth1 00000000 0B00000B 3 0 0 0 00000080\n"
    none, router = "0" * 32, "fe80" + "1".zfill(28)
    ipv6 = f"{none} 00 {none} 00 {router} 1 1 0 3 eth2\n{none} 00 {none} 00 {none} 1 1 0 3 lo\n"
    assert network.default_gateways(ipv4, ipv6) == [
        ("eth0", ip_address("10.0.0.10")),
        ("eth2", ip_address("fe80::1")),
    ]


@settings(max_examples=50)
@given(st.lists(st.sampled_from(["00000000", "00", "-1", "7", "a:", "f" * 32, "\n"]) | st.text()))
def test_no_text_makes_a_parser_raise(words: list[str]) -> None:
    text = " ".join(words)
    activities(text)
    network.counters(text)
    network.default_gateways(text, text)
