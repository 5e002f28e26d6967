"""The properties of the placement, on few seeds by default and on many in the long suites."""

from collections import Counter

import pytest

from holdfast.config import capacity, placement
from holdfast.structs import replace
from tests.simulation.placement.drawn import cluster_file
from tests.simulation.placement.properties import predictions_come_true, search_is_complete
from tests.support.decider_world import cluster

LONG = [pytest.mark.simulation, pytest.mark.timeout(900)]


def seeds(*marked):
    return pytest.mark.parametrize("seeds", marked, ids=lambda seeds: f"from {seeds[0]}")


@seeds(range(500), pytest.param(range(500, 30_000), marks=LONG))
def test_brute_force_finds_no_place_for_a_group_that_has_none(seeds):
    for seed in seeds:
        search_is_complete(cluster_file(seed), seed)


@seeds(
    (4, 284),
    pytest.param((179, 195, 344, *range(5, 15)), marks=pytest.mark.slow),
    pytest.param(range(15, 315), marks=LONG),
)
def test_what_is_predicted_of_each_loss_happens(seeds):
    seen = sum((predictions_come_true(cluster_file(seed), seed) for seed in seeds), Counter())
    assert seen["survived"]
    assert seen["not survived"]


def test_a_placement_that_rearranges_nothing_is_found(monkeypatch):
    monkeypatch.setattr(placement, "TRIALS", 0)
    with pytest.raises(AssertionError, match="could run"):
        test_brute_force_finds_no_place_for_a_group_that_has_none(range(500))


def test_a_new_group_is_admitted_before_its_copies_are_in_sync():
    file = cluster_file(18)
    file = replace(file, cluster=replace(file.cluster, admission="enforce"))
    assert file.volumes
    assert predictions_come_true(file, 18)["survived"]


def test_the_search_is_bounded_for_the_largest_file_that_does_not_fit(monkeypatch):
    nodes = ("alpha", "beta", *(f"n{number}" for number in range(13)))
    policies = {f"g{number}": {"load": 3 + number % 7} for number in range(64)}
    file = cluster(nodes=nodes, policies=policies, of_nodes={n: {"capacity": 20} for n in nodes})
    trials, forbids = Counter(), placement.Layout.forbids

    def counted(layout, group, node):
        trials[group] += 1
        return forbids(layout, group, node)

    monkeypatch.setattr(placement.Layout, "forbids", counted)
    assert None in capacity.place(file, {}).values()
    assert placement.TRIALS / 2 < trials.total() <= placement.TRIALS + len(nodes) * len(policies)
