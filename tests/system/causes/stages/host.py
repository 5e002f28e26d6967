"""The hosts are process groups on one machine, with a web service and Redis. One management board
is OpenIPMI's simulator, the other a small Redfish service. `[monitor] interval` is 0.5 s."""

import asyncio
import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

import tomlkit
from msgspec import to_builtins

from holdfast.console.sandbox.local_cluster import LocalCluster
from holdfast.local import cgroup
from tests.support import boards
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


class Site:
    """alpha has the IPMI board, beta the Redfish one."""

    def __init__(self, folder, call, ipmi, redfish):
        self.folder, self.call, self.ipmi, self.redfish = folder, call, ipmi, redfish
        devices = {"alpha": ipmi.device, "beta": redfish.device}
        keys = ("agent", "options", "secret_file")
        tables = {name: {k: to_builtins(one)[k] for k in keys} for name, one in devices.items()}
        (folder / "cluster.toml").write_text(cluster_file(folder, tables))
        self.local = LocalCluster(folder / "cluster.toml", folder / "state", on_report=str)

    def spawn(self, *arguments, stdout):
        command = [sys.executable, "-m", "holdfast.console", *arguments]
        environment = os.environ | {"HOLDFAST_HOME": str(self.local.state)}
        return subprocess.Popen(command, stdout=stdout, stderr=subprocess.DEVNULL, env=environment)

    def holdfast(self, *arguments):
        with self.spawn(*arguments, stdout=subprocess.PIPE) as process:
            output = process.communicate(timeout=SETTLES_WITHIN)[0]
        return process.returncode, output

    def settle(self, row):
        """The rows of a board need the group on that board's host."""
        self.healthy()
        wanted = "alpha" if row.name.startswith("ipmi") else "beta" if row.name in _REDFISH else ""
        if wanted and self.owner() != wanted:
            assert self.holdfast("switchover", "web", "--to", wanted)[0] == 0
            self.healthy()

    def healthy(self):
        end = time.monotonic() + SETTLES_WITHIN
        while (status := self.holdfast("status"))[0] != 0:
            assert time.monotonic() < end, status[1].decode()
            time.sleep(trial.ASK_EVERY)

    def owner(self):
        return json.loads(self.holdfast("status", "--json")[1])["groups"][0]["owner"]

    def pid(self, file="pid"):
        return int((self.folder / file).read_text())


@contextlib.contextmanager
def _loop_in_a_thread():
    """Yields a function that runs a coroutine there."""
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()
    try:
        yield lambda work: asyncio.run_coroutine_threadsafe(work, loop).result(SETTLES_WITHIN + 10)
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join(10)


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
    with _loop_in_a_thread() as call:
        stack = contextlib.AsyncExitStack()
        try:
            ipmi = call(stack.enter_async_context(boards.ipmi_board(folder)))
            redfish = call(stack.enter_async_context(boards.redfish_board(folder)))
            site = Site(folder, call, ipmi, redfish)
            stack.push_async_callback(site.local.stop)
            call(site.local.start())
            call(site.local.ready(SETTLES_WITHIN))
            site.healthy()
            yield site
        finally:
            call(stack.aclose())


# --- the boards ----------------------------------------------------------------------------------


def _heat(degrees):
    @contextlib.contextmanager
    def inject(site):
        site.call(_soon(site.ipmi.heat, degrees))
        yield Injected("CPU Temp", within=120)
        site.call(_soon(site.ipmi.heat, 40))

    return inject


async def _soon(function, *arguments):
    function(*arguments)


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
    place = site.local.place(site.owner())
    site.call(place.kill())
    yield Injected(place.name)
    site.call(place.start())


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
