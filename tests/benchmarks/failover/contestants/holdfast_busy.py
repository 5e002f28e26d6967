"""Holdfast on three hosts without a witness. Each runs a group, and they are lost in turn."""

import sys
from collections.abc import Sequence
from pathlib import Path

from holdfast.bus import jetstream
from holdfast.bus.errors import BusError
from holdfast.bus.subjects import EVENT_STREAM, NOTIFIER_CONSUMER
from holdfast.wire import StatusReply
from tests.benchmarks.failover.contestant import BUSY_HOSTS, PORT, eventually
from tests.benchmarks.failover.contestants.holdfast import ASK, RECORDED_WITHIN, Holdfast
from tests.benchmarks.failover.contestants.holdfast_marks import notified
from tests.benchmarks.failover.results import HOST
from tests.support.lab import Lab

SECOND_NOTIFIER = BUSY_HOSTS[1]
"""`holdfast up` runs one on the first host; an installed cluster has two."""
# A service that finds its own nats-server down stays with that of another host.
_AWAIT_BUS = "until (: </dev/tcp/{address}/4222) 2>/dev/null; do sleep 0.1; done\n"
_CLUSTER = """\
[cluster]
name = "bench"
voters = {hosts}
profile = "{profile}"

[notifications.channels.log]
kind = "log"
"""
_HOST = """
[nodes.{name}]
{place}

[groups.{name}-ledger]
nodes = {preferred}
failback = "automatic"
failback_after = 1
max_moves = 100

[volumes.{name}-ledger]
driver = "directory"
path = "{data}"

[groups.{name}-ledger.resources.store]
kind = "volume"
volume = "{name}-ledger"

[groups.{name}-ledger.resources.web]
kind = "process"
after = ["store"]
command = ["{python}", "-m", "holdfast.ledger", "--listen", "0.0.0.0:{port}",
           "--data", "{data}", "--epoch", "{{epoch}}"]
checks = [{{ kind = "process" }}, {{ kind = "http", url = "http://127.0.0.1:{port}/healthz" }}]
"""


class Busy(Holdfast):
    """No place is free of groups, so the host that is lost often leads streams, too."""

    faults: Sequence[str] = (HOST,)
    turns = len(BUSY_HOSTS)

    def __init__(self, lab: Lab, folder: Path) -> None:
        super().__init__(lab, folder, name="holdfast-busy", names=BUSY_HOSTS)
        self.title += ", three busy hosts"
        self._turn = -1
        with (self.nodes[SECOND_NOTIFIER].folder / "start").open("a") as start:
            start.write(_AWAIT_BUS.format(address=lab.address(SECOND_NOTIFIER)))
            start.write(self._start_line("holdfast.notifier", SECOND_NOTIFIER))

    async def start(self) -> None:
        """The next host's turn: its ledger is watched, and the bus is reached at another host."""
        self._turn = (self._turn + 1) % len(BUSY_HOSTS)
        self._observed_at = BUSY_HOSTS[(self._turn + 1) % len(BUSY_HOSTS)]
        port = PORT + self._turn
        self.urls = {name: f"http://{self.lab.address(name)}:{port}" for name in BUSY_HOSTS}
        await self._disconnect()
        await super().start()

    async def owner(self) -> str:
        """The host whose turn it is."""
        return BUSY_HOSTS[self._turn]

    async def notified(self, host: str, began: float) -> float | None:
        """From the events since the fault."""

        async def recorded() -> bool:
            return notified(host, self._events_since(began)) is not None

        await eventually(recorded, "the suspicion is notified", timeout=RECORDED_WITHIN)
        return notified(host, self._events_since(began))

    def _cluster_file(self, profile: str, devices: list[str]) -> str:
        hosts = list(BUSY_HOSTS)
        text = _CLUSTER.format(hosts=hosts, profile=profile)
        for number, name in enumerate(hosts):
            (self.data / name).mkdir()
            text += _HOST.format(
                name=name,
                place=self._place(name),
                preferred=hosts[number:] + hosts[:number],
                data=self.data / name,
                python=sys.executable,
                port=PORT + number,
            )
        return text + "".join(devices)

    async def _whole(self) -> bool:
        """Both notifiers ask for events, too."""
        assert self._operator is not None
        call = f"CONSUMER.INFO.{EVENT_STREAM}.{NOTIFIER_CONSUMER}"
        try:
            consumer = await jetstream.api(self._operator, call, {}, timeout=ASK)
        except BusError:
            return False
        return consumer["num_waiting"] >= 2 and await super()._whole()

    def _placed(self, status: StatusReply) -> bool:
        home = all(group.group == f"{group.owner}-ledger" for group in status.groups)
        return home and super()._placed(status)
