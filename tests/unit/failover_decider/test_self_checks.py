"""When a voter reports a link, its clock or its operators, and when its store may be replaced."""

import os
import time
from types import SimpleNamespace

from msgspec import UNSET

from holdfast.failover_decider.shell.bus_store import kept_by_others
from holdfast.failover_decider.shell.self_checks import cut_off
from holdfast.failover_decider.shell.voter_fitness import ClockCheck, OperatorsCheck, SyncCheck
from holdfast.keys import clocks
from holdfast.local import facts
from holdfast.wire import Terms


class Others:
    """The answers of the other voters, which a test sets."""

    operators = UNSET

    def say(self, **by_voter):
        self._fields = by_voter

    async def ask_others(self):
        return [
            Terms(voter=name, blank=False, terms=[], **fields)
            for name, fields in self._fields.items()
        ]


async def test_only_the_clock_that_differs_from_most_is_reported_and_does_not_flap():
    others = Others()
    check = ClockCheck("alpha", others)

    async def problem(*ahead):
        fields = [{} if by is None else {"wall": time.time() + by} for by in ahead]
        others.say(**dict(zip(("beta", "witness"), fields, strict=False)))
        return await check.problem()

    for harmless in ((0, 0), (900, 0), (280, 280), (900,), (900, None), (900, -900), ()):
        assert await problem(*harmless) == "", harmless
    assert "alpha is 15 min behind the other voters" in await problem(900, 901)
    for lasting in ((900,), (), (280, 280)):
        assert await problem(*lasting), lasting
    assert await problem(1) == ""


async def test_a_slow_answer_is_no_difference_of_clocks(monkeypatch):
    monkeypatch.setattr(clocks, "monotonic", iter([0.0, 800.0]).__next__)
    others = Others()
    late = {"wall": time.time() + 790}
    others.say(beta=late, witness=late)
    assert await ClockCheck("alpha", others).problem() == ""


async def test_a_list_of_operators_is_outdated_until_it_is_replaced(tmp_path):
    others, file = Others(), tmp_path / "operators.json"
    check = OperatorsCheck("alpha", tmp_path, others)
    file.write_text('{"serial": 2}')
    others.say(beta={"operators": 1}, witness={})
    assert (await check.problem(), others.operators) == ("", 2)
    others.say(beta={"operators": 3})
    assert "outdated" in await check.problem()
    others.say()
    assert "outdated" in await check.problem(), "beta is only off"
    file.write_text("{")
    assert f"cannot read {file}" in await check.problem()
    file.write_text('{"serial": 3}')
    assert await check.problem() == ""


async def test_a_disk_is_reported_while_its_syncs_are_slow(tmp_path, monkeypatch):
    check, syncs = SyncCheck("alpha", tmp_path), []
    monkeypatch.setattr(os, "fsync", lambda _: syncs.append(seconds))
    monkeypatch.setattr(facts, "time", SimpleNamespace(monotonic=lambda: sum(syncs)))
    for seconds, slow in ((0.9, False), (1.1, True), (0.9, True), (0.1, False)):
        assert bool(await check.problem()) == slow, seconds


def test_a_link_is_reported_only_if_another_voter_reaches_its_end():
    def of_beta(**fields):
        return [Terms(voter="beta", blank=False, terms=[], **fields)]

    assert cut_off({"witness"}, of_beta(reaches=["alpha", "witness"])) == ["witness"]
    assert cut_off({"witness"}, of_beta(reaches=["alpha"])) == []
    assert cut_off({"witness"}, of_beta()) == [], "it has not said yet"


def test_a_store_is_replaced_only_while_a_majority_follows_without_it():
    current, gone, behind = {"current": True}, {"offline": True}, {"active": 1, "lag": 5000}

    def replaceable(b, c, leader="a"):
        stream = {"leader": leader, "replicas": [{"name": "b", **b}, {"name": "c", **c}]}
        return kept_by_others(stream, "c", ["a", "b", "c"])

    assert replaceable(current, gone)
    assert not replaceable(current, gone, leader="")
    for b, c in ((gone, gone), (behind, gone), (current, behind), (current, current)):
        assert not replaceable(b, c)
