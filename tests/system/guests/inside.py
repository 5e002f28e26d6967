"""The kind with real libvirt and QEMU. test_kind.py runs these inside a machine of the lab."""

import asyncio
import contextlib
import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile
from pathlib import Path

import pytest

from holdfast.events.fields import Health
from holdfast.kinds.base import ActionFailed, ResourceState, RunAction, Stopped, Unable
from holdfast.kinds.vm import guard, watch
from holdfast.kinds.vm.kind import VmKind, missing
from holdfast.kinds.vm.section import VmResource
from holdfast.local.stopping import end
from holdfast.structs import replace
from tests.integration import test_kinds as conformance
from tests.support import recovery_host
from tests.support.kind_parts import Deception, Part, forgotten
from tests.support.strays import ends_before_the_mount
from tests.support.waiting import gone, until
from tests.system.guests import guest
from tests.system.storage.ear import PORT

pytestmark = pytest.mark.timeout(400)
HOST = "127.0.0.1"
WITHIN = 60.0
CONFIG = VmResource(domain="erp")
RUNNING = ResourceState(state="running", instance="epoch:1.1")
START = RunAction(1, "start", "erp", "guest", 1, ResourceState(), WITHIN, "incident", "cause")
STOP = replace(START, verb="stop", known=RUNNING)
HANDOVER, NEXT = replace(STOP, handover=True), replace(START, epoch=2)
PID_FILE = Path("/run/libvirt/qemu/erp.pid")

test_a_life = conformance.test_a_life
test_confirmed_by_the_kernel = conformance.test_a_stop_is_confirmed_by_the_kernel
test_killed_in_a_start = conformance.test_recovery_is_killed_in_the_middle_of_a_start
test_a_stray_ends_before_the_mount = ends_before_the_mount


def shell(command, *, check=True):
    done = subprocess.run(
        ["/bin/sh", "-c", command], capture_output=True, text=True, timeout=120, check=False
    )
    assert not (check and done.returncode), done.stderr
    return done.stdout + done.stderr


def qemu():
    """Its pid, if it runs."""
    with contextlib.suppress(FileNotFoundError, ValueError):
        pid = int(PID_FILE.read_text())
        return 0 if gone(pid) else pid
    return 0


def signal_libvirt(number):
    pid = int(Path("/run/libvirtd.pid").read_text())
    os.kill(pid, number)
    return pid


@contextlib.asynccontextmanager
async def libvirt_away():
    pid = signal_libvirt(signal.SIGKILL)
    await until(lambda: gone(pid))
    try:
        yield
    finally:
        await asyncio.to_thread(shell, guest.LIBVIRTD)


@contextlib.contextmanager
def libvirt_hanging():
    signal_libvirt(signal.SIGSTOP)
    try:
        yield
    finally:
        signal_libvirt(signal.SIGCONT)


@contextlib.asynccontextmanager
async def watched():
    seen = []
    watcher = watch.make(CONFIG, RUNNING)
    task = asyncio.create_task(watcher.run(lambda health, _: seen.append(health)))
    try:
        await becomes(seen, Health.OK)
        yield seen
    finally:
        await end(task)


async def becomes(seen, health):
    await until(lambda: seen[-1:] == [health], within=WITHIN, what=str(health))


class Vm:
    """The domain, with a file as its disk."""

    def __init__(self, folder, console):
        self.folder, self.console, self.kind = folder, console, VmKind(CONFIG)
        self.disk = folder / "disk.raw"
        guest.make_disk(self.disk)
        self.define()

    def define(self, old="", new=""):
        text = guest.domain(HOST).replace('disk type="network"', 'disk type="file"')
        text = re.sub(r"(?s)<source protocol.*?</source>", f'<source file="{self.disk}"/>', text)
        (self.folder / "vm.xml").write_text(text.replace(old, new))
        shell(f"virsh define {self.folder}/vm.xml")

    async def start(self, action=START):
        await self.kind.start(action)
        await self.says("wrote")

    async def says(self, what, *, on=b""):
        after = len(self.console.told)
        if on:
            self.console.press(on)
        await asyncio.to_thread(self.console.first, HOST, what, after=after, within=WITHIN)


@pytest.fixture(scope="module", autouse=True)
def libvirt():
    shell(guest.LIBVIRTD)  # refuses anywhere but in a machine of the lab


