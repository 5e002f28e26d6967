"""The hosts are process groups on one machine, with a web service and Redis. One management board
is OpenIPMI's simulator, the other a small Redfish service. `[monitor] interval` is 0.5 s."""

import asyncio
import contextlib
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import tomlkit
from anyio.from_thread import start_blocking_portal
from msgspec import to_builtins

from holdfast.console.sandbox.demo.processes import run
from holdfast.local import cgroup
from tests.support import boards, cluster_fixture
from tests.support.cluster import RunningCluster
from tests.system.causes import trial
from tests.system.causes.trial import Injected
from tests.system.volumes.tools import need

NET = f"127.{1 + os.getpid() % 200}.250"
SERVICE = Path(__file__).with_name("service.py")
SETTLES_WITHIN = 180.0


def cluster_file(folder, devices):
    power = {"agent": "fence_holdfast_host", "options": {"run_dir": f"{folder}/state/places"}}
    nodes = {
        name: {"address": f"{NET}.{number}", "fence": [power, board], "max_failures": 100}
        for number, (name, board) in enumerate(devices.items(), start=1)
    }
    web = {
        "command": [sys.executable, str(SERVICE), f"{NET}.10", "8080", str(folder)],
        "checks": [{"kind": "http", "url": f"http://{NET}.10:8080/"}],
    }
    redis = {
        "command": ["redis-server", "--bind", f"{NET}.10", "--pidfile", f"{folder}/redis.pid"],
        "checks": [{"kind": "redis", "host": f"{NET}.10", "interval": 1, "deadline": 2}],
    }
    redis["command"] += ["--dir", str(folder), "--protected-mode", "no"]
    common = {"kind": "process", "stop_timeout": 3, "recovery": {"attempts": 50}}
    resources = {"server": common | web, "cache": common | redis}
    return tomlkit.dumps(
        {
            "cluster": {"name": "causes", "voters": [*nodes, "witness"], "profile": "tolerant"},
            "nodes": nodes,
            "witnesses": {"witness": {"address": f"{NET}.3"}},
            "monitor": {"interval": 0.5},
            "groups": {"web": {"nodes": [*nodes], "max_moves": 100, "resources": resources}},
        }
    )


class Cluster(RunningCluster):
    async def healthy(self):
        """By `holdfast status`, so that no signal of an earlier row is left. The hosts keep their
        usual share of the processors, for which the neighbours of some rows compete."""
        end = time.monotonic() + SETTLES_WITHIN
        while (status := await run(self.holdfast("status"), timeout=SETTLES_WITHIN))[0] != 0:
            assert time.monotonic() < end, status[1]
            await asyncio.sleep(trial.ASK_EVERY)


class ProcessSite:
    """A cluster of the file `text` for trials, which block. `loop` runs its coroutines."""

    def __init__(self, folder, text, loop):
        self.folder, self.call = folder, loop.call
        self.cluster = Cluster(folder, edit=lambda _: text)

    def spawn(self, *arguments, stdout):
        command = self.cluster.holdfast(*arguments)
        return subprocess.Popen(command, stdout=stdout, stderr=subprocess.DEVNULL)

    def holdfast(self, *arguments):
        return self.call(lambda: run(self.cluster.holdfast(*arguments), timeout=SETTLES_WITHIN))

    def healthy(self):
        self.call(self.cluster.healthy)

    def owner(self):
        return self.call(self.cluster.owner)


class Site(ProcessSite):
    """alpha has the IPMI board, beta the Redfish one."""

    def __init__(self, folder, loop, ipmi, redfish):
        self.ipmi, self.redfish = ipmi, redfish
        devices = {"alpha": ipmi.device, "beta": redfish.device}
        keys = ("agent", "options", "secret_file")
        tables = {name: {k: to_builtins(one)[k] for k in keys} for name, one in devices.items()}
        super().__init__(folder, cluster_file(folder, tables), loop)

    def settle(self, row):
        """The rows of a board need the group on that board's host."""
        self.healthy()
        wanted = "alpha" if row.name.startswith("ipmi") else "beta" if row.name in _REDFISH else ""
        if wanted and self.owner() != wanted:
            assert self.holdfast("switchover", "web", "--to", wanted)[0] == 0
            self.healthy()

    def pid(self, file="pid"):
        return int((self.folder / file).read_text())


@contextlib.contextmanager
def running(folder):
    need(
        "redis-server",
        "redis-cli",
        "ipmi_sim",
        "ipmitool",
        "fence_ipmilan",
        "fence_redfish",
        "taskset",
    )
    with (
        start_blocking_portal() as loop,
        loop.wrap_async_context_manager(boards.ipmi_board(folder)) as ipmi,
        loop.wrap_async_context_manager(boards.redfish_board(folder)) as redfish,
    ):
        site = Site(folder, loop, ipmi, redfish)
        with loop.wrap_async_context_manager(cluster_fixture.running(site.cluster)):
            yield site


# --- the boards ----------------------------------------------------------------------------------


def _heat(degrees):
    @contextlib.contextmanager
    def inject(site):
        site.call(site.ipmi.heat, degrees)
        yield Injected("CPU Temp", within=120)
        site.call(site.ipmi.heat, 40)

    return inject


@contextlib.contextmanager
def _redfish_shows(site, path, resource):
    before, site.redfish.resources[path] = site.redfish.resources[path], resource
    yield
    site.redfish.resources[path] = before


