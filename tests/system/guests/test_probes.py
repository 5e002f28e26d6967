"""A real monitor watches real Linux guests, and each finding is brought about by its real cause."""

import asyncio
import contextlib
import os
import signal
import subprocess
import time
from pathlib import Path

import pytest

from holdfast.bus import subjects
from holdfast.diagnosis import Cause, concerning, diagnose
from holdfast.events import decode_data
from holdfast.events.health import HealthSignal
from holdfast.local import proctable
from holdfast.wire import WatchedResource
from holdfast.wire.observations import ObservationsReply, ObservationsRequest
from tests.support.monitored import monitored
from tests.support.waiting import gone, until
from tests.system.guests.linux_guest import WEB, blank, disk, hypervisor

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600), pytest.mark.part(1)]
LONGER_THAN_A_VERDICT = 42.0
MOUNT = "modprobe -a crc32c_generic ext4; mke2fs /dev/vda; mount -t ext4 /dev/vda /mnt"
WRITE = "while :; do dd if=/dev/urandom of=/dev/vda count=8 conv=fsync; sleep 1; done"
QUIETLY = "</dev/null >/dev/null 2>&1 &"
_GROUP = """
[groups.{name}]
nodes = ["alpha", "beta"]
resources.guest = {{ kind = "vm", domain = "{name}", checks = [{checks}] }}
"""
_CHECK = '{{ kind = "http", url = "http://127.0.0.1:{}/", interval = 2, deadline = 2 }}'


@pytest.fixture
def host(tmp_path):
    with hypervisor(tmp_path) as host:
        yield host


class Seen:
    """What the monitor says of the guests."""

    def __init__(self, monitor):
        self.monitor = monitor

    def now(self, guest, pulse=None):
        signals = (pulse or self.monitor.pulses[-1]).signals
        return [one for one in signals if one.entity == f"resource/{guest.name}/guest"]

    def states(self, guest):
        return {one.probe: one.state for one in self.now(guest)}

    async def shows(self, guest, probe, state, within=90.0):
        """With the state None: until the probe has no signal."""
        try:
            await until(lambda: self.states(guest).get(probe) == state, within=within)
        except AssertionError as error:
            error.add_note(f"no {probe} {state} of {guest.name}: {self.now(guest)}")
            raise

    def cause(self, guest):
        """In the first pulse that had a failure, on which recovery acts."""
        pulses = (self.now(guest, pulse) for pulse in self.monitor.pulses)
        first = next(signals for signals in pulses if any(s.state == "failed" for s in signals))
        diagnosis = diagnose(concerning(first, "alpha", guest.name))
        assert diagnosis.restart
        assert "vm" in [one.probe for one in first if one.state == "failed"]
        return diagnosis.cause

    def ever(self, guest, *states):
        """The probes that have had one of the states."""
        pulses = (self.now(guest, pulse) for pulse in self.monitor.pulses)
        return {one.probe for signals in pulses for one in signals if one.state in states}

    def children(self):
        return [pid for pid, one in proctable.table().items() if one.parent == self.monitor.pid]


@pytest.fixture
def watching(nats_server, make_bus, tmp_path, monkeypatch):
    disabled = os.environ["HOLDFAST_DISABLED_PROBES"].replace("libvirt", "")
    monkeypatch.setenv("HOLDFAST_DISABLED_PROBES", disabled)

    @contextlib.asynccontextmanager
    async def watching(*guests, checked=()):
        await asyncio.gather(*(asyncio.to_thread(one.start) for one in guests))
        more = "".join(
            _GROUP.format(name=one.name, checks=_CHECK.format(one.port) if one in checked else "")
            for one in guests
        )
        bus = await make_bus([nats_server])
        async with monitored(nats_server, bus, tmp_path / "monitor", more=more) as monitor:
            await monitor.watch(
                *(WatchedResource(group=g.name, resource="guest", instance="1") for g in guests)
            )
            async with asyncio.timeout(90):
                while await answering(bus) < len(guests):  # noqa: ASYNC110
                    await asyncio.sleep(0.5)
            yield Seen(monitor)

    return watching


async def answering(bus):
    """How many agents the monitor has heard."""
    subject = subjects.command("alpha", "monitor")
    reply = await bus.request(subject, ObservationsRequest(), ObservationsReply, timeout=60)
    return sum(one.probe == "guest-agent" and one.supported for one in reply.observed)