@pytest.fixture
def vm():
    with (
        tempfile.TemporaryDirectory() as folder,
        contextlib.closing(guest.Console(socket.create_server((HOST, PORT)))) as console,
    ):
        shell(f"mount -t tmpfs -o size=32m tmp {folder}")
        yield Vm(Path(folder), console)
        shell(f"virsh 'destroy erp; undefine --managed-save erp'; umount -l {folder}")
        guard.Guard("erp").forbid()


@pytest.fixture
def kind():
    return "vm"


@pytest.fixture
def part(vm, monkeypatch):
    for module in recovery_host, conformance:
        monkeypatch.setattr(module, "PATIENCE", 2 * WITHIN)

    def lost():
        """libvirt dies, and the pid file by which anybody would find QEMU is gone."""
        signal_libvirt(signal.SIGKILL)
        return forgotten(PID_FILE)

    yield Part(
        'domain = "erp"',
        lambda: str(qemu() or ""),
        lambda: os.kill(qemu(), signal.SIGKILL),
        lambda: shell(f"rm {guard.HOOKS}/holdfast-erp; virsh start erp"),
        deception=Deception(lost),
    )
    if gone(int(Path("/run/libvirtd.pid").read_text())):
        shell(guest.LIBVIRTD)


async def test_a_passive_node_refuses_this_domain_only(vm):
    async with libvirt_away():
        shutil.rmtree(guard.HOOKS, ignore_errors=True)  # so that it starts without any hook
    await guard.Guard("erp").install()
    shell("virsh autostart erp")
    assert "Holdfast protects erp" in shell("virsh start erp", check=False)
    async with libvirt_away():
        shell("rm /run/libvirt/qemu/autostarted")  # as after a boot
    assert "shut off" in shell("virsh domstate erp")
    assert not vm.console.links
    shell("virsh domrename erp erp2 && virsh start erp2 && virsh 'destroy erp2; undefine erp2'")


async def test_reboots_pauses_and_a_restart_of_libvirt_are_no_failures(vm):
    await vm.start()
    async with watched() as seen:
        await vm.says("began", on=b"r")
        await asyncio.gather(vm.says("began"), asyncio.to_thread(shell, "virsh reboot erp"))
        async with libvirt_away():
            await becomes(seen, Health.UNKNOWN)
        await becomes(seen, Health.OK)
        await vm.start()
        shell("virsh suspend erp")
        await becomes(seen, Health.DEGRADED)
    assert Health.FAILED not in seen
    assert len(vm.console.links) == 1
    assert await vm.kind.stop(STOP) == Stopped(found=True, killed=False)
    assert vm.console.story()[-1] == "halted"


@pytest.mark.parametrize("on_crash", ["destroy", "preserve"])
async def test_a_panic_is_a_failure(vm, on_crash):
    vm.define("<devices>", f"<on_crash>{on_crash}</on_crash><devices>")
    await vm.start()
    async with watched() as seen:
        vm.console.press(b"p")
        await becomes(seen, Health.FAILED)
    await vm.kind.stop(replace(STOP, timeout=3600.0))  # no waiting for a dead guest
    await vm.start()
    assert vm.console.story() == ["began", "began"]


async def test_full_storage_is_no_reason_for_a_restart(vm):
    await vm.start()
    async with watched() as seen:
        shell(f"cat /dev/zero >{vm.folder}/filler", check=False)
        await becomes(seen, Health.DEGRADED)
        shell(f"rm {vm.folder}/filler; virsh resume erp")
        await vm.says("wrote")
    assert Health.FAILED not in seen


async def test_a_guest_that_ignores_the_button_is_switched_off(vm):
    await vm.start()
    await vm.says("deaf", on=b"d")
    assert await vm.kind.stop(replace(STOP, timeout=3.0)) == Stopped(found=True, killed=True)
    assert not qemu()


async def test_it_is_stopped_while_libvirt_and_qemu_hang(vm):
    await vm.start()
    os.kill(qemu(), signal.SIGSTOP)
    with libvirt_hanging():
        assert (await VmKind(CONFIG).stop(replace(STOP, timeout=1.0))).killed
        assert not qemu()


