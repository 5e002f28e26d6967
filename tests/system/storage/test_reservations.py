"""The driver `san` on real kernels: an old owner's writes are refused, acknowledged ones stay.

Without the rest of Holdfast, so it is the short one: three machines that do nothing else.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.hosts.host import machines, need
from tests.hosts.machine import WholeMachine
from tests.hosts.network import OBSERVER
from tests.system.storage import ear, shared_disk
from tests.system.storage.cluster import BIN
from tests.system.storage.ear import Ear
from tests.system.storage.shared_disk import DISK

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]
HERE = Path(__file__).parent
POINT = "/srv/orders"
TRIES = 20
WRITES = (
    f"setsid python3 -I {HERE}/writer.py {POINT}/numbers {OBSERVER} {ear.PORT} "
    "</dev/null >/run/writer.log 2>&1 & echo $! >/run/writer"
)


class World(NamedTuple):
    """Two hosts at one disk."""

    alpha: WholeMachine
    beta: WholeMachine
    target: WholeMachine
    ear: Ear


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    """The disk has a file system, and nobody uses it."""
    need(*shared_disk.TOOLS)
    with machines(
        tmp_path_factory.mktemp("lab"), "alpha", "beta", "target", kind=WholeMachine
    ) as made:
        alpha, beta, target = made
        for one in (target, alpha, beta):
            one.boot()
        shared_disk.share(target)
        for one in (alpha, beta):
            shared_disk.log_in(one, target)
        alpha.run(f"mkfs.ext4 -q {DISK}")
        with ear.listening(alpha.namespace, OBSERVER) as heard:
            yield World(alpha, beta, target, heard)


def driver(host: WholeMachine, action: str, epoch: int) -> tuple[int, str]:
    """What storage_replication does there."""
    return host.does(f"{BIN}/python {HERE}/take.py {DISK} {action} {host.name} {epoch}")


def take_over(host: WholeMachine, epoch: int) -> None:
    """It writes to it when this returns."""
    assert driver(host, "activate", epoch)[0] == 0
    host.run(f"mkdir -p {POINT}; fsck.ext4 -p {DISK}; mount {DISK} {POINT}")
    host.run(WRITES)


def test_only_the_owner_writes_and_nothing_acknowledged_is_lost(world: World) -> None:
    alpha, beta, target, heard = world
    take_over(alpha, 1)
    heard.first("alpha", "wrote", within=60)

    # It stands still, and goes on as if nothing had happened.
    alpha.freeze()
    try:
        take_over(beta, 2)
        began = heard.first("beta", "began", within=60)
        assert began.number >= heard.last("alpha") > 0
        taken = len(heard.told)
    finally:
        alpha.thaw()
    heard.first("beta", "wrote", after=taken, within=60)
    code, why = driver(alpha, "probe", 1)
    assert code == 1
    assert "beta took it over at epoch 2: the storage refuses all writes of this node" in why
    alpha.run("while kill -0 $(cat /run/writer) 2>/dev/null; do sleep 0.1; done")
    late = [one for one in heard.told[taken:] if one.host == "alpha" and one.number > began.number]
    assert not late, "acknowledged by an owner of the past"
    assert "still in use" in driver(alpha, "activate", 3)[1]
    alpha.run(f"umount {POINT}")

    # Its power is cut in the middle of a write.
    heard.first("beta", "wrote", after=len(heard.told), within=60)
    beta.cut_power()
    taken = len(heard.told)
    take_over(alpha, 3)
    assert heard.first("alpha", "began", after=taken, within=60).number >= heard.last("beta")

    beta.boot()
    shared_disk.log_in(beta, target)
    refused = 0
    for _ in range(TRIES):
        code, said = beta.does(f"dd if=/dev/zero of={DISK} bs=4k count=1 oflag=direct")
        refused += code != 0 and "error writing" in said
    assert refused == TRIES
    assert "epoch 2 is past: alpha has it at 3" in driver(beta, "activate", 2)[1]
    heard.first("alpha", "wrote", after=len(heard.told), within=60)