def mount(*arguments):
    subprocess.run(["mount", *arguments], check=True, timeout=60)


def do(call, *arguments):
    return asyncio.to_thread(call, *arguments)


@contextlib.contextmanager
def stopped(pid):
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


@contextlib.contextmanager
def nbd_disk(folder):
    """The server, and the disk of a domain."""
    socket = Path(f"/run/libvirt/{folder.name[:20]}.sock")
    argv = ["qemu-storage-daemon", "--blockdev", f"file,node-name=d,filename={blank(folder / 'd')}"]
    argv += ["--nbd-server", f"addr.type=unix,addr.path={socket}"]
    argv += ["--export", "nbd,id=d,node-name=d,writable=on"]
    with subprocess.Popen(argv) as server:
        try:
            yield server, disk(socket, nbd="d")
        finally:
            server.kill()


async def test_a_hang_is_named_in_time_with_checks_and_without(host, watching, record_property):
    checked, plain = host.define("checked", start_up=WEB), host.define("plain")
    async with watching(checked, plain, checked=[checked]) as seen:

        async def hangs(guest):
            await do(guest.hang)
            began = time.monotonic()
            await seen.shows(guest, "guest-hang", "failed")
            record_property(guest.name, round(time.monotonic() - began, 1))
            assert time.monotonic() - began < 40
            assert seen.cause(guest) is Cause.GUEST_HUNG
            await do(host.virsh, "reset", guest.name)
            await seen.shows(guest, "vm", None)

        await asyncio.gather(hangs(checked), hangs(plain))


async def test_a_guest_with_a_silent_agent_is_not_hung_while_it_shows_life(host, watching):
    idle, away = host.define("idle"), host.define("away")
    serving, writing = host.define("serving", start_up=WEB), host.define("writing", start_up=WEB)
    async with watching(idle, away, serving, writing, checked=[serving, writing]) as seen:
        away.spawn("killall qemu-ga; sleep 75; start-agent")
        writing.spawn(f"killall httpd; killall -STOP qemu-ga; {WRITE}")
        for one in idle, serving:
            one.spawn("killall -STOP qemu-ga; sleep 70; killall -CONT qemu-ga")
        for one in idle, serving, writing, away:
            await seen.shows(one, "guest-agent", "degraded")
        for one in idle, serving, away:
            await seen.shows(one, "guest-agent", None)
            assert seen.ever(one, "failed") == set()
        await seen.shows(writing, "http-1", "failed")
        assert seen.ever(writing, "failed") == {"http-1"}


async def test_a_backup_a_pause_and_a_reboot_excuse_the_checks_and_nothing_else(host, watching):
    guest = host.define("erp", start_up=f"{MOUNT}; sleep 8; {WEB}")
    async with watching(guest, checked=[guest]) as seen:

        async def excused_until(end):
            await seen.shows(guest, "http-1", "unknown")
            await do(end)
            await seen.shows(guest, "http-1", None)

        guest.spawn("sleep 2; killall -STOP httpd")
        guest.agent("guest-fsfreeze-freeze")
        thaw = "guest-fsfreeze-thaw"
        await excused_until(lambda: (guest.agent(thaw), guest.spawn("killall -CONT httpd")))
        host.virsh("suspend", "erp")
        await excused_until(lambda: host.virsh("resume", "erp"))
        guest.spawn("reboot -f")
        await excused_until(guest.wait_for_agent)
        assert seen.ever(guest, "failed") == set()
        await do(guest.run, "killall httpd")
        await seen.shows(guest, "http-1", "failed", within=20)


async def test_panics_watchdogs_and_a_killed_qemu_are_told_apart(host, watching):
    guests = kept, destroyed, bitten, killed = [host.define(f"g{n}") for n in range(4)]
    text = host.virsh("dumpxml", destroyed.name).replace(">preserve<", ">destroy<")
    destroyed.xml.write_text(text)
    host.virsh("define", str(destroyed.xml))
    async with watching(*guests) as seen:
        for one in kept, destroyed:
            one.spawn("echo c >/proc/sysrq-trigger")
        bitten.spawn("modprobe i6300esb heartbeat=2; echo >/dev/watchdog")
        os.kill(killed.pid, signal.SIGKILL)
        for one in guests:
            await seen.shows(one, "vm", "failed")
        causes = [seen.cause(one) for one in guests]
        assert causes == [*[Cause.GUEST_CRASHED] * 3, Cause.APPLICATION]


