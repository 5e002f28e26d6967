"""The driver `san`: bytes of SCSI, keys, and that only the owner may write, whenever it is seen."""

import contextlib
from itertools import count

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from holdfast.storage_replication.core.epochs import Mark
from holdfast.storage_replication.shell.drivers.base import VolumeProblem
from holdfast.storage_replication.shell.drivers.san import scsi, unit
from holdfast.storage_replication.shell.drivers.san.reservations import (
    LAST_EPOCH,
    Keys,
    still,
    take,
)
from holdfast.storage_replication.shell.drivers.san.unit import LogicalUnit
from tests.support.scsi_target import Reached, Target

NAMES = Keys("shop", ("alpha", "beta", "gamma"))
KEYS = st.integers(0, (1 << 64) - 1)
READ_KEYS = bytes.fromhex("00000002 00000010 00000000000000a2 00000000000000a3")
RESERVATION = bytes.fromhex("00000002 00000010 00000000000000a2 00000000 00 05 0000")


def key(node: str, epoch: int) -> int:
    """Of an owner."""
    return NAMES.key(Mark(epoch=epoch, node=node))


def test_answers_of_a_target_are_read() -> None:
    assert scsi.keys(READ_KEYS) == [0xA2, 0xA3]
    assert scsi.holder(RESERVATION) == (0xA2, 5)
    assert scsi.holder(bytes(8)) is None
    assert scsi.sense(bytes.fromhex("700006000000000a000000002a03000000")) == (6, 0x2A03)
    assert scsi.sense(bytes.fromhex("7206 2a03 00000000")) == (6, 0x2A03)
    assert scsi.order(scsi.PREEMPT_AND_ABORT) == bytes.fromhex("5f050500000000001800")
    assert scsi.block(bytes.fromhex("0007ffff 00000200")) == 512
    assert bytes.fromhex("2a000000000000000100") == scsi.WRITE_FIRST
    assert scsi.ask(scsi.READ_KEYS, 1024) == bytes.fromhex("5e000000000000040000")


@given(data=st.binary(max_size=80))
def test_nonsense_is_never_taken_for_an_answer(data: bytes) -> None:
    """Whatever a target sends, it is whole, or it is refused."""
    scsi.sense(data)
    for read in (scsi.keys, scsi.holder):
        try:
            read(data)
        except ValueError:
            continue
        assert len(data) >= scsi.length(data)


@given(keys=st.lists(KEYS, max_size=20, unique=True), more=st.binary(max_size=8))
def test_keys_are_read_whole_or_not_at_all(keys: list[int], more: bytes) -> None:
    body = b"".join(one.to_bytes(8) for one in keys)
    data = bytes(4) + len(body).to_bytes(4) + body
    assert scsi.keys(data + more) == keys
    for end in range(len(data)):
        with pytest.raises(ValueError, match="bytes"):
            scsi.keys(data[:end])


@given(epoch=st.integers(1, LAST_EPOCH), node=st.sampled_from(NAMES.nodes))
def test_a_key_says_whose_it_is(epoch: int, node: str) -> None:
    made = key(node, epoch)
    assert NAMES.ours(made)
    assert (NAMES.node(made), NAMES.epoch(made)) == (node, epoch)
    assert not Keys("other", NAMES.nodes).ours(made)
    assert 0 < made < 1 << 64


@pytest.mark.parametrize("epoch", [0, LAST_EPOCH + 1])
def test_an_epoch_that_fits_no_key_is_refused(epoch: int) -> None:
    with pytest.raises(ValueError, match="does not fit"):
        key("alpha", epoch)


class World:
    """Three nodes at one target."""

    def __init__(self, paths: int = 1) -> None:
        self.target = Target()
        self.devices = {node: Reached(self.target, node, paths) for node in NAMES.nodes}
        self.held: set[str] = set()

    def take(self, node: str, epoch: int) -> None:
        """Raises VolumeProblem."""
        take(self._paths(node), self.devices[node].unused, NAMES, key(node, epoch))

    def still(self, node: str, epoch: int) -> None:
        """Raises VolumeProblem."""
        working = still(self._paths(node), NAMES, key(node, epoch), self.held.add)
        self.held -= {one.name for one in working}

    def _paths(self, node: str) -> list[LogicalUnit]:
        return [LogicalUnit(one) for one in self.devices[node].paths()]

    def writers(self) -> set[str]:
        """Who may write now."""
        return {node for node in NAMES.nodes if self.target.may_write(node)}


def test_a_takeover_puts_the_old_owner_out_and_tells_it() -> None:
    world = World()
    world.take("alpha", 1)
    world.take("alpha", 1)
    world.still("alpha", 1)
    assert world.writers() == {"alpha"}
    world.devices["alpha"].used = True
    world.take("beta", 2)
    assert world.writers() == {"beta"}
    with pytest.raises(VolumeProblem, match=r"beta took it over at epoch 2: .* refuses all writes"):
        world.still("alpha", 1)
    with pytest.raises(VolumeProblem, match="epoch 1 is past: beta has it at 2"):
        world.take("alpha", 1)
    with pytest.raises(VolumeProblem, match="still in use"):
        world.take("alpha", 3)
    assert world.writers() == {"beta"}
    world.devices["alpha"].used = False
    world.take("alpha", 3)
    assert world.writers() == {"alpha"}


