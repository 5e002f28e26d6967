"""A snapshot of a real Linux guest has its last writes, and never leaves it frozen."""

import asyncio
import contextlib
import json
import re
import signal
import subprocess

import pytest

from holdfast.clock import wall_time
from tests.support.cluster import GROUP, HOSTS, eventually
from tests.support.cluster_fixture import running
from tests.support.volume_cluster import VOLUME, VolumeCluster
from tests.system.guests.linux_guest import OWN_RUN, WEB, WITHIN, disk, entering, hypervisor

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1200), pytest.mark.part(3)]
START_UP = f"""
modprobe -a crc32c_generic ext4; mke2fs /dev/vda; mount -t ext4 /dev/vda /mnt
echo 0 >/proc/sys/vm/dirty_writeback_centisecs
{WEB}
"""
START_AGENT = """#!/bin/sh
until name=$(grep -l guest_agent /sys/class/virtio-ports/*/name); do sleep 0.1; done
exec qemu-ga --daemonize --statedir /run --path /dev/$(basename $(dirname $name)) -F/bin/hook
"""
SLOW_HOOK = """#!/bin/sh
[ -e /tmp/slow ] || exit 0
case $1 in
freeze) echo "guest: freezing" >/dev/console; killall -STOP httpd; sleep 12;;
thaw) killall -CONT httpd; echo "guest: thawed" >/dev/console;;
esac
"""
"""Like the hook of a database, it makes the service wait. That lasts until its checks fail."""
RESOURCES = """
[groups.ledger.resources.store]
kind = "volume"
volume = "ledger"

[groups.ledger.resources.guest]
kind = "vm"
domain = "erp"
checks = [{{ kind = "http", url = "http://127.0.0.1:{port}/", interval = 1, deadline = 3 }}]

"""


@pytest.fixture
def guests(tmp_path):
    with contextlib.ExitStack() as stack:
        defined = {}
        for name in HOSTS:
            host = stack.enter_context(hypervisor(tmp_path / name))
            script = ["sh", "-ec", OWN_RUN, "sh", host.folder]
            subprocess.run([*host.enter, *script], check=True, timeout=WITHIN)
            defined[name] = host.define(
                "erp",
                files={"/bin/start-agent": START_AGENT, "/bin/hook": SLOW_HOOK},
                start_up=START_UP,
                disks=disk(tmp_path / f"c/{name}.nbd", nbd=VOLUME),
            )
        yield defined


def test_a_snapshot_flushes_the_guest_and_a_killed_recovery_thaws_it(tmp_path, guests):
    cluster, guest = VolumeCluster(tmp_path / "c", member_timeout=15), guests["alpha"]
    file, resources = cluster.folder / "cluster.toml", RESOURCES.format(port=guest.port)
    pattern = r"(?s)\[groups\.ledger\.resources.*?(?=\[notifications)"
    file.write_text(re.sub(pattern, resources, file.read_text()))
    for name, one in guests.items():
        place = cluster.local.place(name)
        place._spawn = entering(one.host, place._spawn)

    async def snapshot(name):
        _, said = await cluster.command("volume", "snapshot", "create", GROUP, name, "--json")
        return json.loads(next(line for line in said.splitlines() if line.startswith("{")))

    async def prints(text):
        async def printed():
            return text in guest.console

        await eventually(printed, text, timeout=WITHIN)

    async def scene():
        await cluster.in_sync()
        await asyncio.to_thread(guest.wait_for_agent)
        await asyncio.to_thread(guest.run, "seq 20000 >/mnt/last")
        made = await snapshot("first")
        assert (made["flushed"], made["node"]) == (True, "beta"), made
        command = ["debugfs", "-R", "cat last", f"{made['folder']}/{VOLUME}.raw"]
        read = await asyncio.to_thread(subprocess.check_output, command, timeout=WITHIN)
        assert len(read.split()) == 20000

        since = wall_time()
        await asyncio.to_thread(guest.run, "touch /tmp/slow /mnt/thawed")
        interrupted = asyncio.create_task(snapshot("second"))
        await prints("guest: freezing")
        cluster.send("alpha", "recovery", signal.SIGKILL)
        await prints("guest: thawed")
        assert (await interrupted)["flushed"] is False
        await asyncio.to_thread(guest.run, "touch /mnt/thawed-again")
        later = [one.name for one in cluster.follower.seen if one.envelope.time > since]
        assert (guest.boots, "recovery_started" in later) == (1, False)

    async def play():
        async with running(cluster):
            await scene()

    asyncio.run(play())