async def test_a_frozen_qemu_is_not_given_the_time_of_a_shutdown(vm):
    await vm.start()
    os.kill(qemu(), signal.SIGSTOP)
    assert (await vm.kind.stop(replace(STOP, timeout=3600.0))).killed


async def test_it_is_cut_off_and_missed_without_libvirt(vm):
    await vm.start()
    async with watched() as seen, libvirt_away():
        VmKind(CONFIG).sever()
        await becomes(seen, Health.FAILED)
        assert not qemu()
        assert "libvirt does not run" in await missing(CONFIG)
        shell(f"echo {os.getpid()} >{PID_FILE}")  # as if its number had been reused
        assert await VmKind(CONFIG).stop(STOP) == Stopped(found=False)
        shell(f"rm {PID_FILE}")
    assert "Holdfast protects erp" in shell("virsh start erp", check=False)


async def test_a_qemu_that_cannot_be_seen_is_not_taken_for_stopped(vm):
    await vm.start()
    shell(f"rm {PID_FILE}")
    with pytest.raises(ActionFailed, match="libvirt says that erp is running"):
        await VmKind(CONFIG).stop(replace(STOP, timeout=10.0))


async def test_a_start_that_is_given_up_never_runs_the_guest(vm):
    starting = asyncio.create_task(vm.kind.start(START))
    await until(PID_FILE.exists, within=WITHIN)
    await end(starting)
    await vm.kind.stop(replace(STOP, known=ResourceState(state="starting")))
    await until(lambda: "shut off" in shell("virsh domstate erp"), within=WITHIN)
    assert not vm.console.told


async def test_memory_that_libvirt_saved_is_never_resumed(vm):
    await vm.start()
    shell("virsh managedsave erp")
    await vm.start()
    assert vm.console.story() == ["began", "began"]


async def test_what_the_node_lacks_is_named(vm, monkeypatch):
    assert await missing(CONFIG) == ""
    vm.define("br0", "br7")
    assert "no bridge br7" in await missing(CONFIG)
    vm.define("bridge", "network")
    assert "virsh net-start br0" in await missing(CONFIG)
    other = VmResource(domain="other")
    for path, why in (os.environ["PATH"], "is not defined"), ("/nowhere", "is not installed"):
        with monkeypatch.context() as changed:
            changed.setenv("PATH", path)
            assert why in await missing(other)
            with pytest.raises(Unable, match=why):
                await VmKind(other).start(START)
            assert await VmKind(other).stop(STOP) == Stopped(found=False)


async def started_with_memory(vm, folder):
    vm.kind = VmKind(replace(CONFIG, memory_dir=str(folder)))
    await vm.start()


async def test_saved_memory_is_resumed_once(vm):
    await started_with_memory(vm, vm.folder)
    assert await vm.kind.stop(HANDOVER) == Stopped(found=True, killed=False)
    await vm.start(NEXT)
    assert not list(vm.folder.rglob("*.save"))
    await vm.kind.stop(STOP)
    assert vm.console.story() == ["began", "halted"]


@pytest.mark.parametrize(
    ("start", "meanwhile"),
    [
        (replace(NEXT, epoch=3), "true"),
        (replace(NEXT, incident="another"), "true"),
        (NEXT, "echo changed | dd of=disk.raw seek=30000 conv=notrunc"),
        (NEXT, "truncate --size 100k */*.save"),
    ],
    ids=["ran-elsewhere", "another-move", "disk-changed", "damaged"],
)
async def test_saved_memory_that_does_not_fit_is_discarded(vm, start, meanwhile):
    await started_with_memory(vm, vm.folder)
    await vm.kind.stop(HANDOVER)
    shell(f"cd {vm.folder} && ls */*.save && {meanwhile}")
    await vm.start(start)
    assert vm.console.story() == ["began", "began"]
    assert not list(vm.folder.rglob("*.save"))


@pytest.mark.parametrize("why", ["virsh save", "root file system"])
async def test_without_a_place_for_saved_memory_it_shuts_down(vm, why, caplog):
    small = vm.folder / "small"
    shell(f"mkdir {small}; mount -t tmpfs -o size=64k tmp {small}")
    await started_with_memory(vm, small if why == "virsh save" else "/var")
    assert await vm.kind.stop(HANDOVER) == Stopped(found=True, killed=False)
    assert vm.console.story() == ["began", "halted"]
    assert why in caplog.text
