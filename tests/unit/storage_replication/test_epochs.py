"""Which epoch may use a volume, in memory and on the volume, and how its health is told."""

from pathlib import Path

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.events import Draft, Health
from holdfast.events.health import HealthSignal
from holdfast.local import mounts
from holdfast.storage_replication.core.epochs import Mark, refusal
from holdfast.storage_replication.core.signals import Observation, Signals
from holdfast.storage_replication.shell.drivers.base import VolumeProblem
from holdfast.storage_replication.shell.drivers.directory import MARK, DirectoryDriver
from holdfast.storage_replication.shell.drivers.mounts import missing
from holdfast.storage_replication.shell.epoch_store import EpochStore, EpochStoreFailed, StoredEpoch

MARKS = st.builds(
    Mark,
    epoch=st.integers(1, 5),
    node=st.sampled_from(["alpha", "beta"]),
    boot=st.sampled_from(["one", "two"]),
)


@given(wanted=st.lists(MARKS, max_size=30))
def test_accepted_epochs_only_rise_and_have_one_node_each(wanted: list[Mark]) -> None:
    known, accepted = Mark(), []
    for mark in wanted:
        if not refusal(known, mark):
            accepted.append(mark)
            known = mark
    epochs = [mark.epoch for mark in accepted]
    assert epochs == sorted(epochs)
    owners: dict[int, set[str]] = {}
    for mark in accepted:
        owners.setdefault(mark.epoch, set()).add(mark.node)
    assert all(len(nodes) == 1 for nodes in owners.values())
    if wanted:
        assert accepted[0] == wanted[0], "a fresh volume takes the first"


def test_the_mark_on_the_volume_binds_every_node(tmp_path: Path) -> None:
    alpha, beta = (DirectoryDriver(str(tmp_path), node) for node in ("alpha", "beta"))
    first = Mark(epoch=3, node="alpha", boot="one")
    alpha.activate(first, marked=False)
    alpha.activate(first, marked=False)
    alpha.probe(first)
    with pytest.raises(VolumeProblem, match="belongs to alpha"):
        beta.activate(Mark(epoch=3, node="beta", boot="one"), marked=False)
    second = Mark(epoch=4, node="beta", boot="one")
    beta.activate(second, marked=False)
    with pytest.raises(VolumeProblem, match="no longer"):
        alpha.probe(first)
    with pytest.raises(VolumeProblem, match="is past: beta"):
        alpha.activate(first, marked=False)
    beta.release()
    with pytest.raises(VolumeProblem, match="is past: beta"):
        alpha.activate(first, marked=False)
    assert msgspec.json.decode((tmp_path / MARK).read_bytes(), type=Mark) == second


def test_a_damaged_mark_is_not_guessed(tmp_path: Path) -> None:
    (tmp_path / MARK).write_bytes(b'{"epoch": ')
    with pytest.raises(VolumeProblem, match="damaged"):
        DirectoryDriver(str(tmp_path), "alpha").activate(
            Mark(epoch=9, node="alpha", boot="one"), marked=False
        )


@pytest.mark.parametrize("what", ["missing", "file", "full"])
def test_what_is_no_usable_directory_is_refused(tmp_path: Path, what: str) -> None:
    path = tmp_path / "volume"
    if what == "file":
        path.touch()
    if what == "full":
        # Every write to it fails as on a full disk.
        path.mkdir()
        (path / ".holdfast-probe-alpha").symlink_to("/dev/full")
    with pytest.raises((VolumeProblem, OSError)):
        DirectoryDriver(str(path), "alpha").activate(
            Mark(epoch=1, node="alpha", boot="one"), marked=False
        )
    assert not (path / MARK).exists()


def test_an_empty_mount_point_is_not_taken_for_the_volume(tmp_path: Path) -> None:
    driver, wanted = DirectoryDriver(str(tmp_path), "alpha"), Mark(epoch=2, node="alpha", boot="b")
    with pytest.raises(VolumeProblem, match="its mark"):
        driver.activate(wanted, marked=True)
    with pytest.raises(VolumeProblem, match="is gone"):
        driver.probe(wanted)
    assert list(tmp_path.iterdir()) == []
    (tmp_path / MARK).touch()  # an operator's word
    driver.activate(wanted, marked=True)
    driver.probe(wanted)


@pytest.mark.parametrize(
    ("path", "point"),
    [
        ("/srv/data", "/srv/data"),
        ("/srv/data/pg/16", "/srv/data"),
        ("/srv/with blank/x", "/srv/with blank"),
        ("/srv/mounted/x", ""),
        ("/srv/database", ""),
        ("/opt/x", ""),
    ],
)
def test_what_fstab_names_and_is_not_mounted(path: str, point: str) -> None:
    fstab = """\
# the disks
UUID=1 / ext4 defaults 0 1
nas:/data /srv/data/ nfs noauto 0 0
nas:/more /srv/with\\040blank nfs
nas:/mounted /srv/mounted nfs defaults 0 0
/dev/sdb2 none swap sw 0 0
"""
    mounted = (
        "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n30 22 0:40 / /srv/mounted rw - nfs nas:/mounted rw\n"
    )
    assert missing(path, fstab, mounts.parse(mounted)) == point


def test_memory_survives_and_is_never_guessed(tmp_path: Path) -> None:
    kept = StoredEpoch(mark=Mark(epoch=7, node="alpha", boot="one"), active=True)
    EpochStore(tmp_path).store("data", kept)
    assert EpochStore(tmp_path).of("data") == kept
    assert EpochStore(tmp_path).of("other") == StoredEpoch()
    (tmp_path / "volumes.json").write_bytes(b"[")
    with pytest.raises(EpochStoreFailed, match="cure"):
        EpochStore(tmp_path)


def test_health_is_told_once_per_change() -> None:
    numbers = iter(range(100))
    signals, drafts = Signals("alpha"), []

    def observe(problem: str) -> None:
        nonlocal signals
        signals, draft = signals.observe(
            Observation("data", 3), problem, 5.0, lambda: f"id-{next(numbers)}"
        )
        if draft is not None:
            drafts.append(draft)

    for problem in ("", "no answer", "still none", "", ""):
        observe(problem)
        assert [s.reason for s in signals.failing] == (["no answer"] if problem else [])
    assert [state_of(draft) for draft in drafts] == [Health.FAILED, Health.OK]
    assert drafts[1].cause == drafts[1].incident == drafts[0].id
    observe("again")
    assert signals.forget("data").failing == ()


def state_of(draft: Draft) -> Health:
    """The state a health signal tells."""
    assert isinstance(draft.data, HealthSignal)
    return draft.data.state
