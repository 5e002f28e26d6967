"""What a new configuration would do, in words; and what can be taken over live."""

from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from holdfast.config.live import fixed, with_live
from holdfast.config.model import ClusterFile, CommandResource, ProcessResource, Thresholds, Witness
from holdfast.console.config.copies import undone
from holdfast.console.config.plan import Difference, differences, plan
from holdfast.console.deploy.restarts import needed
from holdfast.failover_decider.core.requests.configuration import difference
from holdfast.failover_decider.inputs.codec import Snapshot
from holdfast.failover_decider.whatif.prediction import predict
from holdfast.kinds.vm.section import VmResource
from holdfast.structs import replace
from holdfast.wire.configurations import Loaded, PlaceReply
from tests.support.decider_world import World, cluster

SCRIPT = CommandResource(start=["on"], stop=["off"], probe=["is"])


def foreseen(world: World, new: ClusterFile) -> dict[str, Any]:
    """What `whatif` answers."""
    snapshots = {
        name: Snapshot(state=state, voter=world.voters[name], now=world.now)
        for name, state in world.deciders.items()
        if state is not None
    }
    answer: dict[str, Any] = msgspec.to_builtins(predict("config new.toml", snapshots, new))
    return answer


def effects(policies: dict[str, dict[str, Any]], new: ClusterFile) -> list[str]:
    old = cluster(policies=policies)
    world = World(old)
    world.run(20.0)
    return plan(old, new, foreseen(world, new)).effects


def test_a_new_group_starts_and_nothing_else_happens() -> None:
    new = cluster(policies={"g0": {}, "g1": {"nodes": ["beta", "alpha"]}})
    assert effects({"g0": {}}, new) == ["starts g1 on beta", "moves nothing, fences nothing"]


def test_a_plan_promises_no_move_that_would_happen_without_it() -> None:
    on_beta = {"g0": {"nodes": ["beta", "alpha"]}}
    old, new = cluster(policies=on_beta), cluster(policies={**on_beta, "g1": {}})
    world = World(old)
    world.run(20.0)
    world.kill("beta")
    world.run(1.6)  # it is suspected, and not yet known to be off
    answer = foreseen(world, new)
    assert {decision["group"] for decision in answer["decisions"]} == {"g0", "g1"}
    assert plan(old, new, answer).promised == {"g1": True}


def test_what_runs_changes_later_and_what_may_not_stay_moves() -> None:
    program = {"resources": {"p": ProcessResource(command=["other"])}}
    assert effects({"g0": {}}, cluster(policies={"g0": program})) == [
        "changes g0 at its next start, not now",
        "moves nothing, fences nothing",
    ]
    elsewhere = effects({"g0": {}}, cluster(policies={"g0": {"nodes": ["beta"]}}))
    assert elsewhere[0] == "changes g0 at its next start, not now"
    apart = {"g0": {}, "g1": {"nodes": ["alpha", "beta"]}}
    moved = effects(apart, cluster(policies={**apart, "g1": {"apart_from": ["g0"]}}))
    assert moved[0].startswith("moves g")
    assert moved[-1] == "fences nothing"


@pytest.mark.parametrize(("before", "after"), [(msgspec.UNSET, True), (True, False)])
def test_live_migration_is_turned_on_and_off_without_a_restart(before, after) -> None:
    old, new = (
        {"g0": {"resources": {"guest": VmResource(domain="erp", live_migration=value)}}}
        for value in (before, after)
    )
    way = "by live migration" if after else "without live migration"
    assert effects(old, cluster(policies=new)) == [
        f"moves g0 {way} from now on; its guest is not restarted for that",
        "moves nothing, fences nothing",
    ]


def test_a_group_that_nobody_would_run_is_said() -> None:
    new = cluster(policies={"g0": {}, "g1": {"apart_from": ["g0"], "nodes": ["alpha"]}})
    (down, _) = effects({"g0": {}}, new)
    assert down.startswith("leaves g1 down: ")
    assert "g0" in down


def test_a_group_that_the_file_disables_is_stopped() -> None:
    told = effects({"g0": {}}, cluster(policies={"g0": {"enabled": False}}))
    assert told[0] == "stops g0 on alpha"


def test_differences_name_keys_and_both_values() -> None:
    old = cluster(policies={"g0": {}})
    new = cluster(policies={"g0": {"max_moves": 7}, "g1": {}})
    told = [(one.key, one.old, one.new) for one in differences(old, new)]
    assert ("groups.g0.max_moves", "5", "7") in told
    assert ("groups.g1", "nothing") in [(key, before) for key, before, _ in told]
    assert len(told) == 2


