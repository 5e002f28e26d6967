"""Which copy may wait for an arriving guest, and what its export answers."""

import errno

import pytest

from holdfast.storage_replication.control import VERSION, State
from holdfast.storage_replication.core import arrivals, membership, transitions
from holdfast.storage_replication.engine.waiting import MOST_HELD, WaitingExport
from holdfast.structs import replace
from tests.simulation.volumes.disks import SECTOR
from tests.simulation.volumes.history import content
from tests.support.volume_world import quiet

STANDBY = State(
    volume="v", uuid="u", member="b", pid=1, role="replica", epoch=1, primary="a", size=4096,
    port=1, intact=True, resyncing=False, fallback=False, version=VERSION,
)  # fmt: skip
LED = transitions.promote(membership.create_blank("v", "u", 4096, ["a", "b"]), "a", 1, {"b"}, "")[0]
UNRESTORED = {**LED.members, "b": replace(LED.members["b"], unrestored=True)}


@pytest.mark.parametrize(
    ("record", "state", "asynchronous", "problem"),
    [
        (LED, STANDBY, True, "asynchronous"),
        (None, STANDBY, False, "not in sync"),
        (replace(LED, in_sync=["a"]), STANDBY, False, "not in sync"),
        (LED, replace(STANDBY, stale=True), False, "not in sync"),
        (replace(LED, members=UNRESTORED), STANDBY, False, "restore"),
        (replace(LED, epoch=2), STANDBY, False, "no standby at epoch 1"),
    ],
)
def test_an_unfit_copy_is_refused(record, state, asynchronous, problem):
    arrivals.require_fit(LED, STANDBY, 1, asynchronous=False)
    with pytest.raises(transitions.ChangeRefused, match=problem):
        arrivals.require_fit(record, state, 1, asynchronous=asynchronous)


def test_only_the_own_promotion_leaves_the_export_open():
    assert not arrivals.outdated(LED, STANDBY)
    assert not arrivals.outdated(replace(LED, epoch=2, primary="b"), STANDBY)
    assert arrivals.outdated(replace(LED, epoch=2), STANDBY)
    assert arrivals.outdated(replace(LED, in_sync=["a"]), STANDBY)


def test_held_requests_keep_their_order_and_their_data():
    world, leader = quiet()
    export, answers = WaitingExport(world.machines["b"].process), []
    buffer = bytearray(content(1) * 2)
    export.write(0, memoryview(buffer), False, answers.append)
    buffer[:] = content(2) * 2
    export.zero(0, SECTOR, True, False, answers.append)
    export.flush(answers.append)
    export.read(0, 2 * SECTOR, lambda _, data: answers.append(bytes(data)))
    world.loop.run(world.loop.now + 0.5)
    assert answers == []
    export.hand_over(leader)
    world.loop.run(world.loop.now + 0.5)
    assert answers.count(0) == 3
    assert content(0) + content(1) in answers


def test_no_read_is_answered_without_a_primary():
    world, leader = quiet()
    export, answers = WaitingExport(world.machines["b"].process), []
    export.read(0, SECTOR, lambda error, _: answers.append(error))
    leader.close()
    world.loop.run(world.loop.now + 0.5)
    export.read(0, SECTOR, lambda error, _: answers.append(error))
    assert answers == [0]


def test_what_is_held_is_bounded():
    world, _ = quiet()
    export, answers = WaitingExport(world.machines["b"].process), []
    for _ in range(MOST_HELD // 4096 + 1):
        export.flush(answers.append)
    assert answers == [errno.ENOBUFS]
