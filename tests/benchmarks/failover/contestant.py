"""What a contestant must be able to do, and the part of it that is the same for all.

Two hosts, alpha and beta, run the service; a third node, the witness, only has a vote. In a busy
cluster the third node is the host gamma, and each host runs a service of its own.
"""

import asyncio
import contextlib
import os
import select
import signal
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Protocol

from holdfast.clock import monotonic
from holdfast.local import pidfds
from tests.benchmarks.failover.node.machine import Node
from tests.benchmarks.failover.node.power import PowerSwitch
from tests.benchmarks.failover.probe import Ask, ask_ledger
from tests.benchmarks.failover.results import APPLICATION, HOST, Mark
from tests.support.lab import Lab

HOSTS = ("alpha", "beta")
WITNESS = "witness"
NODES = (*HOSTS, WITNESS)
BUSY_HOSTS = (*HOSTS, "gamma")
PORT = 7777
SLOW_DEVICE = 2.0
"""Seconds that a slow fence device takes, as a management board does."""
SERVICE = "holdfast.ledger"
SETTLED_WITHIN = 180.0
POLL = 0.2
GONE_WITHIN = 10.0


class Contestant(Protocol):
    """A cluster that keeps one service answering."""

    name: str
    title: str
    faults: Sequence[str]
    """HOST and APPLICATION, or what of them it is meant to survive."""
    turns: int
    """How many faults make one run: one for each host that is lost in turn."""

    def askers(self) -> Mapping[str, Ask]:
        """How the service is asked, by the name of who answers there."""
        ...

    def interval(self, fault: str) -> float:
        """Seconds in which its way of noticing this fault repeats. Faults are spread over it."""
        ...

    def versions(self) -> dict[str, str]:
        """The programs that are measured."""
        ...

    async def start(self) -> None:
        """Boot what is off; returns once the cluster is whole and the service answers.

        Called before every fault. Raises TimeoutError.
        """

    async def owner(self) -> str:
        """The host of the next fault, which runs the service. Raises LookupError."""
        ...

    async def led(self, host: str) -> str:
        """What this host leads besides, in the contestant's own words; empty: nothing."""
        ...

    async def power_cut(self, host: str) -> None:
        """Everything of the host is gone at once, and off its network before that."""

    async def kill_application(self, host: str) -> None:
        """SIGKILL for the service's process."""

    async def phases(self, fault: str, host: str, began: float, answered: float) -> list[Mark]:
        """When which phase was over, as the contestant itself recorded it."""
        ...

    async def notified(self, host: str, began: float) -> float | None:
        """Seconds from its suspicion of a lost host to the notification; None: it sends none."""
        ...

    async def by_hand(self, host: str) -> float | None:
        """Seconds for a start without a cluster, on what the lost host left; None: not tried."""
        ...

    async def verify(self) -> None:
        """Called after every fault. Raises if the service has lost what it acknowledged."""

    async def stop(self) -> None:
        """Nothing of it is left."""


Maker = Callable[[Lab, Path], Contestant]
"""Makes a contestant in a lab of NODES and BUSY_HOSTS, with a folder for all it writes."""


class OnNodes:
    """The part of a contestant that is the same for all: nodes, power, faults, the service."""

    faults: Sequence[str] = (HOST, APPLICATION)
    turns = 1
    program = SERVICE
    """An argument by which the process of the service is found."""

    def __init__(
        self, lab: Lab, folder: Path, *, names: Sequence[str] = NODES, slow: bool = False
    ) -> None:
        """`slow`: the power switch is a slow device, which matters only for a lost host."""
        self.lab = lab
        self.nodes = {name: Node(name, lab, folder / name) for name in names}
        self.switch = PowerSwitch(folder / "switch", self.nodes, SLOW_DEVICE if slow else 0.0)
        if slow:
            self.faults = (HOST,)
        self.data = folder / "shared-storage"
        self.data.mkdir()
        self.urls = {name: f"http://{lab.address(name)}:{PORT}" for name in HOSTS}

    def askers(self) -> Mapping[str, Ask]:
        """The ledger at each of `urls`."""
        return {name: partial(ask_ledger, url) for name, url in self.urls.items()}

    def interval(self, fault: str) -> float:
        """Pulses, Corosync's token and VRRP's advertisements all come at least once a second."""
        return 1.0

    async def boot(self) -> None:
        """Switch on what is off; whatever takes its power away later needs the switch."""
        await self.switch.open()
        for node in self.nodes.values():
            node.power_on()

    async def power_cut(self, host: str) -> None:
        """As the power switch does it; in this thread, since nothing may come between."""
        self.nodes[host].cut_power()

    async def kill_application(self, host: str) -> None:
        """The process that answers, not one that only starts or stops it."""
        (pid,) = self.nodes[host].processes(self.program)
        ended = pidfds.of(pid)
        try:
            pidfds.send_signal(ended, signal.SIGKILL)
            if not select.select([ended], [], [], GONE_WITHIN)[0]:
                raise TimeoutError(f"the service on {host} outlived SIGKILL")
        finally:
            os.close(ended)

    async def stop(self) -> None:
        """The switch first: nobody switches anything on or off any more."""
        await self.switch.close()
        with contextlib.ExitStack() as all_of_them:
            for node in self.nodes.values():
                all_of_them.callback(node.cut_power)

    def running(self) -> Iterator[str]:
        """Hosts with a process of the service."""
        for host in HOSTS:
            if self.nodes[host].on and self.nodes[host].processes(SERVICE):
                yield host

    async def led(self, host: str) -> str:
        """Nothing, where nobody leads."""
        return ""

    async def notified(self, host: str, began: float) -> float | None:
        """Nothing, where no channel is configured."""
        return None

    async def by_hand(self, host: str) -> float | None:
        """Nothing, where the service has no disk."""
        return None

    async def verify(self) -> None:
        """Nothing, where nothing is written."""


async def eventually(
    condition: Callable[[], Awaitable[bool]], what: str, *, timeout: float = SETTLED_WITHIN
) -> None:
    """Return as soon as the condition holds. Raises TimeoutError."""
    deadline = monotonic() + timeout
    while not await condition():
        if monotonic() > deadline:
            raise TimeoutError(f"not within {timeout:.0f} s: {what}")
        await asyncio.sleep(POLL)
