"""Run inside a guest with systemd: a host with a group is told to reboot. What it says to others on
its way is told on the console, as is what its workload is told.

`python -m tests.support.shutdown_guest`. The voters are real, nats-server too.
"""

import asyncio
import subprocess
from pathlib import Path

from holdfast import clock
from holdfast.bus.bus import Bus
from tests.support.nats import NatsServer, free_ports
from tests.support.recovery_host import PATIENCE
from tests.support.systemd_guest import FOLDER, Unit, say, systemctl
from tests.support.waiting import until

_SCRIPT = """
trap 'sleep ${2:-0}; echo "workload $1 is told to stop" >>${3:-/dev/console}; exit' TERM
while :; do sleep 0.2; done
"""
# podman's service exits when it has been idle for 5 s: `server` takes longer to stop.
GROUPS = """
[groups.web]
nodes = ["alpha", "beta"]
[groups.web.resources.disk]
kind = "process"
command = ["sh", "/run/told", "disk"]
[groups.web.resources.unit]
kind = "systemd"
unit = "database.service"
[groups.web.resources.container]
kind = "container"
name = "box"
engine = "/run/podman/podman.sock"
start_timeout = 120
[groups.web.resources.server]
kind = "process"
command = ["sh", "/run/told", "server", "8"]
stop_timeout = 60
"""
# Each of these is ordered as its own software orders it. libvirt and DRBD cannot run here.
_MACHINE = """
cd /etc/systemd/system
printf '[Service]\\nExecStart=/bin/sleep infinity\\n' >database.service
printf '[Unit]\\nDescription=libvirt\\n' >virt-guest-shutdown.target
printf '[Unit]\\nDescription=resource-agents\\n' >resource-agents-deps.target
systemctl daemon-reload
systemctl stop remote-fs.target
service() { name=$1; shift; systemd-run -q --unit $name "$@" sh /run/told $name; }
scope() { name=$1; shift; systemd-run -q --scope --unit $name "$@" sh /run/told $name & }
service storage -p Before=resource-agents-deps.target -p KillMode=mixed
service drbd-graceful-shutdown -p KillMode=mixed
systemd-run -q --no-block --unit nas -p Before=remote-fs.target -p Wants=remote-fs.target \
    -p KillMode=mixed -p TimeoutStartSec=infinity \
    -p ExecStartPre='sh -c "until test -e /run/mounted; do sleep 0.1; done"' sh /run/told nas
scope guest -p Before=virt-guest-shutdown.target
scope machine-qemu
scope docker-1
mkdir -p /run/box/bin /etc/containers; cp /usr/bin/busybox /run/box/bin
for one in sh sleep; do ln -s busybox /run/box/bin/$one; done
tar -ch $(ldd /usr/bin/busybox | grep -o '/[^ ]*') /run/told | tar -xC /run/box
printf '%s\\n' [storage] 'driver="vfs"' 'graphroot="/run/g"' 'runroot="/run/r"' \
    >/etc/containers/storage.conf
printf '%s\\n' [containers] keyring=false pids_limit=0 default_sysctls=[] \
    >/etc/containers/containers.conf
podman create --name box --network none --privileged --ulimit host -v /dev/console:/said \
    --rootfs /run/box /bin/sh /run/told container 0 /said
podman init box
systemctl start podman.socket
"""


def prepare() -> None:
    """What runs on the host beside Holdfast."""
    Path("/run/told").write_text(_SCRIPT)
    subprocess.run(["sh", "-ec", _MACHINE], check=True, timeout=120)


async def main() -> None:
    """One host, until its end."""
    server = NatsServer("one", free_ports(1)[0], Path("/run/nats"), "", "")
    server.start()
    bus = Bus([server.url], name="test", inbox="_INBOX_test")
    await bus.connect()
    alpha = Unit(bus, server, FOLDER, GROUPS, "tolerant")
    await alpha.listen()
    try:
        await asyncio.to_thread(alpha.start)
        await scene(alpha)
    except Exception:
        say(alpha.log())
        raise


async def scene(alpha: Unit) -> None:
    """Boot with a slow mount, start the group, and reboot."""
    await alpha.group("stopped")
    await alpha.leased()
    assert "waits for remote-fs.target" in alpha.pulses[-1].booting, alpha.pulses[-1]
    await asyncio.to_thread(systemctl, "kill", "--signal=KILL", "holdfast@recovery")
    killed = clock.monotonic()
    await until(lambda: alpha.pulses[-1].now > killed, within=PATIENCE, what="it is restarted")
    await alpha.leased()
    refused = await alpha.order("start", 1, "early")
    assert "waits for remote-fs.target" in refused.error, refused
    await asyncio.to_thread(Path("/run/mounted").touch)
    await until(lambda: not alpha.pulses[-1].booting, within=PATIENCE, what="it has booted")
    await alpha.done("start", 1, "a")
    await alpha.group("active")
    say("it runs")
    await asyncio.to_thread(systemctl, "reboot", "--no-block")
    await until(lambda: bool(alpha.pulses[-1].leaving), within=PATIENCE * 3)
    report = await alpha.group("stopped")
    say(f"heard: {alpha.pulses[-1].leaving}; web is {report.state}, resumable: {report.resumable}")
    await asyncio.sleep(PATIENCE * 10)  # until the machine is off


if __name__ == "__main__":
    prepare()
    asyncio.run(main())
