"""Host names in data, configuration that was read, and the commands that refusals print."""

import os
import shlex
from dataclasses import replace

import pytest
from hypothesis import given, seed
from hypothesis import strategies as st

from holdfast.console.protect import idle_data, plan_text, result
from holdfast.console.protect.draft import appended, with_keys
from holdfast.console.protect.observation import of_the_system
from holdfast.kinds.adoptable import stays_behind, with_command
from holdfast.kinds.systemd import host_name
from holdfast.local import written
from tests.unit.console.test_protect import DRAFT, FILE

NAMES = st.sampled_from(["alpha", "ALPHA.example.org", "alpha-2", "beta", "localhost"])
PROTECTED = appended(FILE, DRAFT.section())


@pytest.mark.parametrize(
    ("name", "depends"),
    [
        *((name, True) for name in ("node@db", "db-bin.000001", "DB.example.org")),
        *((name, False) for name in ("users.db", "db2", "db.pid", "1700000000.M1P2_db")),
    ],
)
def test_data_is_named_after_the_host_if_it_has_its_name_as_a_word(name, depends):
    assert written.is_named_after("db.example.org", name) == depends


@seed(1)
@given(st.lists(st.lists(NAMES, max_size=3)), st.sampled_from(["\n", "\r\n", " # alpha\n\n"]))
def test_the_kept_name_leads_to_this_node_and_all_others_stay(lines, end):
    text = "".join(f"10.0.0.{n}\t{' '.join(names)}{end}" for n, names in enumerate(lines))
    *others, last = (line.split() for line in host_name.hosts("alpha", text).splitlines())
    assert (last[0], "alpha" in last) == ("127.0.0.1", True)
    assert [(line[0], name) for line in others for name in line[1:]] == [
        (f"10.0.0.{n}", name)
        for n, names in enumerate(lines)
        for name in names
        if name not in ("alpha", "ALPHA.example.org")
    ]


@pytest.mark.parametrize(
    "path",
    [
        "/etc/shadow",
        "/etc/holdfast/a",
        "/etc/a/../shadow",
        "/etc/ssl",
        "/root/a.conf",
        "/srv/a.png",
    ],
)
def test_files_of_the_host_are_never_compared(path):
    assert not written.is_configuration(path)


def test_no_write_moves_a_folder_of_the_system_unasked():
    assert all(map(of_the_system, ["/etc/ssl/certs", "/usr/lib/shop"]))
    assert written.nature_of("/var/lib/dpkg/alternatives/shop", bytes) == "cache"
    assert not any(map(of_the_system, ["/etc/shop", "/var/lib/shop", "/home/ann"]))


def test_only_a_folder_of_the_service_that_differs_is_taken_for_its_own_work():
    file = "/etc/apt/apt.conf.d/01autoremove"
    if not os.path.exists(file):
        pytest.skip("needs Debian")

    def found(uids, there):
        service = replace(DRAFT.found, title="db.service", uids=frozenset(uids))
        return list(idle_data.self_configured(service, {file: "a"}, there))

    owner = os.stat(file).st_uid
    assert found([owner], {file: "b"}) == [os.path.dirname(file)]
    assert found([], {}) == ["/etc/apt"]
    assert found([owner], {file: "a"}) == found([], {file: "b"}) == found([owner + 1], {}) == []


def test_all_cures_that_are_options_become_one_command():
    problems = [
        "move it with `--data '/srv/our files'`, or accept that with `--leave '/srv/our files'`",
        "beta: run `systemctl stop db` there",
        *["give `--size 3GiB`"] * 2,
    ]
    command = plan_text.cured(["protect", "db", "--size", "1 GiB"], problems)
    assert command == "holdfast protect db --move-data --data '/srv/our files' --size 3GiB"
    assert not plan_text.cured(["protect", "db"], problems[1:2])


def test_the_command_of_a_finding_keeps_a_name_as_text():
    sentence = stays_behind("db", "db", with_command("a", "db.service", ["/srv/a; b", "/c" * 400]))
    assert shlex.split(sentence.split("`")[1])[-2:] == ["--data", "/srv/a; b"]


def test_a_key_is_added_behind_the_existing_text():
    new = with_keys(PROTECTED.text, "db", {"host_name": "alpha"}, "db-1")
    assert new.text.startswith(FILE.rstrip())
    assert b'host_name = "alpha"' in new.text


def test_the_result_says_that_nobody_would_be_told():
    moved, checked, told = result.summary(DRAFT, PROTECTED.cluster, [], "")
    assert moved == "moved: no data"
    assert checked.endswith("tcp on port 5432")
    assert told.startswith("alerts go to: nobody")
