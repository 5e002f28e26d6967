"""`holdfast protect --move-data`: its plan, its refusals, and which copy counts."""

from dataclasses import replace
from pathlib import Path

import pytest

from holdfast import structs
from holdfast.config.problem import ConfigError
from holdfast.console.commands.protect import Moving
from holdfast.console.config.validation import claim_problems
from holdfast.console.protect import data_plan, preflight
from holdfast.console.protect.draft import Owners, appended
from holdfast.errors import HoldfastError
from holdfast.kinds.filesystem.task import Problem
from holdfast.kinds.folders.moving import side_of
from holdfast.kinds.folders.task import Measured, Task
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.recovery.shell.readiness import details
from holdfast.wire.surveys import Details, Proposal, Surveyed
from tests.support.disk_room import only_reserve_left
from tests.unit.console.test_protect import CLUSTER, DRAFT, FILE, FOUND

GIB = 1 << 30
OPTIONS = Moving(move_data=True).checked()
MEASURED = Measured(
    used={"/srv/db": 10 * GIB, '/srv/"wal"': GIB},
    files=1000,
    changing=GIB,
    users=[101],
    groups=[],
    unmovable=[],
    problems=[],
    warnings=[],
)
OWNERS = Owners({"postgres": 101}, {"ssl-cert": 110})
MOVED = replace(DRAFT, data=data_plan.new_data(DRAFT, "db", MEASURED, OPTIONS, OWNERS))
VOLUME = data_plan.new_volume(CLUSTER, MOVED, "db", MEASURED, OPTIONS)
BASE = appended(FILE, data_plan.volume_section("db", VOLUME))
FIT = Details(free=100 * GIB, mounts=["/srv/db"], places={})


def answers(**beta):
    home, other = DRAFT.nodes
    return {home: Surveyed(details=FIT), other: Surveyed(details=structs.replace(FIT, **beta))}


def test_each_step_is_a_valid_file_from_which_the_move_resumes():
    for keys in ({"alone": True, "managed": False}, {"alone": True}):
        step = appended(BASE.text, MOVED.section(**keys)).cluster
        assert not claim_problems(step)
        resumed = replace(DRAFT, data=data_plan.begun_data(step, "db"))
        assert resumed.section(**keys) == MOVED.section(**keys)
        assert resumed.data.folders.moving_from == "beta"
    resources = appended(BASE.text, MOVED.section()).cluster.groups["db"].resources
    assert list(resources) == ["address", "volume", "filesystem", "folders", "db-1"]
    assert resources["folders"].moving_from is None
    assert (resources["folders"].users, resources["folders"].groups) == OWNERS
    assert resources["folders"].ending() == MOVED.data.folders.ending()


def test_a_volume_has_room_a_port_of_its_own_and_nobody_elses_name():
    assert VOLUME.size == "25GiB"
    many = structs.replace(MEASURED, used={"/srv/db": 1}, files=1_000_000)
    assert data_plan.new_volume(CLUSTER, MOVED, "db", many, OPTIONS).size == "31GiB"
    second = data_plan.new_volume(BASE.cluster, MOVED, "b", MEASURED, OPTIONS)
    assert second.members["alpha"].port == VOLUME.members["alpha"].port + 1
    assert data_plan.new_volume(BASE.cluster, MOVED, "db", many, OPTIONS) == VOLUME
    with pytest.raises(HoldfastError, match="exists already"):
        data_plan.new_volume(
            appended(BASE.text, MOVED.section()).cluster, MOVED, "db", many, OPTIONS
        )


@pytest.mark.parametrize(
    ("found", "why"),
    [
        (answers(free=25 * GIB), "are free"),
        (answers(has_copy=True), "db.raw exists"),
        (answers(mounts=["/srv/other"]), "do not mount /srv/db"),
        (answers(lacks=["install nbdfuse"]), "install nbdfuse"),
    ],
)
def test_a_node_that_could_not_take_the_data_is_refused(found, why):
    def problems(answered):
        of_data = data_plan.problems(MOVED, MEASURED, VOLUME, answered, new=True)
        return [*preflight.of_nodes(MOVED, answered, resumed=False), *of_data]

    assert not problems(answers())
    (problem,) = problems(found)
    assert problem.startswith("alpha: ")
    assert why in problem


