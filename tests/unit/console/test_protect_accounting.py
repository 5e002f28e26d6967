"""The plan of `holdfast protect` accounts for each file of the service, and each path to it."""

import asyncio
import contextlib
import os
import pwd
import subprocess
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.console.protect import (
    accounting,
    disk_search,
    named_paths,
    preflight,
    processes,
    questions,
)
from holdfast.console.protect.draft import Extra
from holdfast.kinds.setup import Setup
from holdfast.local import mounts, replicas, written
from holdfast.local.places import place_of
from holdfast.recovery.shell.readiness import details, reading
from holdfast.wire.comparisons import Replicas
from holdfast.wire.surveys import Proposal, Surveyed
from tests.unit.console.test_protect import DRAFT, FOUND

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
SERVICE_USER = 471


@pytest.fixture
def disk(tmp_path, monkeypatch):
    """A folder that counts as the host's disk, although it may lie in /tmp."""
    monkeypatch.setattr(written, "CACHES", ())
    monkeypatch.setattr(written, "_MEMORY", ())
    monkeypatch.setattr(written, "LOGS", str(tmp_path / "log"))
    walk = written.walk
    monkeypatch.setattr(written, "walk", lambda enter, top=str(tmp_path): walk(enter, top))
    monkeypatch.setattr(processes, "NEVER_DATA", ("/usr",))
    monkeypatch.setattr(named_paths, "LINK_DEPTH", len(tmp_path.parts) + 2)
    return tmp_path


def make(disk, files):
    for name, content in files.items():
        (disk / name).parent.mkdir(parents=True, exist_ok=True)
        (disk / name).write_bytes(content)


def undecided(found, skip=(), standby=lambda: None):
    """Search the disk. If `standby` changes it, it then stands for the disk of another node."""
    _, tops = disk_search.search(found, skip)
    parts, of_root = replicas.parts(tops), not found.uids
    digests = replicas.digests(sorted(set(parts.values())), skip, of_root=of_root)
    equal = reading.find_replicas(Replicas.of(digests, skip, of_root=of_root)) if standby() else []
    return sorted(disk_search.undecided(tops, parts, set(equal)))


def test_a_binary_log_beside_the_logs_needs_a_decision(disk):
    files = {"db/t": b"", "db/wal/1": b"", "log/db/bin.000001": b"\0", "log/web/a.log": b"GET\n"}
    make(disk, files)
    with contextlib.ExitStack() as opened:
        held = [opened.enter_context((disk / name).open("a")).fileno() for name in files]
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        with subprocess.Popen(["cat"], cwd="/", pass_fds=held, **pipes) as service:
            folders, extras = processes.folders([service.pid])
    assert folders == [f"{disk}/db"]
    account = partial(accounting.account, replace(FOUND, written=[f"{disk}/db"], extras=extras))

    plan = account([f"{disk}/db"], [])
    assert plan.staying == [f"{disk}/log/web: logs"]
    (question,) = plan.undecided
    assert f"`--data {disk}/log/db`" in question
    assert question.endswith(f"`--leave {disk}/log/db`")
    assert not account([f"{disk}/db", f"{disk}/log/db"], []).undecided
    left = account([f"{disk}/db"], [f"{disk}/log/db"])
    assert (left.undecided, left.staying[0]) == ([], f"{disk}/log/db, as you asked")


def test_data_in_a_containers_own_layer_is_not_covered_by_a_folder_of_that_name():
    found = replace(FOUND, extras=[Extra("/srv/db", "data", "/srv/db/file", "shop-db-1")])
    (question,) = accounting.account(found, ["/srv/db"], []).undecided
    assert question.startswith("/srv/db in the container shop-db-1 would stay")
    assert not accounting.account(found, [], ["/srv/db"]).undecided


