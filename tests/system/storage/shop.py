"""Two hosts with one storage, and a group that writes to it all the time."""

import contextlib
import json
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from holdfast.client.volume_view import degraded
from holdfast.wire import StatusReply
from tests.hosts.host import machines, need
from tests.hosts.images import Kernel
from tests.hosts.machine import WholeMachine
from tests.hosts.network import HERE_OCTET, LAN, OBSERVER
from tests.system.storage import ear
from tests.system.storage.cluster import Cluster
from tests.system.storage.ear import Ear
from tests.system.storage.installed import InstalledCluster
from tests.system.storage.storages import Storage

WRITER = Path(__file__).with_name("writer.py")
MOVED_WITHIN = 180.0
EXT4 = """
files = { kind = "filesystem", volume = "orders", mountpoint = "/srv/orders", type = "ext4" }
"""
CLUSTER = f"""
[cluster]
name = "shop"
voters = ["alpha", "beta", "witness"]
fencing = "lease-only"
profile = "tolerant"      # three kernels may share two processors

[nodes.alpha]
address = "10.9.{LAN}.1"
[nodes.beta]
address = "10.9.{LAN}.2"
[witnesses.witness]
address = "10.9.{LAN}.{HERE_OCTET}"

[volumes.orders]
{{volume}}

[groups.shop]
nodes = ["alpha", "beta"]
moves_window = 1
[groups.shop.resources]
store = {{{{ kind = "volume", volume = "orders" }}}}
{{more}}
[groups.shop.resources.writer]
kind = "process"
command = ["python3", "-I", "{WRITER}", "/srv/orders/numbers", "{OBSERVER}", "{ear.PORT}"]
"""


class Shop(NamedTuple):
    """Everything there is."""

    alpha: WholeMachine
    beta: WholeMachine
    storage: WholeMachine
    cluster: Cluster
    ear: Ear
    kind: Storage
    tally: Counter[str]

    def do(self, arguments: str) -> str:
        """What a `holdfast` command says. It must succeed."""
        code, said = self.cluster.holdfast(arguments, within=MOVED_WITHIN)
        assert code == 0, f"{said}\n{self.account()}"
        return said

    def shows(self, words: str, command: str = "volume status") -> None:
        """Wait until a command says so."""
        deadline = time.monotonic() + MOVED_WITHIN
        while words not in (said := self.cluster.holdfast(command)[1]):
            assert time.monotonic() < deadline, f"no {words!r} in {said}\n{self.account()}"
            time.sleep(1)

    def account(self) -> str:
        """For a test that fails."""
        events = self.cluster.holdfast("events --since all")[1].splitlines()
        return "\n".join([self.cluster.holdfast("status")[1], *events[-50:]])

    @contextlib.contextmanager
    def _explained(self) -> Iterator[None]:
        try:
            yield
        except AssertionError as error:
            error.add_note(self.account())
            raise

    def writes(self, host: WholeMachine) -> None:
        """Wait for a write that began after now."""
        for _ in range(2):
            self.ear.first(host.name, "wrote", after=len(self.ear.told), within=MOVED_WITHIN)

    def reboot(self, host: WholeMachine) -> None:
        """Its power is back."""
        host.boot()
        self.kind.reach(host, self.storage)
        self.cluster.start(host)

    @contextlib.contextmanager
    def moving(self) -> Iterator[tuple[WholeMachine, WholeMachine]]:
        """Owner and standby. What is done to them moves the group, and loses no write."""
        owner, other = self.settled()
        told = len(self.ear.told)
        yield owner, other
        with self._explained():
            began = self.ear.first(other.name, "began", after=told, within=MOVED_WITHIN)
        assert began.number >= self.ear.last(owner.name), "an acknowledged write is lost"

    def settled(self) -> tuple[WholeMachine, WholeMachine]:
        """The owner, which writes, and the other one."""
        with self._explained():
            owner = self.cluster.until(all_well, "well on both hosts").groups[0].owner
            assert owner is not None
            self.ear.first(owner, "wrote", after=len(self.ear.told), within=60)
        return (self.alpha, self.beta) if owner == "alpha" else (self.beta, self.alpha)

    def refusals(self) -> int:
        """How often it was told that there is no better node."""
        code, said = self.cluster.holdfast("events --json --since all")
        assert code == 0, said
        types = [json.loads(line)["type"] for line in said.splitlines() if line.startswith("{")]
        return types.count("holdfast.decision_refused.v1")


def all_well(status: StatusReply) -> bool:
    """The group runs, and both hosts could run it."""
    roles = [one.pulse.role for one in status.volumes]
    count = max(1, len({one.pulse.volume for one in status.volumes}))
    well = len(roles) == 2 * count and roles.count("primary") == count
    well = well and not any(degraded(status.volumes))
    return well and status.groups[0].reported == "active"


@contextlib.contextmanager
def opened(
    folder: Path,
    kind: Storage,
    files: str | None = None,
    cluster_file: str = CLUSTER,
    *,
    systemd: bool = False,
    disk: int = WholeMachine.disk,
    kernel: Kernel | None = None,
) -> Iterator[Shop]:
    """On this kind of storage, with these lines for its file system."""
    need(*kind.tools)
    setup = InstalledCluster if systemd else Cluster
    text = cluster_file.format(volume=kind.volume, more=files or (EXT4 if kind.disk else ""))
    with machines(folder, "alpha", "beta", "storage", kind=WholeMachine) as (alpha, beta, storage):
        alpha.disk = beta.disk = disk
        alpha.kernel = beta.kernel = storage.kernel = kernel
        if kind.share:
            storage.boot()
            kind.share(storage)
        for one in (alpha, beta):
            one.systemd = systemd
            one.boot()
            kind.reach(one, storage)
        kind.prepare(alpha)
        with (
            ear.listening(alpha.namespace, OBSERVER) as heard,
            setup.running(folder, text, [alpha, beta]) as cluster,
        ):
            shop = Shop(alpha, beta, storage, cluster, heard, kind, Counter())
            if kind.create:
                cluster.until(lambda status: len(status.volumes) == 2, "told by both hosts")
                shop.do("volume create orders")
            yield shop
            shop.tally["acknowledged writes"] = max(map(heard.last, ("alpha", "beta")))
            print(dict(shop.tally))  # noqa: T201
