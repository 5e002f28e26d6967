"""What a new volume waits for, in words that say what to do."""

from pathlib import Path

import pytest

from holdfast.config.volumes import ReplicatedVolume, VolumeMember
from holdfast.storage_replication.shell.replicated.creation import waits_for
from holdfast.storage_replication.shell.replicated.local_copy import LocalCopy
from holdfast.wire.volumes import BlankCopy, VolumePulse

NAMES = ("alpha", "beta", "gamma")
OWN = BlankCopy(size=1 << 20, members=sorted(NAMES))


def place() -> LocalCopy:
    members = {name: VolumeMember(path="/srv/v.raw", port=7100) for name in NAMES}
    return LocalCopy(
        volume="v", node="alpha", config=ReplicatedVolume(size="1MiB", members=members),
        folder=Path("/s"), secrets=Path("/s"), hosts={}, member_timeout=1.5, frozen_after=10.0,
    )  # fmt: skip


def says(blank: BlankCopy | None, problem: str = "") -> VolumePulse:
    return VolumePulse(
        volume="v", standing="none", role="off", epoch=0, size=0, blank=blank, problem=problem
    )


def test_all_that_are_blank_make_a_volume() -> None:
    assert waits_for(place(), OWN, {"beta": says(OWN), "gamma": says(OWN)}) == ""


@pytest.mark.parametrize(
    ("gamma", "reason"),
    [
        (None, "start gamma; or `holdfast volume create v`"),
        (says(None, "it holds data"), "gamma: it holds data"),
        (says(None), "gamma: it is not known yet"),
        (says(BlankCopy(size=2 << 20, members=OWN.members)), "the cluster file of gamma says"),
        (says(BlankCopy(size=1 << 20, members=["alpha", "gamma"])), "give all places the same"),
    ],
)
def test_one_that_is_not_is_named(gamma: VolumePulse | None, reason: str) -> None:
    heard = {"beta": says(OWN)} | ({"gamma": gamma} if gamma else {})
    assert reason in waits_for(place(), OWN, heard)
