"""A service in a real Linux guest with the stock agent, in a cluster of two hosts.

Each host has a libvirtd of its own, and both see the guest's disk. The guest has no systemd: a
script stands in for `systemctl`, and the service does not start with the guest.
"""

import asyncio
import contextlib
import json
import re
import subprocess

import pytest

from holdfast.clock import monotonic, wall_time
from holdfast.console.sandbox.demo.processes import run
from holdfast.kinds.guest_service.kind import GRACE
from tests.support.cluster import RunningCluster
from tests.support.cluster_fixture import running
from tests.system.guests.linux_guest import (
    OWN_RUN,
    SYSTEMCTL,
    WITHIN,
    LinuxGuest,
    blank,
    disk,
    entering,
    hypervisor,
)

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1200), pytest.mark.part(2)]
START_UP = """
modprobe -a crc32c_generic ext4; mount -t ext4 -o sync /dev/vda /mnt
mkdir /www; echo ok >/www/index.html
"""
GROUP = """
[groups.ledger.resources.guest]
kind = "vm"
domain = "erp"

[groups.ledger.resources.app]
kind = "guest_service"
service = "app.service"
checks = [{{ kind = "http", url = "http://127.0.0.1:{port}/", deadline = 5 }}]
recovery = {{ attempts = 1, window = 1 }}

"""


class Office(RunningCluster):
    def __init__(self, folder, guests):
        group = GROUP.format(port=guests["alpha"].port)

        def edit(text):
            return re.sub(r"(?s)\[groups\.ledger\.resources.*?(?=\[notifications)", group, text)

        super().__init__(folder, edit=edit)
        self.guests, self.folder = guests, folder
        for name, guest in guests.items():
            place = self.local.place(name)
            place._spawn = entering(guest.host, place._spawn)

    async def in_guest(self, method, *arguments):
        return await asyncio.to_thread(getattr(self.guests[await self.owner()], method), *arguments)

    def steps(self, since):
        seen = sorted(self.follower.seen, key=lambda one: one.envelope.time)
        return [
            (one.data["node"], one.data.get("rule") or one.data["reason"].partition(":")[0])
            for one in seen
            if one.name in ("recovery_started", "recovery_exhausted") and one.envelope.time > since
        ]

    async def restored(self, since, resource="app"):
        await self.seen("recovery_succeeded", resource=resource, since=since, timeout=WITHIN)
        await self.wait_active()

    async def given_up(self, since):
        await self.seen("recovery_exhausted", node="beta", since=since, timeout=2 * WITHIN)
        await self.status_where(lambda status: status.groups[0].command, "it waits for a person")

    async def says(self, *arguments):
        return await run(self.holdfast(*arguments), timeout=WITHIN)


@pytest.fixture
def guests(tmp_path):
    image = blank(tmp_path / "disk.raw")
    subprocess.run(["mke2fs", "-q", "-t", "ext4", image], check=True, timeout=WITHIN)
    with contextlib.ExitStack() as stack:
        hosts = {}
        for name in "alpha", "beta":
            hosts[name] = stack.enter_context(hypervisor(tmp_path / name))
            script = ["sh", "-ec", OWN_RUN, "sh", hosts[name].folder]
            subprocess.run([*hosts[name].enter, *script], check=True, timeout=WITHIN)
        first = hosts["alpha"].define(
            "erp",
            files={"/bin/systemctl": SYSTEMCTL},
            start_up=START_UP,
            disks=disk(image),
            devices='<video><model type="vga"/></video>',
        )
        hosts["beta"].virsh("define", str(first.xml))
        second = LinuxGuest(hosts["beta"], "erp", first.folder, first.port)
        yield {"alpha": first, "beta": second}


def test_a_backup_a_reboot_and_a_hang(tmp_path, guests, record_property):
    office = Office(tmp_path / "cluster", guests)

    async def scene():
        guest, began = office.guests["alpha"], wall_time()
        await office.in_guest("run", "killall httpd")
        await office.restored(began)

        since = wall_time()
        await office.in_guest("spawn", "sleep 5; killall httpd")
        await office.in_guest("agent", "guest-fsfreeze-freeze")
        await office.seen("health_signal", probe="http-1", since=since)
        await asyncio.sleep(GRACE + 5)  # the backup outlasts the patience with a refusal
        await office.in_guest("agent", "guest-fsfreeze-thaw")
        await office.restored(since)
        assert guest.boots == 1

        since, qemu = wall_time(), guest.pid
        await office.in_guest("spawn", "reboot -f")
        await office.restored(since)
        assert (guest.boots, guest.pid) == (2, qemu)
        assert office.steps(began) == [("alpha", "restart_resource")] * 3

        await asyncio.sleep(15)  # the monitor asks the agent every 10 s, and must hear it once
        since = wall_time()
        await office.in_guest("hang")
        hung_at = monotonic()
        await office.seen("resource_stopped", resource="guest", since=since, timeout=WITHIN)
        record_property("seconds from the hang to the reset", round(monotonic() - hung_at))
        await office.restored(since, "guest")
        assert office.steps(since)[-1] == ("alpha", "reset_hung_guest")
        assert "Power down" not in guest.console
        await office.audit()

    asyncio.run(playing(office, scene))


def test_the_whole_escalation(tmp_path, guests):
    office = Office(tmp_path / "cluster", guests)

    async def scene():
        guest, since = office.guests["alpha"], wall_time()
        await office.in_guest("run", "touch /mnt/broken; killall httpd")
        await office.given_up(since)
        here = ["restart_resource", "reboot_guest", "reset_guest", "move_guest"]
        assert office.steps(since) == [*(("alpha", one) for one in here), ("beta", "stop_trying")]
        await office.seen("move_completed", since=since, node="beta", failing=["app"])
        assert guest.boots == 4
        assert guest.console.count("Power down") == 2, "for the reboot and the move, not the reset"
        (picture,) = office.local.run_dir.glob("alpha/recovery/screenshots/erp/*")
        assert picture.read_bytes().startswith((b"\x89PNG", b"P6"))
        await office.seen("resource_stopped", screenshot=str(picture))
        code, status = await office.says("status")
        _, why = await office.says("why", "ledger")
        (tmp_path / "said.txt").write_text(status + why)
        assert code != 0
        assert "holdfast group clear ledger" in " ".join(status.split())
        assert all(rule in why for rule in [*here, "stop_trying"]), why

        since = wall_time()
        await office.in_guest("run", "rm /mnt/broken; systemctl start -- app.service")
        await office.restored(since)
        await office.status_where(lambda status: not status.groups[0].command, "nothing waits")
        await office.seen("incident_resolved", since=since)
        told = map(json.loads, (office.folder / "notifications.jsonl").read_text().splitlines())
        assert "holdfast group clear ledger" in {line["command"] for line in told}

        # As on RHEL: the agent runs no programs, so only a reboot can restore the service.
        since = wall_time()
        blocking = "killall httpd qemu-ga; sleep 1; start-agent -b guest-exec,guest-exec-status"
        await office.in_guest("spawn", blocking)
        await office.given_up(since)
        await office.seen_where(
            lambda one: "blocks guest-exec" in one.data.get("reason", ""),
            what="the refusal",
            since=since,
            timeout=WITHIN,
        )
        assert guest.boots == 4
        since = wall_time()
        assert (await office.says("group", "clear", "ledger"))[0] == 0
        await office.restored(since)
        assert office.steps(since) == [("beta", "restart_resource"), ("beta", "reboot_guest")]
        await office.audit()

    asyncio.run(playing(office, scene))


async def playing(office, scene):
    async with running(office):
        await scene()
