"""From which copy, with which machines and with which plan a rebuild begins."""

import json

import msgspec
import pytest

from holdfast.console.disaster import rebuild_plan, sources
from holdfast.console.disaster.survivors import Survivor
from holdfast.errors import HoldfastError
from holdfast.rescue.mark import MARK, Mark, Rescue
from tests.unit.shared.config.test_volume_changes import TEXT, cluster


def survivor(node, *, rescued=False, in_sync=False, known=None, **superblock):
    fields = {"uuid": "u", "member": node, "size": 4096, "epoch": 5} | superblock
    files = {
        "superblock": f"checksum\n{json.dumps(fields)}",
        "instance": f"id-{node}",
        "last_known.json": json.dumps(
            {"instance": f"id-{node}", "in_sync": in_sync, "unshared": {}} | (known or {})
        ),
    }
    state = {f"storage_replication/data/{name}": text for name, text in files.items()}
    if rescued:
        rescue = Rescue(group="db", node=node, operator="ann", reason="", at="", epoch=9, loss="")
        state[MARK] = msgspec.json.encode(Mark(id="1", rescues=[rescue])).decode()
    return Survivor({"place": node, "state": state})


def both(alpha, beta):
    return {"alpha": survivor("alpha", **alpha), "beta": survivor("beta", **beta)}


@pytest.mark.parametrize(
    ("alpha", "beta"),
    [
        ({"epoch": 900_000, "primary": "alpha"}, {"rescued": True}),
        ({"primary": "alpha"}, {"epoch": 6}),
        ({"in_sync": True}, {"primary": "beta"}),
        ({}, {"in_sync": True}),
        ({"epoch": 6, "resyncing": True, "fallback": True}, {}),
        ({"epoch": 6, "fresh": True}, {}),
    ],
)
def test_the_better_copy_wins(alpha, beta):
    assert sources.choose(cluster(), both(alpha, beta), []) == {"data": "beta"}


def test_the_operator_chooses_between_two_rescues():
    found = both({"rescued": True}, {"rescued": True})
    with pytest.raises(HoldfastError, match="rescued on alpha and on beta"):
        sources.choose(cluster(), found, [])
    assert sources.choose(cluster(), found, ["alpha"]) == {"data": "beta"}


def test_no_group_starts_on_an_incomplete_copy():
    chosen = sources.choose(cluster(), both({"fresh": True}, {"resyncing": True}), [])
    assert sources.without_data(cluster(), chosen) == ["db"]


@pytest.mark.parametrize(("uuid", "instance"), [("u", "id-alpha"), ("another", "")])
def test_only_the_source_counts_in_the_first_record(uuid, instance):
    [record] = sources.records(cluster(), both({"uuid": uuid}, {}), {"data": "beta"}, 100)
    assert (record.in_sync, record.epoch) == (["beta"], 100)
    assert record.members["alpha"].instance == instance


def test_a_stored_plan_is_followed_only_if_the_command_asks_for_nothing_else():
    about = {"id": "1", "source": "beta", "user": "root", "reason": "", "new_records": True}
    plan = rebuild_plan.Plan(text=TEXT.encode(), blank=[], absent=[], discard=["alpha"], **about)
    address = cluster().nodes["alpha"].address
    assert plan.agrees_with({}, [], [])
    assert plan.agrees_with({"alpha": address}, [], ["alpha"])
    assert not plan.agrees_with({"alpha": "10.7.7.7"}, [], [])
    assert not plan.agrees_with({}, ["alpha=fence_ipmilan,ip=10.7.7.8"], [])
    assert not plan.agrees_with({}, [], ["beta"])


def wrote_without(member, size):
    times = {"since": "2027-01-01T10:00:00Z", "until": "2027-01-01T10:05:00Z"}
    return {"unshared": {member: times | {"size": size}}}


def test_the_operator_names_a_side_when_both_have_written():
    found = both(
        {"primary": "alpha", "known": wrote_without("beta", 3 << 20)},
        {"rescued": True, "known": wrote_without("alpha", 5 << 20)},
    )
    with pytest.raises(HoldfastError, match=r"alpha has about 3.0 MiB.*beta has about 5.0") as told:
        sources.choose(cluster(), found, [])
    assert "to keep alpha's data: holdfast rebuild --discard beta" in told.value.cure
    assert "to keep beta's data: holdfast rebuild --discard alpha" in told.value.cure
    assert sources.choose(cluster(), found, ["alpha"]) == {"data": "beta"}
    assert sources.choose(cluster(), found, ["beta"]) == {"data": "alpha"}


def test_a_former_primary_of_an_earlier_version_may_have_written():
    found = both({"primary": "alpha", "known": {"unshared": None}}, {"rescued": True})
    with pytest.raises(HoldfastError, match="alpha may have writes of its own"):
        sources.choose(cluster(), found, [])


@pytest.mark.parametrize(
    ("primary", "source_knows", "lags"),
    [("beta", "10:05", True), ("alpha", "10:05", False), ("beta", "09:00", False)],
)
def test_only_a_copy_that_has_followed_the_source_is_known_to_lag(primary, source_knows, lags):
    found = both(
        {"primary": primary, "known": {"complete_at": {"alpha": "10:00"}}},
        {"primary": "beta", "known": {"complete_at": {"alpha": source_knows}}},
    )
    assert sources.lagging(cluster(), found, {"data": "beta"}) == ["data"] * lags


def test_a_group_has_run_where_its_epoch_is_highest():
    found = both({}, {})
    for node, epoch in (("alpha", 4), ("beta", 3)):
        journal = {"group": "db", "epoch": epoch, "phase": "active"}
        found[node].found["state"]["recovery/groups/db.json"] = json.dumps(journal)
    assert sources.running(cluster(), found) == {"db": "alpha"}
    found["beta"] = survivor("beta", rescued=True)
    assert sources.running(cluster(), found) == {"db": "beta"}
    assert sources.running(cluster(), both({}, {})) == {}
