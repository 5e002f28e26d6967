"""The pure parts of the probes: parsing, thresholds, links, silence."""

import asyncio
import os
import struct
import sys
from pathlib import Path
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.config.model import Thresholds
from holdfast.events.fields import Health
from holdfast.kinds.address.watch import LINK_BACK_WITHIN
from holdfast.local import netlink
from holdfast.local.netlink import LIST_ENDS, Link
from holdfast.monitor.core import signals
from holdfast.monitor.core.observation import Observation
from holdfast.monitor.shell.probes import disk, host, pressure
from holdfast.monitor.shell.probes.base import ProbeUnavailable, Threshold
from holdfast.monitor.shell.probes.cluster_file import ClusterFileProbe
from holdfast.monitor.shell.probes.links import Links
from holdfast.monitor.shell.probes.peers import Silence
from holdfast.timing import PROFILES
from tests.support.cluster_file import write_cluster_file

PRESSURE = """some avg10=41.50 avg60=4.16 avg300=2.65 total=24841629
full avg10=1.00 avg60=0.50 avg300=0.25 total=12
"""


def test_pressure_file() -> None:
    measured = pressure.parse(PRESSURE, place="cpu")
    assert measured["some_avg10_percent"] == 41.5
    assert measured["full_avg300_percent"] == 0.25


@pytest.mark.parametrize("text", ["", "some", "some avg10=x avg60=0 avg300=0", "full avg10=1.0"])
def test_an_unreadable_pressure_file_is_named(text: str) -> None:
    with pytest.raises(ProbeUnavailable, match="/proc/pressure/io"):
        pressure.parse(text, place="/proc/pressure/io")


@pytest.mark.skipif(
    not Path("/proc/pressure").is_dir(), reason="this kernel has no PSI (/proc/pressure)"
)
@pytest.mark.parametrize("resource", pressure.RESOURCES)
def test_this_kernels_pressure(resource: str) -> None:
    path = Path("/proc/pressure") / resource
    measured = pressure.parse(path.read_text(encoding="ascii"), place=str(path))
    assert 0 <= measured["some_avg10_percent"] <= 100