async def test_a_frozen_qemu_fails_and_blinds_no_other_probe(host, watching):
    frozen, other = host.define("frozen", start_up=WEB), host.define("other", start_up=MOUNT)
    async with watching(frozen, other, checked=[frozen]) as seen:
        await do(other.run, "cat /dev/zero >/mnt/all; true")
        with stopped(frozen.pid):
            assert host.virsh("domstate", "frozen") == "running"
            await seen.shows(frozen, "qemu", "failed")
            assert seen.cause(frozen) is Cause.HYPERVISOR_FAILING
            await seen.shows(other, "guest-space-/mnt", "degraded")
        await seen.shows(frozen, "vm", None)
        await do(other.run, "rm /mnt/all; sync")
        await seen.shows(other, "guest-space-/mnt", None)


async def test_hung_storage_is_no_hang_and_a_disk_error_is_a_failure(host, watching, tmp_path):
    with nbd_disk(tmp_path) as (server, on_nbd):
        guest = host.define("erp", disks=on_nbd, start_up=f"{WEB}; ({WRITE}) {QUIETLY}")
        async with watching(guest, checked=[guest]) as seen:
            with stopped(server.pid):
                guest.spawn("killall -STOP qemu-ga httpd")  # as if they waited for the disk, too
                await seen.shows(guest, "http-1", "failed")
                # Before it refuses this, QEMU's main loop waits for the disk.
                resize = ("blockresize", "erp", "vda", "128M")
                waiting = asyncio.create_task(do(lambda: host.virsh(*resize, check=False)))
                await seen.shows(guest, "qemu", "degraded")
                assert seen.ever(guest, "failed") == {"http-1"}
            await waiting
            await seen.shows(guest, "qemu", None)
            server.kill()
            await seen.shows(guest, "vm-disk", "failed")
            assert seen.states(guest)["vm"] == "failed"


async def test_full_storage_is_a_warning(host, watching):
    small = Path("/run/libvirt/small")
    mount("-t", "tmpfs", "-o", "size=1m,X-mount.mkdir", "tmp", small)
    guest = host.define("erp", disks=disk(blank(small / "disk")))
    async with watching(guest) as seen:
        guest.spawn("dd if=/dev/urandom of=/dev/vda bs=1M count=2 conv=fsync")
        await seen.shows(guest, "vm-disk", "degraded")
        mount("-o", "remount,size=8m", small)
        host.virsh("resume", "erp")
        await seen.shows(guest, "vm-disk", None)
        assert seen.ever(guest, "failed") == set()


async def test_libvirt_may_restart_and_its_silence_hurts_no_guest(host, watching):
    guest = host.define("erp")
    async with watching(guest) as seen:
        host.stop()
        await asyncio.sleep(12)
        await do(host.start)
        await asyncio.sleep(LONGER_THAN_A_VERDICT)
        signals = [decode_data(one) for one in seen.monitor.events]
        layers = {one.layer for one in signals if isinstance(one, HealthSignal)}
        assert not layers & {"hypervisor", "guest_os", "application"}
        with stopped(host.pid):
            await seen.shows(guest, "vm", "unknown")
            await seen.monitor.shows("libvirt", "degraded")
        await seen.monitor.pulse(lambda signals: all(s.probe != "libvirt" for s in signals))
        await seen.shows(guest, "vm", None)
        assert seen.ever(guest, "failed", "degraded") == set()
        guest.spawn("echo c >/proc/sysrq-trigger")
        await seen.shows(guest, "guest-crash", "failed")


async def test_two_idle_guests_need_two_programs_which_end_with_the_monitor(host, watching):
    with contextlib.suppress(AssertionError):  # `monitored` expects an orderly end
        async with watching(host.define("one"), host.define("two")) as seen:
            await until(lambda: len(seen.children()) == 2, within=90)
            before = seen.children()
            await asyncio.sleep(25)
            after = seen.children()
            os.kill(host.pid, signal.SIGSTOP)
            await asyncio.sleep(11)  # a question hangs now
            hanging = seen.children()
            os.kill(seen.monitor.pid, signal.SIGKILL)
    assert before == after
    assert len(before) == 2
    await until(lambda: all(map(gone, hanging)), within=10)
