"""fence_virsh's false "off", and Holdfast's own answer: two real libvirtd, each behind an sshd."""

import asyncio
import shutil
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.config.model import FenceDevice, Node
from holdfast.failover_decider.shell.fence_agent import FenceResult, check_each, fence
from holdfast.structs import replace
from tests.support.waiting import wait_for
from tests.system.guests.fence_target import EMPTY, PASSWORD, Host, served
from tests.system.guests.linux_guest import WITHIN

pytestmark = [pytest.mark.lab, pytest.mark.timeout(450), pytest.mark.part(2)]


@pytest.fixture
def a(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Host]:
    if not all(shutil.which(one, path="/usr/sbin") for one in ("sshd", "fence_virsh")):
        pytest.skip("no sshd or fence_virsh")
    with served(tmp_path_factory.mktemp("a")) as host:
        yield host


@pytest.fixture
def b(a: Host, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Host]:
    with served(tmp_path_factory.mktemp("b")) as host:
        yield host


def start(host: Host, folder: Path) -> None:
    """A domain without an operating system."""
    (folder / "alpha.xml").write_text(EMPTY.format(name="alpha", uuid=uuid.uuid4()))
    host.virsh("define", str(folder / "alpha.xml"))
    host.virsh("start", "alpha")


def node(*devices: FenceDevice) -> Node:
    return Node(address="127.0.0.1", fence=list(devices))


def status(config: Node) -> FenceResult:
    return asyncio.run(fence("alpha", "boot", config, "status"))


def off(config: Node) -> FenceResult:
    return asyncio.run(fence("alpha", "boot", config, "off"))


def checked(config: Node) -> list[str]:
    return [one.outcome for _, one in asyncio.run(check_each("alpha", "boot", config))]


def power(folder: Path, level: int) -> FenceDevice:
    """In place of a machine's management board."""
    (folder / "power").write_text("on")
    options = {"status_file": str(folder / "power")}
    return FenceDevice(
        agent="fence_dummy", accept_unproven_off=True, level=level, options=options, timeout=90.0
    )


def test_a_guest_that_sleeps_is_on_until_it_is_destroyed(a: Host) -> None:
    guest = a.libvirt.define("alpha")
    guest.start()
    guest.spawn("echo mem >/sys/power/state")
    wait_for(lambda: a.virsh("domstate", "alpha") == "pmsuspended", lambda: guest.console, WITHIN)
    assert (a.agent_says("status"), a.agent_says("off")) == ("Status: OFF", "Success: Already OFF")
    seen = status(node(a.device))
    assert (seen.outcome, seen.detail) == ("on", "it is pmsuspended on 127.0.0.1")
    assert off(node(a.device)).outcome == "off"
    assert a.virsh("domstate", "--reason", "alpha") == "shut off (destroyed)"


def test_saved_memory_is_discarded_or_no_proof(a: Host, tmp_path: Path) -> None:
    start(a, tmp_path)
    a.virsh("managedsave", "alpha")
    assert (a.agent_says("status"), a.agent_says("off")) == ("Status: OFF", "Success: Already OFF")
    assert status(node(a.device)).outcome == "on"
    assert off(node(a.device)).outcome == "off"
    a.virsh("start", "alpha")
    assert a.virsh("domstate", "--reason", "alpha") == "running (booted)"

    a.virsh("save", "alpha", str(tmp_path / "memory"))
    refused = off(node(replace(a.device, level=1), power(tmp_path, 2)))
    assert (refused.outcome, (tmp_path / "power").read_text()) == ("on", "on")
    assert "saved to a file" in refused.detail


def test_a_true_off_counts_with_the_options_that_the_device_has(a: Host, tmp_path: Path) -> None:
    start(a, tmp_path)
    options = {key: value for key, value in a.device.options.items() if key != "identity_file"}
    by_password = node(replace(a.device, options=options | {"passwd": PASSWORD}))
    by_script = node(replace(a.device, options=options | {"password_script": f"echo {PASSWORD}"}))
    wrong = status(node(replace(a.device, options=options | {"password": "not that"})))
    assert (wrong.outcome, "Permission denied" in wrong.detail) == ("failed", True)
    assert checked(by_password) == ["on"]
    assert off(by_script).outcome == "off"
    assert (status(by_password).outcome, checked(by_password)) == ("off", ["off"])

    assert a.agent_says("status", plug="misspelt", missing_as_off="0") == "Status: OFF"
    assert "check `plug`" in off(node(replace(a.device, plug="misspelt"))).detail

    a.libvirt.stop()
    assert status(by_password).outcome == "failed"
    a.libvirt.start()
    assert "name its only one with `machine`" in status(by_password).detail
    assert status(replace(by_password, machine="kvm1")).outcome == "off"


def test_every_hypervisor_is_asked(a: Host, b: Host, tmp_path: Path) -> None:
    start(a, tmp_path)
    a.migrate_to(b)
    assert (a.agent_says("status"), a.agent_says("off")) == ("Status: OFF", "Success: Already OFF")
    alone = off(node(replace(a.device, level=1), power(tmp_path, 2)))
    assert (alone.outcome, (tmp_path / "power").read_text()) == ("failed", "on")
    assert "(migrated on 127.0.0.1): add a fence_virsh device" in alone.detail
    assert checked(node(a.device)) == ["failed"]

    both = node(a.device, b.device)
    assert (status(both).outcome, checked(both)) == ("on", ["on", "on"])
    b.migrate_to(a, "--undefinesource")
    assert off(both).outcome == "off"
    assert a.virsh("domstate", "--reason", "alpha") == "shut off (destroyed)"

    a.virsh("start", "alpha")
    a.sshd.kill()
    a.sshd.wait(WITHIN)
    assert (off(both).outcome, checked(both)) == ("failed", ["failed"])
    first = (replace(a.device, level=1), replace(b.device, level=1))
    assert off(node(*first, power(tmp_path, 2))).outcome == "failed"
    assert (tmp_path / "power").read_text() == "on"
    assert off(node(*first, power(tmp_path, 2), replace(b.device, level=2))).outcome == "off"
    assert (tmp_path / "power").read_text() == "off"