@contextlib.contextmanager
def redfish_supply(site):
    supplies = [boards.part("PS1"), boards.part("PS2", "Critical")]
    with _redfish_shows(site, "Power", {"PowerSupplies": supplies}):
        yield Injected("PS2")


@contextlib.contextmanager
def empty_bay(site):
    supplies = [boards.part("PS1"), boards.part("PS2", "Warning", "Absent")]
    with _redfish_shows(site, "Power", {"PowerSupplies": supplies}):
        yield Injected(watch=45)


@contextlib.contextmanager
def room_heat(site):
    hot = {"Temperatures": [boards.part("CPU Temp", "Critical", ReadingCelsius=boards.HOT)]}
    with _redfish_shows(site, "Thermal", hot), _heat(boards.HOT)(site):
        yield Injected("CPU Temp", watch=45)


@contextlib.contextmanager
def board_restart(site):
    site.ipmi.process.send_signal(signal.SIGSTOP)
    yield Injected(watch=45)
    site.ipmi.process.send_signal(signal.SIGCONT)


@contextlib.contextmanager
def power_loss(site):
    place = site.cluster.local.place(site.owner())
    site.call(place.kill)
    yield Injected(place.name)
    site.call(place.start)


# --- other programs ------------------------------------------------------------------------------


@contextlib.contextmanager
def _programs(count, *command):
    """Each in a session of its own, as if started by somebody else."""
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    started = [subprocess.Popen(command, start_new_session=True, **quiet) for _ in range(count)]
    try:
        yield started
    finally:
        for one in started:
            os.killpg(one.pid, signal.SIGKILL)
            one.wait()


def _busy(site, count, *before):
    program = shutil.copy(shutil.which("sh"), site.folder / "batchjob")
    return _programs(count, *before, program, "-c", "while :; do :; done")


def _neighbours(site):
    return _busy(site, 24, "taskset", "--cpu-list", str(min(os.sched_getaffinity(0))))


@contextlib.contextmanager
def neighbour_program(site):
    with _neighbours(site):
        yield Injected("batchjob")


@contextlib.contextmanager
def neighbour_everywhere(site):
    """The hosts share the machine, so each of them sees the pressure."""
    with _neighbours(site):
        yield Injected("batchjob", within=120, watch=0)


@contextlib.contextmanager
def neighbour_cgroup(site):
    group = cgroup.named(f"/reports-{os.getpid()}.slice")
    group.path.mkdir()
    try:
        with _neighbours(site) as started:
            for one in started:
                (group.path / "cgroup.procs").write_text(str(one.pid))
            yield Injected(group.path.name)
    finally:
        group.path.rmdir()


@contextlib.contextmanager
def batch_job(site):
    with _busy(site, os.cpu_count(), "nice"):
        yield Injected(watch=30)


@contextlib.contextmanager
def backup(site):
    copy = f"dd if=/dev/zero of={site.folder}/backup bs=1M count=512 conv=fsync"
    with _programs(1, "sh", "-c", f"while {copy}; do sha256sum {site.folder}/backup; done"):
        yield Injected(watch=30)
    (site.folder / "backup").unlink()


# --- the service ---------------------------------------------------------------------------------


def _signal(number, file="pid", resource="server"):
    @contextlib.contextmanager
    def inject(site):
        os.kill(site.pid(file), number)
        yield Injected(f"web/{resource}", watch=3)

    return inject


def _order(name, watch, within=Injected.within):
    @contextlib.contextmanager
    def inject(site):
        (site.folder / name).touch()
        yield Injected("web/server", within, watch)
        (site.folder / name).unlink(missing_ok=True)

    return inject


@contextlib.contextmanager
def long_script(site):
    now = "redis.call('time')[1] + 0"
    script = f"local last = {now} + 28; while {now} < last do end; return 1"
    command = ["redis-cli", "-h", f"{NET}.10", "eval", script, "0"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as client:
        yield Injected(watch=35)
        client.wait(SETTLES_WITHIN)


@contextlib.contextmanager
def crash_beside_neighbour(site):
    with _neighbours(site):
        end = time.monotonic() + SETTLES_WITHIN
        while all(one["cause"] != "noisy_neighbour" for one in trial.diagnoses(site) or ()):
            assert time.monotonic() < end, "the neighbour is not named"
        os.kill(site.pid(), signal.SIGKILL)
        yield Injected("web/server", watch=1)


_REDFISH = {"redfish-supply": redfish_supply, "empty-bay": empty_bay}
INJECTIONS = {
    **_REDFISH,
    "ipmi-heat": _heat(95),
    "ipmi-warm": _heat(boards.WARM),
    "room-heat": room_heat,
    "board-restart": board_restart,
    "power-loss": power_loss,
    "neighbour-program": neighbour_program,
    "neighbour-everywhere": neighbour_everywhere,
    "neighbour-cgroup": neighbour_cgroup,
    "batch-job": batch_job,
    "backup": backup,
    "process-killed": _signal(signal.SIGKILL),
    "process-frozen": _signal(signal.SIGSTOP),
    "database-frozen": _signal(signal.SIGSTOP, "redis.pid", "cache"),
    "http-errors": _order("errors", watch=3),
    "own-load": _order("overload", watch=15),
    "own-load-lasts": _order("spin", watch=5, within=120),
    "long-script": long_script,
    "one-slow-answer": _order("miss", watch=10),
    "crash-beside-neighbour": crash_beside_neighbour,
}
