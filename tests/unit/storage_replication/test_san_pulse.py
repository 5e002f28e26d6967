"""What a node tells of a disk that all nodes reach, owner or not."""

from pathlib import Path

import pytest

from holdfast.config.volumes import SanVolume
from holdfast.events import EventData
from holdfast.storage_replication.shell.drivers.san.driver import SanDriver
from holdfast.storage_replication.shell.drivers.san.reservations import Keys
from holdfast.storage_replication.shell.epoch_store import EpochStore
from holdfast.storage_replication.shell.shared_volume import SharedVolumeAgent
from holdfast.wire import VolumeOrder
from holdfast.wire.volumes import VolumePulse
from tests.support.scsi_target import Reached, Target

NAMES = Keys("shop", ("alpha", "beta"))


class Known:
    """What the cluster has on record of the disk, without a bucket."""

    def __init__(self) -> None:
        self.recorded = ""

    async def marked(self, _volume: str) -> bool:
        return bool(self.recorded)

    def number(self, _volume: str) -> str:
        return self.recorded

    def add(self, _volume: str, number: str) -> None:
        self.recorded = self.recorded or number


class Node:
    """The agent of one node."""

    def __init__(self, name: str, target: Target, known: Known, state: Path) -> None:
        self.name, self.disk, self.events = name, Reached(target, name, 1), list[EventData]()
        driver = SanDriver("/dev/disk/by-id/x", self.disk, NAMES, name)
        config = SanVolume(device="/dev/disk/by-id/x")
        (state / name).mkdir()
        self.agent = SharedVolumeAgent(
            "data", config, driver, EpochStore(state / name), known, self._emit
        )  # type: ignore[arg-type]

    def _emit(self, data: EventData, _order: VolumeOrder) -> str:
        self.events.append(data)
        return str(len(self.events))

    async def order(self, action: str, epoch: int) -> str:
        """What it was refused for; empty: it was done."""
        order = VolumeOrder(
            action=action,  # type: ignore[arg-type]
            volume="data",
            node=self.name,
            boot="boot",
            epoch=epoch,
            intent="i",
            incident="i",
            cause="c",
        )
        return (await self.agent.order(order)).error

    async def tells(self) -> VolumePulse:
        """After a look."""
        assert await self.agent.inspect()
        pulse = self.agent.pulse("boot")
        assert pulse is not None
        return pulse


@pytest.fixture
def nodes(tmp_path: Path) -> list[Node]:
    """Two nodes that reach one disk."""
    target, known = Target(), Known()
    return [Node(name, target, known, tmp_path) for name in NAMES.nodes]


async def test_both_tell_that_they_reach_it_and_one_that_it_may_write(nodes: list[Node]) -> None:
    alpha, beta = nodes
    assert not await alpha.order("activate", 3)
    owner, other = await alpha.tells(), await beta.tells()
    assert (owner.role, owner.standing, owner.socket) == ("primary", "in_sync", "/dev/disk/by-id/x")
    assert (other.role, other.standing, other.socket) == ("off", "in_sync", "")
    assert (owner.epoch, other.epoch, other.size) == (3, 3, 4 << 20)
    assert (await beta.tells()).reached_for > 0


async def test_who_was_put_out_says_who_has_it(nodes: list[Node]) -> None:
    alpha, beta = nodes
    assert not await alpha.order("activate", 3)
    assert not await beta.order("activate", 4)
    assert "beta took it over at epoch 4" in await alpha.agent.probe()
    assert "beta took it over at epoch 4" in (await alpha.tells()).problem
    assert "epoch 3 is past" in await alpha.order("activate", 3)
    assert not await alpha.order("release", 3)
    assert not (await alpha.tells()).problem


async def test_a_node_that_reaches_it_no_more_says_so_with_one_reason(nodes: list[Node]) -> None:
    alpha, _ = nodes
    await alpha.tells()
    alpha.disk.down = {"alpha0"}
    lost = await alpha.tells()
    assert (lost.standing, lost.reached_for) == ("none", 0)
    assert "no path to the storage works" in lost.problem
    assert (await alpha.tells()).problem == lost.problem
    assert "no path" in await alpha.order("activate", 1)
    alpha.disk.down = set()
    assert not (await alpha.tells()).problem


async def test_a_standby_that_could_not_take_it_says_so_beforehand(nodes: list[Node]) -> None:
    alpha, beta = nodes
    assert not await alpha.order("activate", 1)
    alpha.disk.used = beta.disk.used = True
    assert not (await alpha.tells()).problem
    assert "in use here (mounted at /mnt)" in (await beta.tells()).problem
    beta.disk.used = False
    assert not (await beta.tells()).problem


async def test_a_name_that_means_another_disk_is_refused(nodes: list[Node]) -> None:
    alpha, beta = nodes
    assert not await alpha.order("activate", 1)
    beta.disk.number = "naa.2"
    refused = await beta.order("activate", 2)
    assert "is disk naa.2 here, and the volume is on naa.1" in refused