@needs_root
def test_files_that_are_not_open_are_found_by_their_owner_and_by_the_settings(disk, monkeypatch):
    settings_ = f"# dir {disk}/example\ndir {disk}/store/\nroot {disk}/pages;\n"
    names = ("store/old", "pages/a", "example/old", "www/uploads/2026/a", "others/a")
    make(disk, {"etc/shop.conf": settings_.encode(), **dict.fromkeys(names, b"x")})
    owned = ("store", "example", "www/uploads", "www/uploads/2026", "www/uploads/2026/a")
    for name in owned:
        os.chown(disk / name, SERVICE_USER, 0)

    async def setup_of(_):
        return Setup([str(disk / "etc")], {}, [])

    monkeypatch.setattr(accounting, "setup_of", setup_of)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, user=SERVICE_USER) as service:
        found = replace(FOUND, written=[], pids=[service.pid])
        whole = asyncio.run(accounting.completed(found, []))
        left = asyncio.run(accounting.completed(found, [f"{disk}/store", f"{disk}/www"]))
    assert whole.written == [f"{disk}/store"]
    assert left.written == []
    os.utime(disk / "www/uploads/2026/a", (1, 1))
    assert undecided(whole) == [Extra(f"{disk}/www/uploads", "data", f"{disk}/www/uploads/2026/a")]
    assert undecided(left, skip=[f"{disk}/www"]) == []


@needs_root
def test_a_service_of_root_has_the_files_in_its_folders_that_a_standby_lacks(disk, monkeypatch):
    make(disk, dict.fromkeys(("app/code/main", "app/state/old", "others/now"), b"x"))
    os.utime(old := disk / "app/state/old", (1, 1))

    async def setup_of(_):
        return Setup([], {}, [])

    monkeypatch.setattr(accounting, "setup_of", setup_of)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, cwd=disk / "app") as service:
        found = asyncio.run(accounting.completed(replace(FOUND, pids=[service.pid]), []))
    extras = undecided(found, standby=lambda: old.write_bytes(b"y"))
    assert extras == [Extra(f"{disk}/app/state", "data", str(old))]


@needs_root
def test_programs_that_every_node_has_need_no_decision_but_uploads_beside_them_do(disk):
    modules = [f"shop/modules/{number}/index.js" for number in range(3)]
    others = ("shop/main", "shop/.git/HEAD", "shop/.git/index", "shop/up/a")
    make(disk, dict.fromkeys((*modules, *others), b"x"))
    for path in (disk / "shop", *(disk / "shop").rglob("*")):
        os.chown(path, SERVICE_USER, 0)
    found = replace(FOUND, uids=frozenset([SERVICE_USER]))

    def without_uploads():
        (disk / "shop/up/a").unlink()
        return (disk / "shop/.git/index").write_bytes(b"another clone")

    extras = undecided(found, standby=without_uploads)
    assert extras == [Extra(f"{disk}/shop/up", "data", f"{disk}/shop/up/a")]


def test_a_search_that_has_run_out_of_time_needs_a_decision():
    (question,) = accounting.account(replace(FOUND, unsearched="/srv/big"), [], []).undecided
    assert "/srv/big" in question


@pytest.mark.parametrize("part", ["/etc/passwd", "/etc/", "/", "/usr"])
def test_a_node_compares_no_file_of_the_system(part):
    assert replicas.digest(part, [], of_root=True) == ""


def test_a_link_that_only_this_node_has_is_refused_with_its_cure(disk):
    make(disk, {"srv/shop/db/orders": b"", "lib/other/a": b""})
    (disk / "lib/shop").symlink_to("../srv/shop")
    (disk / "srv/shop/db/own").symlink_to(".")
    data, alias = f"{disk}/srv/shop/db", f"{disk}/lib/shop/db"
    found = replace(FOUND, named=[f"{data}/own/orders", f"{disk}/lib/other", "/"])
    aliases = accounting.aliases(found, [data], [])
    assert aliases == {alias: data}
    assert (
        accounting.aliases(replace(found, named=[f"{alias}/own"], contained=True), [data], [])
        == aliases
    )
    assert not accounting.aliases(found, [data], [f"{disk}/lib/shop"])
    assert not accounting.aliases(found, [data], [alias])

    def problems():
        proposal = Proposal(service=FOUND.service, places=[alias, data])
        answer = Surveyed(details=details.read(proposal, Setup([], {}, [])))
        return list(preflight.of_aliases(DRAFT, dict.fromkeys(DRAFT.nodes, answer), aliases))

    assert not problems()
    (disk / "lib/shop").unlink()
    (disk / "lib/shop").mkdir()
    (problem,) = problems()
    subprocess.run(["sh", "-c", problem.split("`")[1]], check=True)
    assert not problems()


