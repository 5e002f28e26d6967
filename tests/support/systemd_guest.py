"""Run inside a guest with systemd: the example units, a real recovery service, and what a person
does to them. The console tells what became of the workload.

`python -m tests.support.systemd_guest`. The voters are real, nats-server too.
"""

import asyncio
import contextlib
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from holdfast.bus.bus import Bus
from tests.support.nats import NatsServer, free_ports
from tests.support.recovery_host import BOOT, PATIENCE, Host
from tests.support.waiting import until

UNITS = Path(__file__).parents[2] / "docs/examples/systemd"
FOLDER = Path("/run/alpha")
GROUPS = """
[groups.web]
nodes = ["alpha", "beta"]
[groups.web.resources.server]
kind = "process"
command = ["su", "-", "nobody", "-s", "/bin/sh", "-c", "setsid sleep 7654 & exec sleep 7655"]
[groups.web.resources.plain]
kind = "process"
command = ["/bin/sh", "-c", "exec sleep 7656"]
"""
DONE = (
    "restart holdfast@recovery",
    "kill holdfast@recovery",
    "daemon-reload",
    "restart holdfast-workloads",
    "stop holdfast-workloads",
    "stop holdfast@recovery",
    "start holdfast@recovery",
)


def say(text: str) -> None:
    """To the test outside."""
    sys.stdout.write(f"guest: {text}\n")
    sys.stdout.flush()


def systemctl(*words: str) -> str:
    """Raises CalledProcessError."""
    command = ["systemctl", "--no-pager", *words]
    return subprocess.run(command, check=True, capture_output=True, text=True, timeout=60).stdout


class Unit(Host):
    """Host alpha, whose recovery service is a unit of systemd's."""

    def start(self, boot: str = BOOT, service: str = "recovery") -> subprocess.Popen[bytes]:
        """Install it and start it."""
        for path in UNITS.iterdir():
            if path.name == "holdfast-bus.service":
                continue  # the test's own is there
            target = Path("/etc/systemd/system") / path.name
            if path.is_dir():
                shutil.copytree(path, target, dirs_exist_ok=True)
            else:
                shutil.copy(path, target)
        Path("/opt/holdfast").symlink_to(sys.prefix)
        names = ("CONFIG", "PLACE", "STATE", "SECRETS")
        place = {f"HOLDFAST_{name}": self._environment[f"HOLDFAST_{name}"] for name in names}
        place["HOLDFAST_BOOT_ID"] = boot
        env = Path("/etc/holdfast/place.env")
        env.parent.mkdir()
        env.write_text("".join(f"{name}={value}\n" for name, value in place.items()))
        systemctl("daemon-reload")
        systemctl("start", f"holdfast@{service}")
        return subprocess.Popen(["true"])

    def log(self) -> str:
        """The end of what the service logged."""
        command = ["journalctl", "--no-pager", "-n", "30", "-u", "holdfast@recovery"]
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def named(pattern: str) -> list[int]:
    """Pids of those whose command line matches."""
    found = subprocess.run(["pgrep", "-f", pattern], capture_output=True, text=True)
    return [int(pid) for pid in found.stdout.split()]


def workload() -> dict[int, str]:
    """Pids of what the resource runs, and in which control group."""
    found = {}
    for pid in named("^sleep 765[456]"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # it ended just now
            found[pid] = Path(f"/proc/{pid}/cgroup").read_text().strip()
    return found


async def renewed(alpha: Host) -> None:
    """A guest is slow: the rest of a stored lease does not last through the next restart."""
    alpha.forget()
    await until(lambda: len({one.lease_until for one in alpha.pulses}) > 1, within=PATIENCE)


async def scene(alpha: Host) -> None:
    """All that must not touch it, then what must end it."""
    await alpha.group("stopped")
    await alpha.leased()
    await alpha.done("start", 1, "a")
    await until(lambda: len(workload()) == 3, within=PATIENCE)
    before = workload()
    say(f"runs: {before}")
    assert any("/holdfast-workloads.service/" in group for group in before.values()), before
    say(await asyncio.to_thread(systemctl, "status", "holdfast-workloads"))
    for words in DONE:
        await asyncio.to_thread(systemctl, *words.split())  # the voters answer meanwhile
        assert workload().keys() == before.keys(), f"{words}: {workload()}"
        say(f"after `systemctl {words}` it runs")
        if words != "stop holdfast@recovery":
            await renewed(alpha)
    alpha.forget()
    await alpha.group("active")
    say("adopted")
    (su,) = named("^su ")
    os.kill(su, signal.SIGKILL)
    await alpha.done("stop", 1, "b")
    assert workload() == {}, workload()
    say("stopped, though su was killed")


async def main() -> None:
    """One host."""
    server = NatsServer("one", free_ports(1)[0], Path("/run/nats"), "", "")
    server.start()
    bus = Bus([server.url], name="test", inbox="_INBOX_test")
    await bus.connect()
    alpha = Unit(bus, server, FOLDER, GROUPS, "tolerant")
    await alpha.listen()
    try:
        await asyncio.to_thread(alpha.start)
        await scene(alpha)
    except BaseException:
        say(alpha.log())
        raise
    finally:
        server.kill()


if __name__ == "__main__":
    asyncio.run(main())
