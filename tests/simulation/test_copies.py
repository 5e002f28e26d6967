"""Histories of a volume that seeds only come to now and then."""

from collections.abc import Iterator
from contextlib import nullcontext

import pytest

from holdfast.storage_replication.engine import handshake
from tests.simulation.planted_copies import lost_files_not_noticed, stored_generation_ignored
from tests.simulation.simulator.storage.drawn import has_volumes
from tests.simulation.simulator.violation import Violation
from tests.simulation.simulator.world import World

VOLUME = "v0"


@pytest.fixture
def world() -> Iterator[World]:
    yield from _running(filter(_plain, _worlds()))


@pytest.fixture
def unfenced() -> Iterator[World]:
    yield from _running(one for one in _worlds() if _plain(one) and one.lease_only)


def _worlds() -> Iterator[World]:
    return map(World, filter(has_volumes, range(1000)))


def _running(worlds: Iterator[World]) -> Iterator[World]:
    """Two copies in sync, written to; nothing has gone wrong yet."""
    world = next(worlds)
    world.volumes.clients[VOLUME].restless = True
    world.engine.run_until(25.0)
    record = world.volumes.bucket.record(VOLUME)
    assert record is not None
    assert record.primary == _owner(world)
    assert len(record.in_sync) == 2
    yield world
    world.volumes.bury()


def _plain(world: World) -> bool:
    config = world.volumes.configs[VOLUME]
    return not world.policies and config.mode == "sync" and len(config.members) == 2


def _owner(world: World) -> str:
    owner = world.store.current[world.volumes.group(VOLUME)][0].owner
    assert owner is not None
    return owner


def _served(world: World, host: str, since: float) -> bool:
    path = world.volumes.path(host, VOLUME)
    return (
        path is not None and path.served is not None and world.volumes.clients[VOLUME].last > since
    )


def test_a_data_path_that_dies_after_a_long_run_is_back_at_once(world: World) -> None:
    """Pauses grow with failures in a row; this is none."""
    owner = _owner(world)
    path = world.volumes.path(owner, VOLUME)
    assert path is not None
    world.crash(path)
    world.engine.run_until(27.5)
    assert _served(world, owner, 26.0)


def _owner_loses_its_copy(world: World) -> None:
    """What runs there hears nothing of it, and its process lives: another copy has everything."""
    owner = _owner(world)
    path = world.volumes.path(owner, VOLUME)
    assert path is not None
    world.crash(path)
    world.volumes.copies[owner, VOLUME].lose(data=True)
    world.engine.run_until(60.0)
    assert _owner(world) != owner
    assert _served(world, _owner(world), 55.0)


@pytest.mark.parametrize("bug", [nullcontext, lost_files_not_noticed, stored_generation_ignored])
def test_a_group_leaves_the_host_that_serves_its_volume_no_more(world: World, bug) -> None:
    """The copy's instance and its generation each reveal the loss without the other."""
    with bug():
        _owner_loses_its_copy(world)


def test_the_simulator_notices_a_blank_copy_that_is_served(world: World) -> None:
    with (
        lost_files_not_noticed(),
        stored_generation_ignored(),
        pytest.raises(Violation, match="without acknowledged writes"),
    ):
        _owner_loses_its_copy(world)


def test_a_data_path_that_dies_while_nothing_can_be_recorded_serves_again(world: World) -> None:
    """The record is asked once more as soon as that can succeed, and the group stays."""
    owner = _owner(world)
    path = world.volumes.path(owner, VOLUME)
    assert path is not None
    world.crash(path)
    world.store.stall(9.0)
    world.engine.run_until(40.0)
    assert _owner(world) == owner
    assert _served(world, owner, 38.0)


def _former_primary_wakes(world: World) -> str:
    """A host stands still until its group has moved. Then only its data path goes on."""
    place = world.places[former := _owner(world)]
    path = world.volumes.path(former, VOLUME)
    place.paused = True
    for service in place.services.values():
        service.freeze()
    world.engine.run_until(70.0)
    assert _owner(world) != former
    assert path.primary is not None
    path.thaw()
    world.engine.run_until(90.0)
    return former


def test_a_former_primary_is_refused_and_ends(unfenced: World) -> None:
    former = _former_primary_wakes(unfenced)
    assert unfenced.volumes.path(former, VOLUME).primary is None
    assert _served(unfenced, _owner(unfenced), 85.0)


def test_the_simulator_notices_a_member_that_follows_a_former_primary(unfenced, monkeypatch):
    """A planted bug that the drawn histories do not reach."""
    real = handshake.refusal

    def refusal(disk, epoch, hello):
        problem = real(disk, epoch, hello)
        return "" if "epoch" in problem else problem

    monkeypatch.setattr(handshake, "refusal", refusal)
    with pytest.raises(Violation, match="epoch"):
        _former_primary_wakes(unfenced)
