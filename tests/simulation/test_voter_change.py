"""The list of voters changes: in whole clusters, in storms on one lease, and with planted bugs."""

import pytest

from holdfast.lease import holder, learning, reconfiguration, voter
from holdfast.lease.quorum import carries, lists, majority, members
from holdfast.structs import replace
from tests.simulation.histories import SEEDS
from tests.simulation.simulator.people.voters import FIRST_SEED
from tests.simulation.simulator.run import run
from tests.simulation.voter_storm import Storm

pytestmark = pytest.mark.timeout(600)


@pytest.mark.slow
def test_clusters_change_their_voters_among_faults():
    results = [run(FIRST_SEED + seed) for seed in range(SEEDS // 25)]
    assert {one.seed: one.violation for one in results if one.violation} == {}
    assert sum(one.seen["voters changed"] for one in results) > len(results) / 2


@pytest.mark.slow
def test_no_order_of_cluster_files_makes_two_holders():
    storms = [Storm(seed) for seed in range(SEEDS // 8)]
    assert {seed: broken for seed, one in enumerate(storms) if (broken := one.run())} == {}
    assert sum(one.changes for one in storms) > len(storms)


def drained_unless(**forgets):
    real = reconfiguration.drained
    return [(of, "drained", lambda s, now: real(replace(s, **forgets), now)) for of in DRAINS]


DRAINS = (reconfiguration, learning)
BUGS = {
    "one majority of all counts for both": [
        (holder, "carries", lambda of, voters: len(voters) >= majority(len(members(of))))
    ],
    "the old majority is enough": [(holder, "carries", lambda of, v: carries(lists(of)[0], v))],
    "the new majority is enough": [(holder, "carries", lambda of, v: carries(lists(of)[1], v))],
    "a voter that insists on both grants either": [
        (voter, "covers", lambda named, own: bool({*lists(named)} & {*lists(own)}))
    ],
    "promises are not waited for": drained_unless(started=0.0, stepped_at=0.0),
    "announced work is not waited for": drained_unless(lasting={}),
    "one drained voter is enough": [(reconfiguration, "carries", lambda _, voters: bool(voters))],
    "terms are not handed on": [(reconfiguration, "_above", lambda ours, _: ours)],
    "a holder is taken from hearsay": [
        (reconfiguration, "_above", lambda *both: max(both, key=lambda one: one.term))
    ],
}


@pytest.mark.simulation
@pytest.mark.parametrize("bug", BUGS)
def test_a_planted_bug_is_found(bug, monkeypatch):
    for planted in BUGS[bug]:
        monkeypatch.setattr(*planted)
    assert any(Storm(seed).run() for seed in range(2000))
