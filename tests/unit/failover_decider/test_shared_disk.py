"""A disk that all nodes reach: its group moves if only the owner has lost it, else nothing does."""

import msgspec

from holdfast.config.model import ClusterFile
from holdfast.config.volumes import SanVolume
from holdfast.events import Health, Layer
from holdfast.failover_decider.core.placement.placement import choose
from holdfast.failover_decider.core.rules.failures import failed_at_owner
from holdfast.failover_decider.core.rules.verdicts import Decision, Refusal
from holdfast.failover_decider.core.rules.volumes import REPORTED_WITHIN, volume_unserved
from holdfast.failover_decider.core.state import Cause, GroupView, State
from holdfast.ownership import OwnershipRecord, Phase
from holdfast.wire import GroupReport, SignalSummary
from holdfast.wire.volumes import VolumePulse
from tests.unit.failover_decider.test_copies import NOW, cluster, state

GONE = "no answer from its storage within 10 s"
DISK = SanVolume(device="/dev/disk/by-id/wwn-1")
LOOKED = DISK.probe_interval + DISK.probe_deadline + REPORTED_WITHIN
RECORD = OwnershipRecord(group="g", epoch=4, owner="alpha", boot="b", phase=Phase.ACTIVE)


def with_disk() -> ClusterFile:
    return msgspec.structs.replace(cluster(), volumes={"v": DISK})


def tells(problem: str = "", reached_for: float = 1000.0, role: str = "off") -> VolumePulse:
    return VolumePulse(
        volume="v",
        driver="san",
        standing="none" if problem else "in_sync",
        role=role,  # type: ignore[arg-type]
        epoch=4,
        size=1 << 30,
        problem=problem,
        reached_for=0.0 if problem else reached_for,
    )


def lost_at_alpha(
    beta: VolumePulse | None, *, for_: float = LOOKED, report: str = "active"
) -> State:
    """Alpha runs the group, and has not reached the disk for some seconds."""
    made = state(with_disk(), tells(GONE, role="primary"), beta)
    signal = SignalSummary(
        entity="volume/v",
        node="alpha",
        layer=Layer.STORAGE,
        probe="volume",
        state=Health.FAILED,
        reason=GONE,
        event="event",
        incident="incident",
        since=NOW - for_,
    )
    alpha = made.nodes["alpha"]
    assert alpha.recovery is not None
    groups = [GroupReport(group="g", epoch=4, state=report)]  # type: ignore[arg-type]
    owner = msgspec.structs.replace(
        alpha,
        seen=Cause("seen", "seen"),
        recovery=msgspec.structs.replace(alpha.recovery, groups=groups),
        recovery_heard=NOW,
        signals={"storage_replication": (signal,)},
    )
    other = msgspec.structs.replace(made.nodes["beta"], boot="c")
    return msgspec.structs.replace(made, nodes={"alpha": owner, "beta": other})


def test_its_owner_alone_lost_it_and_the_group_moves() -> None:
    verdict = volume_unserved(lost_at_alpha(tells()), GroupView("g", RECORD), NOW)
    assert isinstance(verdict, Decision)
    assert (verdict.target, verdict.phase, verdict.evidence) == ("beta", Phase.STOPPING, ["event"])


def test_everybody_lost_it_and_nothing_moves() -> None:
    verdict = volume_unserved(lost_at_alpha(tells(GONE)), GroupView("g", RECORD), NOW)
    assert isinstance(verdict, Refusal)
    assert f"it does not reach volume v: {GONE}" in verdict.reason


def test_the_others_are_given_time_to_notice_the_same() -> None:
    early = lost_at_alpha(tells(), for_=LOOKED - 1)
    assert volume_unserved(early, GroupView("g", RECORD), NOW) is None


def test_who_only_notices_first_that_the_storage_is_back_gets_nothing() -> None:
    back = lost_at_alpha(tells(reached_for=LOOKED - 1))
    assert volume_unserved(back, GroupView("g", RECORD), NOW) is None


def test_a_group_that_failed_for_it_waits_as_long() -> None:
    down = lost_at_alpha(tells(), report="failed")
    view = GroupView("g", RECORD, down_since=NOW - LOOKED + 1)
    assert failed_at_owner(down, view, NOW) is None
    view = GroupView("g", RECORD, down_since=NOW - LOOKED)
    verdict = failed_at_owner(down, view, NOW)
    assert isinstance(verdict, Decision)
    assert verdict.target == "beta"


def test_no_group_is_started_where_its_disk_is_not_reached() -> None:
    made = state(with_disk(), tells(GONE), tells())
    assert choose(made, "g", NOW, []).target == "beta"
    silent = choose(state(with_disk(), None, None), "g", NOW, [])
    assert silent.target is None
    assert "has not reported whether it reaches volume v" in silent.reasons("alpha")
