"""From which copy, with which machines and with which plan a rebuild begins."""

import json

import msgspec
import pytest

from holdfast.console.disaster import rebuild_plan, sources
from holdfast.console.disaster.survivors import Machines, Survivor
from holdfast.errors import HoldfastError
from holdfast.rescue.mark import MARK, Mark, Rescue
from tests.unit.shared.config.test_volume_changes import TEXT, cluster


def survivor(node, *, rescued=False, in_sync=False, **superblock):
    fields = {"uuid": "u", "member": node, "size": 4096, "epoch": 5} | superblock
    files = {
        "superblock": f"checksum\n{json.dumps(fields)}",
        "instance": f"id-{node}",
        "last_known.json": json.dumps({"instance": f"id-{node}", "in_sync": in_sync}),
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


def test_new_records_are_refused_while_a_voter_has_no_machine():
    rebuild_plan.require_all_voters(TEXT, Machines({}, blank=["alpha"], absent=[]))
    with pytest.raises(HoldfastError, match="need every voter"):
        rebuild_plan.require_all_voters(TEXT, Machines({}, blank=[], absent=["alpha"]))
