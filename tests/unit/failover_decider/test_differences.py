"""Which differences between a group's nodes are reported, from real files."""

import shutil

import msgspec
import pytest

from holdfast.failover_decider.core import differences
from holdfast.recovery.shell.readiness import reading, settings
from holdfast.structs import replace
from holdfast.wire import MAX_MESSAGE_BYTES, Begun, Refused
from holdfast.wire.comparisons import LINK, PACKAGE, Compared, Described, Setting, Settings
from tests.support.decider_world import World, cluster

HOSTS = ["alpha", "beta", "gamma", "10.0.0.1", "10.0.0.2"]


class Nodes:
    """Each node has a folder as its /etc, and a file of accepted differences."""

    def __init__(self, folder):
        self.folder, self.others = folder, {"alpha": {}, "beta": {}}
        self.accepted = []
        for node in self.others:
            (folder / node).mkdir()
            self.append(node, "main.cf", f"myhostname = {node}")
            self.append(node, "pg_hba.conf", "reject\ntrust")

    def append(self, node, name, text):
        with (self.folder / node / name).open("a") as file:
            file.write(f"{text}\n")

    def described(self, node):
        etc = str(self.folder / node)
        files = reading.read_files([etc], reading.Task(moving=[], own=[f"{etc}/own"], hosts=HOSTS))
        named = {path.removeprefix(etc): one for path, one in files.digests.items()}
        resources = {"mail": Settings(named | self.others[node], files.complete)}
        return Described(resources=resources, accepted=self.accepted if node == "beta" else [])

    def compare(self, owner="alpha", standby="beta", *, accept=False):
        nodes = {node: self.described(node) for node in self.others}
        self.accepted = differences.accepted(nodes, everything=accept)
        return differences.of_standby(nodes, owner, standby, self.accepted)


@pytest.fixture
def nodes(tmp_path):
    return Nodes(tmp_path)


def test_a_host_name_is_no_difference_and_hides_none(nodes):
    assert nodes.compare() == nodes.compare("beta", "alpha") == ""
    nodes.append("alpha", "main.cf", "relayhost = mail")
    assert nodes.compare() == nodes.compare() == "beta differs from alpha in /main.cf"
    nodes.append("beta", "main.cf", "relayhost = mail")
    assert nodes.compare() == ""


def test_the_order_of_lines_counts(nodes):
    assert nodes.compare() == ""
    (nodes.folder / "beta/pg_hba.conf").write_text("trust\nreject\n")
    assert nodes.compare() == "beta differs from alpha in /pg_hba.conf"


def test_what_is_accepted_is_reported_again_when_it_changes(nodes):
    nodes.compare()
    nodes.append("alpha", "id.cnf", "server_id = 1")
    assert nodes.compare() == "beta differs from alpha in /id.cnf (missing on beta)"
    nodes.append("beta", "id.cnf", "server_id = 2")
    assert nodes.compare(accept=True) == nodes.compare() == ""
    nodes.append("beta", "id.cnf", "read_only = 1")
    assert nodes.compare() == "beta differs from alpha in /id.cnf"


@pytest.mark.parametrize("name", ["own", "main.cf.db", "main.cf~", "main.cf.dpkg-dist"])
def test_generated_files_and_those_of_local_data_are_not_compared(nodes, name):
    nodes.compare()
    nodes.append("alpha", name, "anything")
    assert nodes.compare() == ""


def test_another_version_or_a_missing_link_is_never_normal(nodes):
    nodes.others["alpha"] = {f"{PACKAGE}db": Setting("2"), f"{LINK}/db": Setting("/srv/db")}
    nodes.others["beta"] = {f"{PACKAGE}db": Setting("1")}
    assert nodes.compare() == (
        "beta differs from alpha in the link /db (missing on beta), "
        "the package db (2 on alpha, 1 on beta)"
    )


