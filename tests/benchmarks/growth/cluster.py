"""One cluster of a given size on this machine, and what is measured on it."""

import asyncio
import contextlib
import itertools
import os
import signal
import statistics
import sys
from datetime import datetime
from pathlib import Path

import tomlkit

from holdfast.client.leader import status_where
from holdfast.clock import monotonic, wall_time
from holdfast.console.sandbox.demo.processes import run
from holdfast.console.sandbox.local_cluster import LocalCluster
from tests.benchmarks.growth.report import Point
from tests.support.follower import Follower, event

WITHIN = 240.0
WINDOW, IDLE_WINDOW = 10.0, 60.0
"""Seconds over which processor time is counted. Some work at rest is due only once a minute."""
QUIET = 6.0
"""Seconds without an event after which the last moves are over, and their events recorded."""
KILLS_PER_SECOND = 5
PARALLEL = 8


def cluster_file(folder, hosts, groups):
    """Every group prefers the hosts in the same order, so that one host has them all."""
    names = [f"n{number:02}" for number in range(1, hosts + 1)]
    fence = {"agent": "fence_holdfast_host", "options": {"run_dir": str(folder / "state/places")}}
    program = {
        "kind": "process",
        "command": ["/bin/sleep", "infinity"],
        "recovery": {"attempts": 100, "window": 1, "backoff": 0},
    }
    return {
        "cluster": {"name": "growth", "voters": names[:3]},
        "nodes": {
            name: {
                "address": f"127.231.0.{number}",
                "bus": {"client_port": 24222, "route_port": 26222, "monitor_port": 28222},
                "fence": [fence],
                "max_failures": 100,  # no quarantine after a first start that overloads the machine
            }
            for number, name in enumerate(names, 1)
        },
        # All hosts share one machine's processors: its load says nothing about one of them.
        "monitor": {"pressure_degraded": 100, "load_per_core_degraded": 1000},
        "groups": {
            f"g{number:02}": {"nodes": names, "max_moves": 100, "resources": {"program": program}}
            for number in range(groups)
        },
    }


async def measure(folder, hosts, groups):
    config = folder / "cluster.toml"
    config.write_text(tomlkit.dumps(cluster_file(folder, hosts, groups)))
    async with contextlib.AsyncExitStack() as stack:
        local = await stack.enter_async_context(LocalCluster(config, folder / "state"))
        await local.ready(WITHIN)
        bus = await local.connect("operator")
        stack.push_async_callback(bus.close)
        follower = Follower(bus)
        await follower.open()
        stack.push_async_callback(follower.close)
        return await _Measured(local, bus, follower).all()


class _Measured:
    def __init__(self, local, bus, follower):
        self.local, self.bus, self.follower = local, bus, follower
        self.groups = list(local.cluster.groups)

    async def all(self):
        await self.gather_on("n01")
        idle = await self.busiest(asyncio.sleep(IDLE_WINDOW))
        memory = max(sum(map(_megabytes, pids)) for pids in self.pids())
        restarts = []
        signalled = await self.busiest(self.kill_programs(restarts))
        await self.gather_on("n01")
        drain = await self.drain("n01", 1)
        await self.gather_on("n02")
        parallel = await self.drain("n02", PARALLEL)
        await self.gather_on("n01")
        at_once = await self.drain("n01", len(self.groups))
        await self.gather_on("n01")
        return Point(
            hosts=len(self.local.places),
            groups=len(self.groups),
            failover=await self.lose("n01"),
            drain=drain,
            parallel_drain=parallel,
            drain_at_once=at_once,
            restart=statistics.median(restarts),
            idle=idle,
            signalled=signalled,
            memory=memory,
        )

    async def holdfast(self, *arguments):
        argv = [sys.executable, "-m", "holdfast.console", *arguments]
        code, said = await run([*argv, "--state", str(self.local.state)], timeout=WITHIN)
        assert code == 0, f"{arguments}: {said}"

    async def gather_on(self, host):
        """At the first start, a group takes the host that is ready first."""

        def settled(status):
            hosts = all(one.state == "alive" and one.lease_valid for one in status.nodes)
            return hosts and all(one.runs for one in status.groups)

        while True:
            status = await status_where(self.bus, settled, WITHIN)
            assert status, "the cluster does not come to rest"
            others = {one.owner for one in status.groups} - {host}
            if not others:
                await self.quiet()
                return
            await self.drain(min(others), len(self.groups))

    async def quiet(self):
        for _ in range(int(WITHIN / QUIET)):
            before = len(self.follower.seen)
            await asyncio.sleep(QUIET)
            if len(self.follower.seen) == before:
                return
        raise AssertionError(f"events do not end: {self.follower.seen[-1]}")

    async def drain(self, host, parallel):
        began = monotonic()
        await self.holdfast("node", "drain", host, "--parallel", str(parallel))
        took = monotonic() - began
        await self.holdfast("node", "ready", host)
        return took

    async def lose(self, host):
        """Seconds from the power cut until the last group's program runs again."""
        began = wall_time()
        await self.local.place(host).kill()
        return max([await self.started(group, began) for group in self.groups])

    async def started(self, group, since):
        wanted = event("resource_started", group=group)
        seen = await self.follower.next(wanted, since=since, timeout=WITHIN, what=group)
        return _seconds(seen.envelope.time) - _seconds(since)

    async def kill_programs(self, restarts):
        """Each kill gives two signals: failed, and ok."""
        began = monotonic()
        kills = itertools.islice(itertools.cycle(self.groups), int(WINDOW * KILLS_PER_SECOND))
        for number, group in enumerate(kills, 1):
            last = next(filter(event("resource_started", group=group), self.follower.seen[::-1]))
            since = wall_time()
            os.kill(int(last.data["instance"].split(":")[0]), signal.SIGKILL)
            restarts.append(await self.started(group, since))
            await asyncio.sleep(began + number / KILLS_PER_SECOND - monotonic())

    def pids(self):
        places = self.local.places.values()
        return [[one.pid for one in place.services().values() if one.pid] for place in places]

    async def busiest(self, meanwhile):
        """The largest share of a core, in percent, that the services of one host take."""
        hosts, began = self.pids(), monotonic()
        before = [sum(map(_processor, pids)) for pids in hosts]
        await meanwhile
        used = [sum(map(_processor, pids)) - was for pids, was in zip(hosts, before, strict=True)]
        return 100 * max(used) / (monotonic() - began)


def _seconds(time):
    return datetime.fromisoformat(time).timestamp()


def _processor(pid):
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def _megabytes(pid):
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(one.split()[1]) for one in lines if one.startswith("RssAnon:")) / 1024
