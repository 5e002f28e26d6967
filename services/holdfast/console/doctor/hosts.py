"""Collects the evidence about machines over ssh, whether or not Holdfast is installed there.

A machine without a release of this version gets one, which is all that changes there.
"""

import asyncio
import contextlib
import os
import re
from collections.abc import Awaitable, Callable, Collection
from dataclasses import replace

from holdfast.checks import ports as search
from holdfast.client.connection import Which, state_folder
from holdfast.config import ClusterFile, examination, ports
from holdfast.config.light_witness import LightWitness
from holdfast.config.load import load
from holdfast.config.model import Bus
from holdfast.console.config.validation import judge
from holdfast.console.deploy.archives import Source
from holdfast.console.deploy.home import Home
from holdfast.console.deploy.machine import CLUSTER
from holdfast.console.deploy.ports import OverSsh
from holdfast.console.deploy.remote import Remote
from holdfast.console.doctor.collecting import compare_clock
from holdfast.console.doctor.evidence import Evidence, Examined, Unexamined
from holdfast.errors import HoldfastError
from holdfast.local import gatherer
from holdfast.local.facts import Endpoint, Plan
from holdfast.local.step_runner import Runner

ALL, MOST_HOSTS = "all", 30
LOGIN_WITHIN = 45.0
_LIGHT = Unexamined(
    "a light witness is not reached over ssh", "run the doctor without --host", skipped=True
)
_HOST = re.compile(r"(?:(\w[\w.@-]*)@)?([\w:][\w.:%-]*)")


async def collect(which: Which, hosts: list[str]) -> Evidence:
    """Raises HoldfastError for hosts that cannot be meant, and for an unusable cluster file."""
    home = Home(state_folder(which.state))
    cluster = _cluster_file(which, home)
    settings = home.settings()
    remotes = remotes_of(hosts, cluster, settings.ssh_user, home.source)
    async with contextlib.AsyncExitStack() as stack:
        visit = _Visit(cluster, remotes, stack)
        await visit.each(visit.open)
        await visit.each(visit.examine)
    reached = {name: remotes[name] for name in visit.examined}
    needs = ports.needs(cluster) if cluster else []
    return Evidence(
        cluster=cluster,
        judged=await asyncio.to_thread(judge, cluster) if cluster else None,
        examined={name: visit.examined[name] for name in remotes if name in visit.examined},
        unexamined=visit.unexamined,
        closed=await search.find(OverSsh(reached), needs, reached),
        for_containers=settings.image is not None,
    )


def _cluster_file(which: Which, home: Home) -> ClusterFile | None:
    file = which.config or home.path / CLUSTER
    return load(file, new=True) if which.config or which.state or os.path.exists(file) else None


def remotes_of(
    hosts: list[str], cluster: ClusterFile | None, user: str, source: Source
) -> dict[str, Remote]:
    """The machines that the values of `--host` name, by place or address. Raises HoldfastError."""
    places = {name: one.address for name, one in cluster.places().items()} if cluster else {}
    found: dict[str, Remote] = {}
    for host in hosts:
        if (given := _HOST.fullmatch(host)) is None:
            cure = "write an address, a host name or a place, with USER@ before it if needed"
            raise HoldfastError("is no host", place=f"--host {host}", cure=cure)
        meant = {name: at for name, at in places.items() if given[2] in (name, at)}
        if not meant and given[2] == ALL:
            meant = places
        elif not places:
            meant = {given[2]: given[2]}
        if not meant:
            cure = f"give one of {', '.join([*places, ALL])}, or an empty folder in HOLDFAST_HOME"
            cure = cure if places else "name each host, or give a cluster file with --config"
            raise HoldfastError("no cluster file has that", place=f"--host {host}", cure=cure)
        found |= {
            name: Remote(name, at, given[1] or user, source=source) for name, at in meant.items()
        }
    if len(found) > MOST_HOSTS:
        raise HoldfastError("too many", place="--host", cure=f"name at most {MOST_HOSTS}")
    return found


class _Visit:
    """All machines first open their ports, and only then try each other's."""

    def __init__(
        self,
        cluster: ClusterFile | None,
        remotes: dict[str, Remote],
        stack: contextlib.AsyncExitStack,
    ) -> None:
        self._cluster, self._remotes, self._stack = cluster, remotes, stack
        self._gatherers: dict[str, Runner] = {}
        self._held: dict[str, list[Endpoint]] = {}
        self.examined: dict[str, Examined] = {}
        light = [name for name in remotes if cluster and LightWitness.of(cluster, name)]
        self.unexamined: dict[str, Unexamined] = dict.fromkeys(light, _LIGHT)

    async def each(self, step: Callable[[str], Awaitable[None]]) -> None:
        """Take a step on every machine that has answered so far."""

        async def take(name: str) -> None:
            try:
                await step(name)
            except HoldfastError as error:
                self.unexamined[name] = Unexamined(error.problem, error.cure)

        await asyncio.gather(*(take(one) for one in self._remotes if one not in self.unexamined))

    async def open(self, name: str) -> None:
        """Log in, and hold the ports of a blank machine open."""
        starting = self._remotes[name].started(gatherer.PROGRAM)
        running = self._gatherers[name] = await self._stack.enter_async_context(starting)
        await running.run(LOGIN_WITHIN, gatherer.clock)
        self._held[name] = await running.run(
            gatherer.STEP_WITHIN, gatherer.listen, self._plan(name, ())
        )

    async def examine(self, name: str) -> None:
        """Gather, and try the ports that the other machines have open."""
        running, blank = self._gatherers[name], [one for one, held in self._held.items() if held]

        async def read() -> list[float]:
            return [await running.run(gatherer.STEP_WITHIN, gatherer.clock)]

        clock = await compare_clock(read)
        assert clock is not None
        plan = self._plan(name, blank)
        connect = [one for one in plan.connect if self._is_open(one)]
        self.examined[name] = Examined(
            facts=await running.run(
                gatherer.STEP_WITHIN, gatherer.gather, replace(plan, connect=connect)
            ),
            clock=clock,
            blank=name in blank,
            held=self._held[name],
        )

    def _is_open(self, port: Endpoint) -> bool:
        held = self._held.get(port.place)
        return held == [] or replace(port, outcome="open") in (held or [])

    def _plan(self, name: str, blank: Collection[str]) -> Plan:
        if self._cluster is not None:
            return examination.plan(self._cluster, name, blank=blank)
        usual = [port for one in self._remotes for port in examination.bus_ports(one, one, Bus())]
        return Plan(
            listen=[one for one in usual if one.place == name],
            connect=[one for one in usual if one.place != name],
        )
