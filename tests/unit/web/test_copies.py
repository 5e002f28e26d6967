"""The page's table of the volumes' copies."""

from holdfast.client import volume_view
from holdfast.structs import replace
from holdfast.web.core.copies import Copy, copies
from holdfast.wire.volumes import Comparing, MemberPulse, VolumePulse, VolumeStatus

GIB = 1 << 30
PULSE = VolumePulse(volume="db", standing="in_sync", role="primary", epoch=1, size=8 * GIB)
STREAMING = MemberPulse(node="beta", connected=True, phase="streaming")


def pair(seen: MemberPulse = STREAMING, volume: str = "db", **replica) -> list[VolumeStatus]:
    first = replace(PULSE, volume=volume)
    return [
        VolumeStatus(node="beta", heard=True, pulse=replace(first, role="replica", **replica)),
        VolumeStatus(node="alpha", heard=True, pulse=replace(first, members=[seen])),
    ]


def beta(statuses: list[VolumeStatus]) -> Copy:
    (row,) = (one for one in copies(statuses) if one.node == "beta")
    return row


def test_copies_in_sync() -> None:
    rows = [(one.node, one.role, one.state, one.tone, one.behind) for one in copies(pair())]
    assert rows == [
        ("alpha", "primary", "in sync", "ok", ""),
        ("beta", "replica", "in sync", "ok", ""),
    ]


def test_a_resync_has_its_share_what_is_left_and_the_words_of_the_console() -> None:
    work = Comparing(done=2 * GIB, total=8 * GIB, eta=40.0)
    statuses = pair(replace(STREAMING, resync=work, behind=6 * GIB), standing="behind")
    row = beta(statuses)
    assert (row.state, row.tone, row.behind, row.share) == ("resyncing", "note", "6.0 GiB", 0.25)
    assert row.details == ["resync 25 % of 8.0 GiB, 40 s left"]
    assert row.details == list(volume_view.details(statuses[0].pulse, statuses[1].pulse.members[0]))


def test_a_verify_leaves_a_copy_in_sync() -> None:
    row = beta(pair(replace(STREAMING, verify=Comparing(done=0, total=GIB))))
    assert (row.state, row.share, row.details) == ("in sync", 0.0, ["verify 0 % of 1.0 GiB"])
    assert beta(pair(replace(STREAMING, verify=Comparing(done=0, total=0)))).share == 1.0


def test_a_copy_that_went_back_in_time_says_so() -> None:
    row = beta(pair(standing="behind", stale=True))
    assert (row.state, row.tone) == ("behind", "warn")
    assert "went back in time" in row.details[0]


def test_what_a_verify_found_stays_with_its_command() -> None:
    row = beta(pair(differs=3, differs_from="alpha"))
    assert (row.state, row.tone, row.share) == ("differs", "warn", None)
    assert "3 ranges" in row.details[0]
    assert "`holdfast volume repair db`" in row.details[0]


def test_an_async_copy_is_behind_by_its_lag() -> None:
    row = beta(pair(replace(STREAMING, lag_bytes=4096), standing="following"))
    assert (row.state, row.tone, row.behind) == ("lagging", "ok", "4.0 KiB")


def test_a_copy_that_is_not_heard_has_a_row_even_if_it_never_reported() -> None:
    last, primary = pair(replace(STREAMING, connected=False, behind=GIB))
    for statuses in ([replace(last, heard=False), primary], [primary]):
        row = beta(statuses)
        assert (row.role, row.state, row.tone) == ("unknown", "not heard", "warn")
        assert (row.behind, row.details) == ("1.0 GiB", ["not connected"])


def test_nothing_is_repeated_of_what_a_lost_node_said_last() -> None:
    replica, primary = pair(replace(STREAMING, verify=Comparing(done=1, total=GIB)))
    rows = copies([replica, replace(primary, heard=False)])
    assert [(one.details, one.share) for one in rows] == [([], None), ([], None)]


def test_volumes_that_need_attention_come_first() -> None:
    rows = copies([*pair(volume="a"), *pair(volume="c", standing="behind"), *pair(volume="b")])
    assert "".join(one.volume for one in rows) == "ccaabb"