def test_differing_files_and_ids_are_named(tmp_path):
    proposal = Proposal(service=FOUND.service, users=[0], paths=[str(tmp_path)])
    setup = details.Setup([str(tmp_path)], {}, [])
    for name in ("same", "changed", "gone"):
        (tmp_path / name).write_text("secret")
    here = details.read(proposal, setup)
    (tmp_path / "changed").write_text("other")
    (tmp_path / "gone").unlink()
    there = structs.replace(details.read(proposal, setup), accounts={"user 0": "toor"})
    found = {"beta": Surveyed(details=here), "alpha": Surveyed(details=there)}
    assert list(preflight.warnings(MOVED, found)) == [
        f"{tmp_path}/changed differs between beta and alpha",
        f"{tmp_path}/gone is missing on alpha",
    ]
    (problem,) = preflight.of_accounts(MOVED, found)
    assert "give toor another id there, then run `usermod -u 0 root`" in problem
    assert here.filled == [str(tmp_path)]
    assert "secret" not in repr(here)


@pytest.mark.parametrize(
    ("node", "record", "kept", "side"),
    [
        ("alpha", None, [], "local"),
        ("alpha", "earlier", [], "local"),
        ("alpha", "this", [], "volume"),
        ("beta", "this", [], "volume"),
        ("alpha", None, ["/srv/db.before-holdfast"], None),
        ("beta", None, [], None),
        ("beta", "earlier", [], None),
    ],
)
def test_the_record_decides_which_side_has_the_data(node, record, kept, side):
    task = Task(store="/mnt/db", paths=["/srv/db"], moving_from="alpha", move_id="this")
    if side:
        assert side_of(task, node, record, kept) == side
    else:
        with pytest.raises(Problem, match="does not have the data"):
            side_of(task, node, record, kept)


@pytest.mark.parametrize(
    "options",
    [
        Moving(size="1GiB"),
        Moving(move_data=True, size="much"),
        Moving(move_data=True, max_downtime=0),
        Moving(move_data=True, data=(Path(__file__),)),
    ],
)
def test_bad_options_are_refused(options):
    with pytest.raises(HoldfastError):
        options.checked()


@pytest.mark.parametrize("path", ["/srv/db/inner", "/var/lib/holdfast-mounts", "/proc/1"])
def test_folders_are_separate_and_not_the_systems(path):
    with pytest.raises(ConfigError, match="paths"):
        appended(BASE.text, MOVED.section().replace("paths = [", f'paths = ["{path}", '))


@pytest.mark.parametrize("given", [True, ["/srv/a b", '/srv/"c"']])
def test_local_data_is_accepted_in_the_file(given):
    group = appended(FILE, replace(DRAFT, local_data=given).section()).cluster.groups["db"]
    assert group.resources["db-1"].local_data == given


def test_further_units_start_before_the_service_and_timers_after_it():
    php = replace(FOUND, title="php.service", name="folders", service=SystemdResource(unit="php"))
    timer = replace(FOUND, title="a.timer", name="a.timer", service=SystemdResource(unit="a.timer"))
    draft = replace(MOVED, found=replace(FOUND, companions=[timer, php]))
    step = appended(BASE.text, draft.section(alone=True, managed=False))
    resources = step.cluster.groups["db"].resources
    assert list(resources)[-4:] == ["folders", "service", "db-1", "a-timer"]
    assert (resources["service"].managed, resources["service"].checks) == (False, [])


def test_a_second_protection_does_not_take_the_name_of_the_first_volume():
    def name(cluster, *, was_stopped):
        return data_plan.volume_name(cluster, "db", was_stopped=was_stopped, number=7)

    assert (name(CLUSTER, was_stopped=False), name(CLUSTER, was_stopped=True)) == ("db", "db-7")
    assert name(BASE.cluster, was_stopped=True) == "db", "an undone attempt has left it"


def test_a_node_does_not_offer_the_reserve_of_its_disk(tmp_path, monkeypatch):
    proposal = Proposal(service=FOUND.service, copy=f"{tmp_path}/new/db.raw")
    setup = details.Setup([], {}, [])
    assert details.read(proposal, setup).free > 0
    only_reserve_left(monkeypatch, tmp_path)
    assert details.read(proposal, setup).free == 0