def test_a_bind_mount_leads_to_the_same_place_as_its_source():
    table = mounts.parse(
        "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n2 1 8:2 / /none/disk rw - ext4 /dev/sda2 rw\n"
        "3 1 8:2 /app /none/app rw - ext4 /dev/sda2 rw"
    )
    assert place_of("/none/app/db", table) == place_of("/none/disk/app/db", table) == "8:2:/app/db"
    assert place_of("/none/db", table) == "8:1:/none/db"


def test_links_are_followed_within_the_hosts_root(tmp_path):
    (tmp_path / "srv").mkdir()
    for link, target in {"data": "/srv/up/x", "srv/up": "../srv/./b", "loop": "/loop"}.items():
        (tmp_path / link).symlink_to(target)
    assert place_of("/data/../y", [], str(tmp_path)) == ":/srv/b/y"
    assert place_of("/loop", [], str(tmp_path)) == ""


@pytest.mark.parametrize(
    ("answer", "prefix", "folders"),
    [
        ("test ! -f {0}/a/%f && {0}/run.sh %p host:{0}/b\n\n", "", ["a"]),
        ("log_bin_basename\t{0}/a/bin\ninnodb_undo_directory\t./\n", "", ["a"]),
        ("queue_directory = {0}/a\nvirtual_mailbox_base =\n", "", ["a"]),
        ("\tlog file = {0}/b/log\n\tpath = {0}/a/our files\n", "path =", ["a", "a/our files"]),
    ],
)
def test_a_servers_answer_names_folders(disk, answer, prefix, folders):
    make(disk, dict.fromkeys(("a/our files/x", "b/x", "run.sh"), b""))
    (disk / "run.sh").chmod(0o755)
    found = map(accounting._folder_of, questions.paths_in(answer.format(disk), prefix))
    assert sorted(set(found) - {""}) == [f"{disk}/{name}" for name in folders]


def test_a_server_that_does_not_answer_is_named(tmp_path):
    (tmp_path / "postgres").write_bytes(Path("/bin/cat").read_bytes())
    (tmp_path / "postgres").chmod(0o755)
    pipe = subprocess.PIPE
    with subprocess.Popen([tmp_path / "postgres"], bufsize=0, stdin=pipe, stdout=pipe) as server:
        server.stdin.write(b"\n")  # Popen may return before the process has its name
        assert server.stdout.readline()
        paths, (failure,) = questions.ask([server.pid, os.getpid()])
    assert paths == []
    assert failure.startswith(f"postgres did not say where its data is ({tmp_path}/psql: ")


def test_ids_have_their_names_unless_they_are_a_containers():
    daemon = pwd.getpwnam("daemon")
    found = replace(FOUND, uids=frozenset([daemon.pw_uid]))
    owners = accounting.owners(found, [0, 54_321, 65_534], [0])
    assert owners == ({"daemon": daemon.pw_uid}, {"daemon": daemon.pw_gid})
    assert accounting.owners(replace(found, contained=True), [1], [1]) == ({}, {})


NAME = st.text("abcXYZ019_-", min_size=1, max_size=8)
PATH = st.lists(NAME, min_size=1, max_size=4).map(lambda names: "/" + "/".join(names))
FORMS = ("dir {}", "dir={}", "root {};", 'a "{}/"', "a = '{}'  # b", "cp %p {}/%f", "--a={}")


@settings(derandomize=True, max_examples=100)
@given(PATH, st.sampled_from(FORMS), st.sampled_from(["\n", "\r\n"]), st.text(max_size=40))
def test_a_path_is_found_however_a_setting_is_written(path, form, end, noise):
    line = form.format(path)
    found = named_paths.in_text(f"{noise}{end}\t{line}{end}", templates=True)
    assert path in found
    assert (path in named_paths.in_text(line)) == ("%f" not in form)
    assert all(one == os.path.normpath(one) and one.isprintable() for one in found)
    assert not named_paths.in_text(f"  # {line}{end}; {line}{end}url http://host{path}")