@pytest.mark.parametrize(
    ("ours", "theirs", "is_accepted"),
    [
        ("bind 10.0.0.1:80", "bind 10.0.0.2:80", True),
        ("password = abc", "password = xyz", True),
        ("$db_key = 'a';", "$db_key = 'b';", True),
        ("id 9f86d081884c7d65", "id 60303ae22b998861", True),
        ("# made on Monday", "", True),
        ("server app 10.0.0.7", "server app 10.0.0.8", False),
        ("proxy_pass shop;", "proxy_pass blog;", False),
        ("ssl_key = /etc/a.key", "ssl_key = /etc/b.key", False),
        ("password = abc", "", False),
        ("listen_addresses = '*'", "#listen_addresses = 'localhost'", False),
    ],
)
def test_the_first_comparison_accepts_only_names_and_secrets(nodes, ours, theirs, is_accepted):
    nodes.append("alpha", "main.cf", ours)
    nodes.append("beta", "main.cf", theirs)
    assert [nodes.compare() == "" for _ in range(2)] == [is_accepted] * 2
    assert nodes.compare(accept=True) == nodes.compare() == ""


def test_what_an_earlier_version_has_accepted_unasked_is_reported_but_not_overwritten(nodes):
    for node in ("alpha", "beta"):
        nodes.append(node, "main.cf", f"relayhost = {len(node)}")
        nodes.append(node, f"{len(node)}.cf", "a = b")
    now = {node: nodes.described(node) for node in nodes.others}
    earlier = {
        node: Described(
            resources={
                "mail": Settings(
                    {k: Setting(v.value, v.lines) for k, v in one.resources["mail"].named.items()}
                )
            }
        )
        for node, one in now.items()
    }
    nodes.accepted = differences.accepted(earlier, everything=False)
    assert differences.of_standby(earlier, "alpha", "beta", nodes.accepted) == ""
    assert nodes.compare()
    found = differences.with_files(now, "alpha", "beta", nodes.accepted)
    assert (found.files, found.own_files) == (["/5.cf"], ["/4.cf", "/main.cf"])


def test_other_permissions_are_a_difference_from_the_start(nodes):
    (nodes.folder / "beta/pg_hba.conf").chmod(0o400)
    assert nodes.compare() == "beta differs from alpha in the permissions of /pg_hba.conf"


def test_a_new_node_changes_nothing_for_the_others(nodes):
    nodes.compare()
    nodes.append("alpha", "main.cf", "relayhost = mail")
    shutil.copytree(nodes.folder / "alpha", nodes.folder / "gamma")
    (nodes.folder / "gamma/main.cf").write_text("myhostname = gamma\nrelayhost = mail\n")
    nodes.others["gamma"] = {}
    assert nodes.compare("alpha", "gamma") == ""
    assert nodes.compare() == "beta differs from alpha in /main.cf"


def test_a_node_that_could_not_be_read_is_neither_alike_nor_accepted(nodes):
    found = {"alpha": nodes.described("alpha"), "beta": Described()}
    assert differences.accepted(found, everything=True) == []
    assert differences.of_standby(found, "alpha", "beta", []) is None
    assert differences.of_standby({"beta": found["alpha"]}, "alpha", "beta", []) is None


def test_many_files_fit_into_a_message_and_those_left_out_are_not_missing():
    def described(count, value):
        named = {f"/etc/{'x' * 90}/{n:04}": Setting(value, 2**50) for n in range(count)}
        many = {f"unit{n}": Settings(named) for n in range(4)}
        return Described(resources=settings.fitting(many), accepted=["12345678"] * 1500)

    nodes = {"alpha": described(300, "a"), "beta": described(300, "b" * 64)}
    said = differences.of_standby(nodes, "alpha", "beta", [])
    assert "missing" not in said
    assert len(said) < 400
    assert len(msgspec.json.encode(nodes["beta"])) < MAX_MESSAGE_BYTES


async def test_a_leader_that_has_not_heard_of_an_acceptance_does_not_undo_it(tmp_path):
    (tmp_path / "groups").mkdir()
    for accepted in (["a"], [], ["b"]):
        await settings.keep(tmp_path, Compared(group="g", boot="b", accepted=accepted, differs=""))
    assert (tmp_path / "groups/g.accepted").read_text() == '["b","a"]'


def test_a_group_without_failures_can_be_cleared_while_a_standby_differs():
    world = World(cluster())
    world.run(10.0)
    assert isinstance(world.clear("group", "g0"), Refused)
    reports = world.hosts["beta"].groups
    reports["g0"] = replace(reports["g0"], differs="beta differs from alpha in /main.cf")
    world.run(5.0)
    assert isinstance(world.clear("group", "g0"), Begun)
    assert (world.record().owner, world.record().epoch) == ("alpha", 1)
