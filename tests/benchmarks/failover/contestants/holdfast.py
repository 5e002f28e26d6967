"""Holdfast itself: at each place what `holdfast up` starts there, its own nats-server included."""

import contextlib
import subprocess
import time
from collections.abc import Sequence
from datetime import UTC, datetime
from importlib.metadata import version
from pathlib import Path
from typing import Any

import msgspec

from holdfast.bus import jetstream, subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.bus.streams import OWNERSHIP_STREAM, VOLUMES_STREAM
from holdfast.bus.subjects import EVENT_STREAM
from holdfast.client.connection import Unreachable, connect
from holdfast.config.load import load
from holdfast.console.provision import credentials
from holdfast.console.sandbox.preflight import find_nats_server
from holdfast.local import cgroup
from holdfast.timing import PROFILES
from holdfast.wire import StatusReply, StatusRequest
from tests.benchmarks.failover.contestant import (
    NODES,
    PORT,
    SLOW_DEVICE,
    WITNESS,
    OnNodes,
    eventually,
)
from tests.benchmarks.failover.contestants.holdfast_marks import marks
from tests.benchmarks.failover.node.machine import HERE
from tests.benchmarks.failover.results import Mark
from tests.benchmarks.failover.times import from_rfc3339, wall_minus_monotonic
from tests.support.follower import Follower, Seen
from tests.support.lab import Lab
from tests.support.ledger_file import ledger_file

ASK = 1.0
CONNECT = 10.0
RECORDED_WITHIN = 60.0
STREAMS = {OWNERSHIP_STREAM: "ownership", VOLUMES_STREAM: "volumes", EVENT_STREAM: "events"}
_DEVICE = """
[[nodes.{name}.fence]]
agent = "fence_bench"
options = {{ switch = "{switch}" }}
"""
_START = """\
setsid "$PYTHON" -m {module} --config {config} --place {place} \\
    --state {state} --secrets {secrets} &
"""


