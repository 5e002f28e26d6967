"""From which copy a rebuild begins."""

import json

import msgspec
import pytest

from holdfast.console.disaster import sources
from holdfast.console.disaster.survivors import Survivor
from holdfast.errors import HoldfastError
from holdfast.rescue.mark import MARK, Mark, Rescue
from tests.unit.shared.config.test_volume_changes import cluster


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
