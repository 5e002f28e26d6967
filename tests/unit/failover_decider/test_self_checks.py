"""When a voter reports a link, and when its bus store may be replaced."""

from holdfast.failover_decider.shell.bus_store import kept_by_others
from holdfast.failover_decider.shell.self_checks import cut_off
from holdfast.wire import Terms


def test_a_link_is_reported_only_if_another_voter_reaches_its_end():
    def of_beta(**fields):
        return [Terms(voter="beta", blank=False, terms=[], **fields)]

    assert cut_off({"witness"}, of_beta(reaches=["alpha", "witness"])) == ["witness"]
    assert cut_off({"witness"}, of_beta(reaches=["alpha"])) == []
    assert cut_off({"witness"}, of_beta()) == [], "an earlier version does not say"


def test_a_store_is_replaced_only_while_a_majority_follows_without_it():
    current, gone, behind = {"current": True}, {"offline": True}, {"active": 1, "lag": 5000}

    def replaceable(b, c, leader="a"):
        stream = {"leader": leader, "replicas": [{"name": "b", **b}, {"name": "c", **c}]}
        return kept_by_others(stream, "c", ["a", "b", "c"])

    assert replaceable(current, gone)
    assert not replaceable(current, gone, leader="")
    for b, c in ((gone, gone), (behind, gone), (current, behind), (current, current)):
        assert not replaceable(b, c)