class Holdfast(OnNodes):
    """One profile, with the power switch as fence device or without."""

    def __init__(
        self,
        lab: Lab,
        folder: Path,
        *,
        name: str,
        profile: str = "standard",
        fenced: bool = True,
        slow: bool = False,
        names: Sequence[str] = NODES,
    ) -> None:
        super().__init__(lab, folder, names=names, slow=slow)
        self.name = name
        proof = "fence device" if fenced else "lease only"
        takes = f" that takes {SLOW_DEVICE:g} s" if slow else ""
        self.title = f"Holdfast, profile {profile}, {proof}{takes}"
        self._secrets, self._config = folder / "secrets", folder / "cluster.toml"
        self._ttl = PROFILES[profile].ttl
        hosts = [one for one in names if one != WITNESS]
        devices = [_DEVICE.format(name=host, switch=self.switch.path) for host in hosts]
        self._config.write_text(self._cluster_file(profile, devices if fenced else []))
        for place, node in self.nodes.items():
            node.add(HERE / "fence_bench.py", "/usr/sbin/fence_bench")
            (node.folder / "state").mkdir()
            (node.folder / "start").write_text(self._start_line("holdfast.console.place", place))
        self._booted: dict[str, float] = {}
        self._observed_at = WITNESS
        """The place whose nats-server the benchmark uses: its power is not cut."""
        self._operator: Bus | None = None
        self._follower: Follower | None = None

    def _cluster_file(self, profile: str, devices: list[str]) -> str:
        return ledger_file(
            "bench",
            places={node: self._place(node) for node in NODES},
            data=self.data,
            port=PORT,
            profile=profile,
            devices=devices,
            attempts=100,
        )

    def _place(self, name: str) -> str:
        """Its lines in the cluster file. A host that is lost so often would be in quarantine."""
        address = f'address = "{self.lab.address(name)}"'
        return address if name == WITNESS else f"{address}\nmax_failures = 100"

    def _start_line(self, module: str, place: str) -> str:
        state, secrets = self.nodes[place].folder / "state", self._secrets / place
        return _START.format(
            module=module, config=self._config, place=place, state=state, secrets=secrets
        )

    @classmethod
    def fenced(cls, lab: Lab, folder: Path) -> Holdfast:
        """As it is recommended."""
        return cls(lab, folder, name="holdfast")

    @classmethod
    def slow_device(cls, lab: Lab, folder: Path) -> Holdfast:
        """With a fence device that takes as long as real ones."""
        return cls(lab, folder, name="holdfast-slow-device", slow=True)

    @classmethod
    def lease_only(cls, lab: Lab, folder: Path) -> Holdfast:
        """Without a fence device: the end of the old owner's lease is the proof."""
        return cls(lab, folder, name="holdfast-lease-only", fenced=False)

    @classmethod
    def fast(cls, lab: Lab, folder: Path) -> Holdfast:
        """For networks that do not stall."""
        return cls(lab, folder, name="holdfast-fast", profile="fast")

    def versions(self) -> dict[str, str]:
        """Its own and that of its bus."""
        said = subprocess.run(
            [find_nats_server(), "--version"],
            capture_output=True,
            text=True,
            timeout=10,
            check=True,
        )
        return {"holdfast": version("holdfast"), "nats-server": said.stdout.split("v")[-1].strip()}

    async def boot(self) -> None:
        """The first call makes the keys."""
        if not self._secrets.exists():
            credentials.initialise(load(self._config), self._secrets)
        self._booted |= {name: time.time() for name, node in self.nodes.items() if not node.on}
        await super().boot()

    async def start(self) -> None:
        """Every lease held, every voter voting, the group active, every replica current."""
        await self.boot()
        if self._operator is None:
            await eventually(self._connected, "the bus lets the operator in")
        await eventually(self._whole, f"{self.title} is whole")

    async def owner(self) -> str:
        """As the leading decider says."""
        status = await self._status()
        owner = status.groups[0].owner if status else None
        if owner is None:
            raise LookupError("nobody runs the ledger, or nobody leads")
        return owner

    async def led(self, host: str) -> str:
        """The deciders, and the streams in which decisions are recorded."""
        status = await self._status()
        led = ["deciders"] if status and status.leader == host else []
        # A stream has no leader during an election or a handover.
        led += [what for what, one in (await self._streams()).items() if one.get("leader") == host]
        return ", ".join(led)

    async def phases(self, fault: str, host: str, began: float, answered: float) -> list[Mark]:
        """From the events since the fault."""
        offset = wall_minus_monotonic()
        found: list[Mark] = []

        async def recorded() -> bool:
            found[:] = marks(fault, host, self._events_since(began), offset) or []
            return bool(found)

        await eventually(recorded, "every event is published", timeout=RECORDED_WITHIN)
        return found

    async def stop(self) -> None:
        """The connections first; last the control groups, which outlive a power cut."""
        try:
            await self._disconnect()
        finally:
            await super().stop()
            cgroup.sweep()

    def _events_since(self, began: float) -> list[Seen]:
        assert self._follower is not None
        since = datetime.fromtimestamp(began + wall_minus_monotonic(), UTC)
        return self._follower.since(since.isoformat(timespec="microseconds").replace("+00:00", "Z"))

    async def _disconnect(self) -> None:
        if self._follower is not None:
            await self._follower.close()
        if self._operator is not None:
            await self._operator.close()
        self._follower = self._operator = None

    async def _connected(self) -> bool:
        cluster, at = load(self._config), self._observed_at
        narrowed = msgspec.structs.replace(
            cluster,
            nodes={name: one for name, one in cluster.nodes.items() if name == at},
            witnesses={name: one for name, one in cluster.witnesses.items() if name == at},
        )
        try:
            self._operator = await connect(narrowed, self._secrets, "operator", timeout=CONNECT)
        except Unreachable:
            return False
        self._follower = Follower(self._operator)
        await self._follower.open()
        return True

    async def _whole(self) -> bool:
        status = await self._status()
        if status is None or status.silent_voters or not status.groups:
            return False
        well = all(node.state == "alive" and node.lease_valid for node in status.nodes)
        return well and self._placed(status) and self._all_vote() and await self._replicated()

    def _placed(self, status: StatusReply) -> bool:
        return all(group.phase == group.reported == "active" for group in status.groups)

    def _all_vote(self) -> bool:
        """A voter abstains for a ttl after its start: the loss of another would be a second one."""
        assert self._follower is not None
        started = {
            one.service: from_rfc3339(one.envelope.time)
            # The past is replayed while the present arrives.
            for one in sorted(self._follower.seen, key=lambda one: one.envelope.time)
            if one.name == "service_started"
        }
        return all(
            self._booted[place]
            < started.get(f"{place}/failover_decider", 0.0)
            < time.time() - self._ttl
            for place in self.nodes
        )

    async def _replicated(self) -> bool:
        try:
            clusters = (await self._streams()).values()
        except BusError:
            return False
        return all(
            cluster.get("leader")
            and len(cluster.get("replicas", [])) == len(NODES) - 1
            and all(one["current"] and not one.get("offline") for one in cluster["replicas"])
            for cluster in clusters
        )

    async def _streams(self) -> dict[str, dict[str, Any]]:
        assert self._operator is not None
        return {
            what: (await jetstream.api(self._operator, f"STREAM.INFO.{name}", {}, timeout=ASK)).get(
                "cluster", {}
            )
            for name, what in STREAMS.items()
        }

    async def _status(self) -> StatusReply | None:
        assert self._operator is not None
        with contextlib.suppress(BusError):
            return await self._operator.request(
                subjects.admin("decider"), StatusRequest(), StatusReply, timeout=ASK
            )
        return None