@pytest.mark.parametrize("section", ClusterFile.__struct_fields__)
def test_every_section_is_live_or_names_its_way(section: str) -> None:
    old, other = cluster(groups=1), cluster(groups=2, nodes=("alpha", "beta", "delta"))
    strange = {
        "cluster": msgspec.structs.replace(old.cluster, profile="fast"),
        "monitor": Thresholds(interval=9.0),
    }
    new = msgspec.structs.replace(old, **{section: strange.get(section, getattr(other, section))})
    found = fixed(old, new)
    assert bool(found) == (section == "nodes")
    assert all(one.cure for one in found)
    assert not fixed(old, with_live(old, new))


def test_the_plan_names_what_is_stopped_and_removed() -> None:
    both = {"resources": {"p": ProcessResource(command=["p"]), "old": SCRIPT}}
    new = {"g0": {"resources": {"p": ProcessResource(command=["p"])}}}
    new["g1"] = {"resources": {"script": SCRIPT}, "enabled": False}
    told = effects({"g0": both}, cluster(policies=new))
    assert "stops script of g1 if already running on alpha or beta" in told
    assert "removes old from g0, to be stopped at the group's next stop" in told


def test_a_copy_is_stale_if_it_undoes_what_came_after_it() -> None:
    first, now = cluster(policies={"g0": {}}), cluster(policies={"g0": {}, "g1": {}})
    edited = {"g0": {"max_moves": 7}}
    assert undone(now, {1: first}, cluster(policies=edited)) == (1, ["groups.g1"])
    assert undone(now, {1: first}, cluster(policies={**edited, "g1": {}})) is None
    assert undone(now, {1: first}, cluster(policies={"g0": {}, "g1": {"max_moves": 7}})) is None
    assert undone(now, {}, first) is None


def test_only_services_that_read_a_setting_at_their_start_are_restarted() -> None:
    old = replace(cluster(groups=1), witnesses={"witness": Witness(address="10.0.0.9")})
    loaded = Loaded(instance="1", number=1)
    on_hosts = PlaceReply(services=dict.fromkeys(["failover_decider", "recovery"], loaded))
    replies = {"alpha": on_hosts, "witness": PlaceReply(services={"failover_decider": loaded})}

    def after(**changes: Any) -> dict[str, list[str]]:
        found = needed(old, replace(old, cluster=replace(old.cluster, **changes)), replies)
        return {one.place: one.services for one in found}

    assert after(time_zone="Europe/Berlin") == {}
    assert after(group_port=9000) == {"alpha": ["recovery"]}
    assert list(after(profile="tolerant").items()) == [
        ("witness", ["failover_decider"]),
        ("alpha", ["failover_decider", "recovery"]),
    ]


def _in_order(*names: str, **keys: Any) -> ClusterFile:
    resources = {"db": SCRIPT, "app": replace(SCRIPT, **keys)}
    return cluster(policies={"g0": {"resources": {name: resources[name] for name in names}}})


def test_another_start_order_is_named_in_the_plan_and_in_the_event() -> None:
    old, new = _in_order("db", "app"), _in_order("app", "db")
    world = World(old)
    world.run(20.0)
    told = plan(old, new, foreseen(world, new))
    assert told.differences == [Difference(key="groups.g0.resources", old="db, app", new="app, db")]
    assert told.later == ["g0"]
    applied = SimpleNamespace(number=2, digest="0" * 64, operator="ann", reason="")
    assert difference(applied, old, new).changed == ["g0"]


def test_no_later_change_is_promised_if_after_keeps_the_start_order() -> None:
    old, new = _in_order("db", "app", after=["db"]), _in_order("app", "db", after=["db"])
    world = World(old)
    world.run(20.0)
    assert plan(old, new, foreseen(world, new)).later == []


def test_a_stale_copy_is_found_although_its_groups_were_sorted() -> None:
    first = cluster(policies={"g0": {}, "g1": {}})
    now = cluster(policies={"g0": {"max_moves": 7}, "g1": {}})
    resorted = replace(first, groups=dict(reversed(first.groups.items())))
    assert undone(now, {1: first}, resorted) == (1, ["groups.g0.max_moves"])


@pytest.mark.parametrize(
    ("edit", "promised"),
    [
        ({"max_moves": 7}, {}),
        ({"resources": {"p": ProcessResource(command=["new"])}}, {"g0": True}),
    ],
)
def test_the_next_try_of_a_broken_group_is_promised_only_for_other_resources(edit, promised):
    old, new = cluster(policies={"g0": {}}), cluster(policies={"g0": edit})
    world = World(old)
    for host in world.hosts.values():
        host.start_fails = True
    world.run(20.0)
    answer = foreseen(world, new)
    assert answer["decisions"], "it is tried again"
    assert plan(old, new, answer).promised == promised