async def test_a_kernel_without_pressure_is_told_once_and_its_probes_are_unsupported(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    seen: list[Observation] = []
    for probe in pressure.probes("alpha", Thresholds(), root=tmp_path):
        await probe.run(seen.append)
    assert [(one.state, one.supported) for one in seen] == [(Health.OK, False)] * 3
    assert caplog.text.count("CONFIG_PSI") == 1


async def test_of_a_calm_machine_nothing_is_read_until_something_stalls(tmp_path: Path) -> None:
    levels = {"enter": 40.0, "calm": 10.0}
    seen: asyncio.Queue[Observation] = asyncio.Queue()
    for resource in pressure.RESOURCES:
        (tmp_path / resource).write_text(PRESSURE.replace("41.50", str(levels["calm"])))
    stalled = asyncio.Event()
    with patch.object(pressure.PriorityEvents, "wait", lambda _: stalled.wait()):
        probe = pressure.probes("alpha", Thresholds(interval=0.01), root=tmp_path)[0]
        task = asyncio.create_task(probe.run(seen.put_nowait))
        async with asyncio.timeout(10):
            assert (await seen.get()).state is Health.OK
            (tmp_path / "cpu").write_text(PRESSURE)
            await asyncio.sleep(0.05)
            assert seen.empty()
            stalled.set()
            assert (await seen.get()).state is Health.DEGRADED
        task.cancel()


async def test_the_kernel_tells_of_a_stall_or_is_not_waited_for() -> None:
    """Whether this kernel takes the trigger or not: one that is due at once returns."""
    events = pressure.PriorityEvents(lambda: pressure._trigger(Path("/proc/pressure/cpu"), 0.5))
    busy = "while True: pass"
    async with asyncio.timeout(30):
        waiting = asyncio.create_task(events.wait())
        burners = [
            await asyncio.create_subprocess_exec(sys.executable, "-c", busy)
            for _ in range(2 * (os.cpu_count() or 1))
        ]
        try:
            await waiting
        finally:
            for burner in burners:
                burner.kill()
                await burner.wait()


def test_memory() -> None:
    text = "MemTotal:        1000 kB\nMemFree:    1 kB\nMemAvailable:     40 kB\n"
    sample = host.parse_meminfo(text, place="meminfo")
    assert sample.value == pytest.approx(4.0)
    with pytest.raises(ProbeUnavailable, match="meminfo"):
        host.parse_meminfo("MemTotal: 0 kB\nMemAvailable: 0 kB\n", place="meminfo")


def test_steal_is_measured_between_two_readings() -> None:
    before = host.parse_cpu_ticks("cpu  100 0 100 800 0 0 0 0 50 0\ncpu0 1 2 3\n")
    after = host.parse_cpu_ticks("cpu  150 0 100 825 0 0 0 25 100 0\n")
    assert host.steal_percent(before, after) == pytest.approx(25.0)
    assert host.steal_percent(after, after) == 0.0
    assert host.steal_percent([], after) == pytest.approx(100 * 25 / 1100)


@pytest.mark.parametrize("text", ["", "intr 1 2 3", "cpu 1 2 3", "cpu a b c d e f g h"])
def test_unreadable_cpu_ticks(text: str) -> None:
    with pytest.raises(ProbeUnavailable, match="/proc/stat"):
        host.parse_cpu_ticks(text)


def test_the_scarcer_of_space_and_inodes_counts() -> None:
    few_inodes = os.statvfs_result((4096, 4096, 1000, 500, 400, 1000, 20, 10, 0, 255))
    sample = disk.sample(few_inodes, place="/x")
    assert sample.value == pytest.approx(1.0)
    assert "inodes" in sample.reason
    no_inodes = os.statvfs_result((4096, 4096, 1000, 500, 400, 0, 0, 0, 0, 255))
    assert disk.sample(no_inodes, place="/x").value == pytest.approx(40.0)


@given(values=st.lists(st.floats(0, 100), max_size=50), level=st.floats(1, 60))
def test_between_the_levels_nothing_changes(values: list[float], level: float) -> None:
    for threshold in (Threshold.above(level), Threshold.below(level)):
        low, high = sorted((threshold.enter, threshold.leave))
        was = False
        for value in values:
            now = threshold.exceeded(value, was)
            assert now == was or not low < value < high
            was = now


def test_threshold_directions() -> None:
    above, below = Threshold.above(40.0), Threshold.below(5.0)
    assert above.exceeded(40.0, was=False)
    assert not above.exceeded(35.0, was=False)
    assert above.exceeded(35.0, was=True)
    assert not above.exceeded(29.0, was=True)
    assert below.exceeded(5.0, was=False)
    assert not below.exceeded(6.0, was=False)
    assert below.exceeded(6.0, was=True)
    assert not below.exceeded(8.0, was=True)


def test_a_value_between_the_levels_is_explained() -> None:
    above, below = Threshold.above(40.0, " %"), Threshold.below(5.0, " %")
    assert above.describe(50.0, exceeded=True) == "degraded from 40 %"
    assert above.describe(35.7, exceeded=True) == (
        "degraded since it reached 40 %, until it is below 30 %"
    )
    assert below.describe(6.0, exceeded=True) == (
        "degraded since it reached 5 %, until it is above 7.5 %"
    )


# --- links -----------------------------------------------------------------------------------


def up(name: str, **more: object) -> Link:
    return Link(name=name, enabled=True, carrier=True, **more)  # type: ignore[arg-type]


def states(seen: list[Observation]) -> list[tuple[str, Health]]:
    return [(one.subject.probe, one.state) for one in seen]


def test_a_veth_is_known_to_be_down_before_an_address_on_it_fails() -> None:
    links = Links("alpha")
    links.take(up("eth0", kind="veth"))
    (down,) = links.take(Link(name="eth0", kind="veth", enabled=True))
    assert 0 < down.hold <= LINK_BACK_WITHIN - 1


def test_only_a_link_that_was_up_can_go_down() -> None:
    links = Links("alpha")
    assert links.take(Link(name="eth1", enabled=True)) == []
    assert states(links.take(up("eth0"))) == [("link-eth0", Health.OK)]
    assert links.take(LIST_ENDS) == []
    (down,) = links.take(Link(name="eth0", enabled=True))
    assert down.state is Health.DEGRADED
    assert "no carrier" in down.reason
    assert down.object == "eth0"
    assert states(links.take(up("eth0"))) == [("link-eth0", Health.OK)]
    assert states(links.take(up("eth1"))) == [("link-eth1", Health.OK)]
    (removed,) = links.take(Link(name="eth1", removed=True))
    assert "removed" in removed.reason
    assert removed.state is Health.DEGRADED


def test_loopback_and_the_links_of_guests_are_not_watched() -> None:
    links = Links("alpha")
    for change in (
        up("lo", loopback=True),
        up("br0", kind="bridge"),
        up("veth1", kind="veth", enslaved=True),
    ):
        assert links.take(change) == []
    assert states(links.take(up("tun0", kind="tun"))) == [("link-tun0", Health.OK)]
    links.take(LIST_ENDS)
    assert links.take(up("veth2", kind="veth")) == []
    assert states(links.take(up("bond0", kind="bond"))) == [("link-bond0", Health.OK)]


def test_a_virtual_link_that_is_removed_is_no_longer_down() -> None:
    links = Links("alpha")
    links.take(up("tun0", kind="tun"))
    assert states(links.take(Link(name="tun0", kind="tun"))) == [("link-tun0", Health.DEGRADED)]
    removed = Link(name="tun0", kind="tun", removed=True)
    assert states(links.take(removed)) == [("link-tun0", Health.OK)]
    assert links.take(removed) == []


def attribute(kind: int, value: bytes) -> bytes:
    length = 4 + len(value)
    return struct.pack("=HH", length, kind) + value + b"\0" * (-length % 4)


def message(kind: int, body: bytes) -> bytes:
    return struct.pack("=IHHII", 16 + len(body), kind, 0, 0, 0) + body


def test_netlink_messages_are_read() -> None:
    info = attribute(18, attribute(1, b"veth\0") + attribute(2, b"\0\0\0\0"))
    body = struct.pack("=BxHiII", 0, 1, 7, 0x10043, 0) + attribute(3, b"veth1\0")
    body += attribute(10, struct.pack("=I", 3)) + info
    assert netlink.parse(message(16, body) + message(3, b"\0\0\0\0") + message(99, b"")) == [
        Link(name="veth1", index=7, enabled=True, carrier=True, enslaved=True, kind="veth"),
        LIST_ENDS,
    ]
    assert netlink.parse(message(17, body))[0].removed


@pytest.mark.parametrize("family", [7, 10])
def test_what_a_bridge_says_of_its_port_is_not_about_a_network_card(family: int) -> None:
    """Such a message carries no kind, as those about a physical link."""
    body = struct.pack("=BxHiII", family, 1, 7, 0x10043, 0) + attribute(3, b"veth1\0")
    assert netlink.parse(message(16, body) + message(17, body)) == []


def test_a_veth_that_ends_with_its_container_was_never_down() -> None:
    links, state, minted = Links("alpha"), signals.State(observer="alpha"), iter("abcdef")
    changes = [
        up("cali1", kind="veth"),
        LIST_ENDS,
        Link(name="cali1", kind="veth"),
        Link(name="cali1", kind="veth", removed=True),
    ]
    drafts = []
    for at, change in enumerate(changes):
        for seen in links.take(change):
            state, made = signals.observe(state, seen, at * 0.01, lambda: next(minted))
            drafts += made
    assert drafts == []


@given(st.binary(max_size=200))
def test_garbage_is_a_value_error_or_nothing(data: bytes) -> None:
    for raw in (data, message(16, data), message(20, data), message(20, b"\2" + data)):
        try:
            netlink.parse(raw)
        except ValueError:
            continue


# --- peers -----------------------------------------------------------------------------------

TIMING = PROFILES["standard"]
STEP = TIMING.pulse_every


def test_a_peer_counts_from_when_it_was_first_heard() -> None:
    silence = Silence(["beta", "gamma"], TIMING)
    assert not silence.heard("alpha", 0.0)
    assert silence.poll(100.0, connected=True) == []
    assert silence.heard("beta", 100.1)
    assert [one.subject.entity for one in silence.poll(100.2, connected=True)] == ["node/beta"]


def _listen(silence: Silence, start: float, seconds: float, connected: bool = True) -> float:
    now = start
    while now < start + seconds:
        now += STEP
        silence.poll(now, connected)
    return now


def test_silence_beyond_the_suspicion_time_is_a_failure_until_the_next_pulse() -> None:
    silence = Silence(["beta"], TIMING)
    silence.heard("beta", 10.0)
    now = _listen(silence, 10.0, TIMING.suspect_after - STEP)
    assert silence.poll(now, True)[0].state is Health.OK
    now = _listen(silence, now, 2 * STEP)
    (failed,) = silence.poll(now, True)
    assert failed.state is Health.FAILED
    assert failed.reason.startswith("no pulse for ")
    silence.heard("beta", now + 0.1)
    assert silence.poll(now + STEP, True)[0].state is Health.OK


def test_time_off_the_bus_is_not_the_peers_silence() -> None:
    silence = Silence(["beta"], TIMING)
    silence.heard("beta", 10.0)
    now = _listen(silence, 10.0, 30.0, connected=False)
    assert silence.poll(now + STEP, True) == []
    now = _listen(silence, now + STEP, TIMING.suspect_after + STEP)
    assert silence.poll(now, True)[0].state is Health.FAILED


def test_time_spent_frozen_is_not_the_peers_silence() -> None:
    silence = Silence(["beta"], TIMING)
    silence.heard("beta", 10.0)
    silence.poll(10.1, True)
    assert silence.poll(40.0, True) == []
    silence.heard("beta", 40.1)
    assert silence.poll(40.2, True)[0].state is Health.OK


def test_being_deaf_makes_no_silent_peer_well() -> None:
    silence = Silence(["beta"], TIMING)
    silence.heard("beta", 10.0)
    now = _listen(silence, 10.0, 5.0)
    assert silence.poll(now, True)[0].state is Health.FAILED
    silence.poll(now + 30, True)
    assert silence.poll(now + 30 + STEP, True) == []


async def test_a_cluster_file_is_judged_when_it_is_saved(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("holdfast.monitor.shell.probes.cluster_file.POLL_INTERVAL", 0.01)
    monkeypatch.setattr("holdfast.monitor.shell.probes.cluster_file.DEADLINE", 60.0)
    file, seen = write_cluster_file(tmp_path, []), asyncio.Queue()
    text = file.read_text()
    task = asyncio.create_task(ClusterFileProbe("alpha", file).run(seen.put_nowait))
    try:
        async with asyncio.timeout(60):
            assert (await seen.get()).state is Health.OK
            file.write_text(text.replace("fencing", "fenicng"))
            wrong = await seen.get()
            assert wrong.state is Health.DEGRADED
            assert "did you mean `fencing`" in wrong.reason
            file.unlink()
            assert "cannot be read" in (await seen.get()).reason
            file.write_text(text)
            assert (await seen.get()).state is Health.OK
    finally:
        task.cancel()
