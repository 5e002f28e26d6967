"""Rejected messages are counted, and reported rarely."""

import os
import time
from pathlib import Path

import pytest

from holdfast.bus.decoding import MAX_PAIRS, OTHER, Rejects
from holdfast.bus.losses import SHOWN_FOR, Losses, describe_loss
from holdfast.errors import HoldfastError
from holdfast.events.system import MessageRejected


def test_reports_the_first_and_every_power_of_ten() -> None:
    reported: list[MessageRejected] = []
    rejects = Rejects(reported.append)
    for _ in range(1000):
        rejects.reject("ha.pulse.alpha", "malformed", "x")
    rejects.reject("ha.pulse.alpha", "stale", "y")
    assert [(r.kind, r.count) for r in reported] == [
        ("malformed", 1),
        ("malformed", 10),
        ("malformed", 100),
        ("malformed", 1000),
        ("stale", 1),
    ]
    assert rejects.counts["ha.pulse.alpha", "malformed"] == 1000


def test_a_flood_of_subjects_takes_no_more_room() -> None:
    reported: list[MessageRejected] = []
    rejects = Rejects(reported.append)
    for number in range(MAX_PAIRS + 1000):
        rejects.reject(f"ha.pulse.{number}", "malformed", "r" * 5000)
    assert len(rejects.counts) == MAX_PAIRS + 1
    assert rejects.counts[OTHER, OTHER] == 1000
    assert len(reported) == MAX_PAIRS + 4
    assert max(len(r.reason) for r in reported) == 1000


def test_a_full_spool_does_not_make_garbage_fatal() -> None:
    def full(rejected: MessageRejected) -> None:
        raise HoldfastError("full", place="spool", cure="free space")

    rejects = Rejects(full)
    rejects.reject("ha.pulse.alpha", "malformed", "x")
    assert rejects.counts["ha.pulse.alpha", "malformed"] == 1


@pytest.mark.parametrize(
    ("subject", "kind", "lost", "recorded"),
    [
        ("ha.pulse.alpha", "malformed", True, True),
        ("ha.commands.alpha.monitor", "oversized", True, True),
        ("ha.lease.alpha", "unhandled", True, True),
        ("ha.commands.alpha.recovery", "stale", False, True),
        ("ha.admin.decider", "malformed", False, True),
        ("ha.commands.alpha.recovery", "unknown_type", False, False),
    ],
)
def test_only_a_lost_message_between_services_is_a_problem_of_the_machine(
    tmp_path: Path, subject: str, kind: str, lost: bool, recorded: bool
) -> None:
    reported: list[MessageRejected] = []
    Rejects(reported.append, Losses(tmp_path, "recovery").note).reject(subject, kind, "why")
    assert (bool(describe_loss(tmp_path, "alpha")), bool(reported)) == (lost, recorded)


def test_a_loss_is_over_after_a_while_or_a_restart(tmp_path: Path) -> None:
    Losses(tmp_path, "monitor").note("ha.pulse.beta", "malformed")
    (file,) = tmp_path.iterdir()
    os.utime(file, (0, time.time() - SHOWN_FOR - 1))
    assert not describe_loss(tmp_path, "alpha")
    file.touch()
    assert describe_loss(tmp_path, "alpha")
    Losses(tmp_path, "monitor")
    assert not describe_loss(tmp_path, "alpha")
