"""The pure half of `make year`: which steps it draws, and that its comparison notices faults."""

from dataclasses import replace

import pytest

from tests.system.year import plans
from tests.system.year.model import (
    VOLUME,
    App,
    Disturbs,
    Model,
    View,
    exit_code,
    misconfigured,
    restarted,
    unserved,
)
from tests.system.year.steps import TABLE

MODEL = Model(version="present", size=384, apps={"app1": App(edition=2)})
FILE = {
    "cluster": {},
    "nodes": {"alpha": {"fence": [{}]}, "beta": {}},
    "volumes": {VOLUME: {"size": "384MiB"}},
    "groups": {"app1": {"max_moves": 10}, "database": {}},
}
VIEW = View(
    answers={"app1": "beta 2", "database": "alpha"},
    runs={"app1": {"beta": "1"}, "database": {"alpha": "2"}},
    addresses={"app1": ["beta"], "database": ["alpha"]},
    files={f"{place}/failover_decider": FILE for place in MODEL.places},
    services={("alpha", "holdfast-bus.service"): "3"},
    megabytes=320,
)


def differences(model=MODEL, view=VIEW):
    return [*unserved(model, view), *misconfigured(model, view, FILE)]


def test_a_hundred_steps_have_every_kind():
    typed_only = {"acknowledge_losses", "change_profile", "move_database", "add_folder"}
    typed_only.add("follow")  # a part of `adopt_guest`
    for seed in range(100):
        assert {step.name for step in plans.year(seed, 100)} == set(TABLE) - typed_only, seed


def test_a_shorter_run_replays_the_beginning_and_another_seed_does_not():
    assert plans.year(7, 300)[:40] == plans.year(7, 40) != plans.year(8, 40)


def test_printed_steps_can_be_typed():
    steps = plans.year(3, 100)
    assert plans.typed("; ".join(map(str, steps[1:]))) == steps


def test_a_cluster_as_wanted_has_no_differences():
    assert differences() == []
    assert list(restarted(VIEW, VIEW, Disturbs())) == []


@pytest.mark.parametrize(
    ("field", "change", "words"),
    [
        ("answers", {"database": "no write"}, "database answers"),
        ("answers", {"app1": "beta 1"}, "app1 answers"),
        ("runs", {"app1": {"alpha": "4", "beta": "1"}}, "app1 runs on"),
        ("runs", {"nginx": {"alpha": "4"}}, "nginx should be stopped"),
        ("addresses", {"app1": ["alpha", "beta"]}, "its address is on"),
        ("files", {"beta/recovery": {**FILE, "volumes": {}}}, "beta/recovery does not use"),
        ("services", {("beta", "holdfast@monitor.service"): ""}, "is down on beta"),
    ],
)
def test_a_fault_is_a_difference(field, change, words):
    (found,) = differences(view=replace(VIEW, **{field: {**getattr(VIEW, field), **change}}))
    assert words in found


def test_so_is_a_wish_that_is_not_met():
    assert differences(view=replace(VIEW, megabytes=256))
    for change in ({"drained": "beta"}, {"stopped": {"app1"}}, {"size": 448}, {"telemetry": True}):
        assert differences(replace(MODEL, **change)), change


def test_only_what_a_step_disturbs_may_restart():
    after = replace(VIEW, runs={**VIEW.runs, "app1": {"beta": "5"}}, services={})
    assert len(list(restarted(VIEW, after, Disturbs(hosts={"alpha"}, places={"beta"})))) == 2
    assert not list(restarted(VIEW, after, Disturbs(hosts={"beta"}, places={"alpha"})))
    assert not list(restarted(VIEW, after, Disturbs(groups={"app1"}, places={"alpha"})))


def test_status_is_healthy_only_with_every_place():
    assert exit_code(MODEL) == 0
    assert exit_code(replace(MODEL, away="witness")) == 1