def test_the_same_owner_goes_on_at_a_higher_epoch_while_it_is_used() -> None:
    world = World()
    world.take("alpha", 1)
    world.devices["alpha"].used = True
    world.take("alpha", 4)
    world.still("alpha", 4)
    assert world.writers() == {"alpha"}


def test_every_path_may_write_and_one_that_was_down_is_admitted() -> None:
    world = World(paths=2)
    world.take("alpha", 1)
    assert set(world.target.keys) == {"alpha0", "alpha1"}
    world.devices["beta"].down = {"beta0"}
    world.take("beta", 2)
    assert set(world.target.keys) == {"beta1"}
    world.still("beta", 2)
    world.devices["beta"].down, world.devices["beta"].used = set(), True
    world.take("beta", 3)
    assert set(world.target.keys) == {"beta1"}, "a path got the right to write while it was used"
    world.still("beta", 3)
    assert (set(world.target.keys), world.held) == ({"beta0", "beta1"}, set())


def test_a_key_that_a_past_owner_registers_late_is_removed() -> None:
    world = World()
    world.take("beta", 2)
    world.target.keys["alpha0"] = key("alpha", 1)
    world.still("beta", 2)
    assert world.writers() == {"beta"}


@pytest.mark.parametrize(
    ("code", "told"),
    [(0x2000, "has no SCSI-3"), (0x2400, "has no SCSI-3"), (0x2600, "APTPL"), (0x5504, "5, 5504")],
)
def test_an_illegal_request_is_told_by_its_cause(monkeypatch, code, told):
    class Refusing:
        name = "sdb"

        def run(self, given, *, out=b"", room=0):
            return unit.run_command(-1, given, 1, out=out, room=room)

    monkeypatch.setattr(unit, "_run_once", lambda *_: (b"", scsi.Sense(5, code)))
    with pytest.raises((VolumeProblem, OSError), match=told):
        LogicalUnit(Refusing()).register(0, 1)


def test_each_activation_is_proven_by_a_write_on_every_path() -> None:
    world = World(paths=2)
    world.take("alpha", 1)
    assert world.target.written == ["alpha0", "alpha1"]
    world.take("alpha", 2)
    assert world.target.written == ["alpha0", "alpha1"] * 2
    world.devices["alpha"].used = True
    world.take("alpha", 3)
    assert len(world.target.written) == 4, "it could undo what a user writes"
    world.target.protected = True
    with pytest.raises(OSError, match="read-only"):
        world.take("beta", 4)


def test_what_others_reserved_is_left_alone() -> None:
    world = World()
    world.target.keys["gamma0"] = 0xA2
    world.target.holder = "gamma0"
    with pytest.raises(VolumeProblem, match=r"key 0xa2 .* another cluster uses it"):
        world.take("alpha", 9)
    assert world.target.keys == {"gamma0": 0xA2}


def test_a_target_that_forgot_everything_is_told() -> None:
    world = World()
    world.take("alpha", 1)
    world.target.keys, world.target.holder = {}, None
    with pytest.raises(VolumeProblem, match="has forgotten"):
        world.still("alpha", 1)


@given(
    past=st.lists(st.sampled_from(NAMES.nodes), max_size=3),
    at=st.integers(1, 20),
    used=st.booleans(),
    probes=st.booleans(),
    paths=st.integers(1, 2),
    down=st.booleans(),
)
@example(past=["alpha"], at=4, used=True, probes=True, paths=1, down=False)
@example(past=[], at=4, used=True, probes=True, paths=2, down=True)
@example(past=[], at=4, used=True, probes=False, paths=1, down=False)
def test_an_owner_that_comes_too_late_never_writes(
    past: list[str], at: int, used: bool, probes: bool, paths: int, down: bool
) -> None:
    """Beta takes over between any two commands of alpha, which was frozen there. `down`: the second
    path of alpha was, until now."""
    world = World(paths)
    if down and paths > 1:
        world.devices["alpha"].down = {"alpha1"}
    for epoch, node in enumerate(past, 1):
        world.take(node, epoch)
    alpha, mine = world.devices["alpha"], len(past) + 1
    if probes:
        world.take("alpha", mine)
    alpha.used = used
    alpha.down = set()
    commands = count(1)

    def over() -> bool:
        return world.target.keys.get("beta0") == key("beta", mine + 1)

    def takeover() -> None:
        if next(commands) == at:
            world.take("beta", mine + 1)
            world.target.first = bytes(512)  # a late write of what was there is noticed

    def seen() -> None:
        # What has it mounted since before would write at any moment.
        writing = {path for path in world.target.keys if path.startswith("alpha")} - world.held
        assert not (over() and used and writing)

    alpha.before, alpha.after = takeover, seen
    with contextlib.suppress(VolumeProblem):
        (world.still if probes else world.take)("alpha", mine)
    if not over():
        world.take("beta", mine + 1)
    assert world.writers() == {"beta"}
