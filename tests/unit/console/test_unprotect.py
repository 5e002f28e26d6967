"""`holdfast unprotect`: its plan, its refusals, its cluster files, and what each node releases."""

from dataclasses import replace

import pytest

from holdfast.config import live
from holdfast.console.protect.draft import appended, as_new
from holdfast.console.unprotect import plan as plans
from holdfast.console.unprotect.plan import Local, Plan
from holdfast.errors import HoldfastError
from holdfast.kinds import changed_settings
from holdfast.kinds.container import policies
from holdfast.kinds.container.models import Container, HostConfig, RestartPolicy
from holdfast.kinds.folders.task import Returnable
from holdfast.kinds.systemd.manager import Unit
from holdfast.kinds.systemd.release import stands_for
from holdfast.recovery.shell.releases import due
from holdfast.wire import GroupStatus, NodeStatus, StatusReply

BASE = b"""# The operator's comment.
[cluster]
name = "shop"
voters = ["alpha", "beta", "witness"]
fencing = "lease-only"
[nodes.alpha]
address = "10.0.0.1"
[nodes.beta]
address = "10.0.0.2"
[witnesses.witness]
address = "10.0.0.3"

[groups.web]
nodes = ["alpha", "beta"]
resources.php = {kind = "systemd", unit = "php-fpm"}
resources.wiki = {kind = "container", name = "wiki", local_data = true}
"""
VOLUME = """[volumes.db]
driver = "replicated"
size = "1GiB"
members.alpha = {path = "/var/lib/holdfast-volumes/db.raw", port = 7801}
members.beta = {path = "/var/lib/holdfast-volumes/db.raw", port = 7801}
"""
GROUP = """[groups.db]
nodes = ["alpha", "beta"]
[groups.db.resources.address]
kind = "address"
address = "10.0.0.10/24"
[groups.db.resources.volume]
kind = "volume"
volume = "db"
[groups.db.resources.filesystem]
kind = "filesystem"
volume = "db"
mountpoint = "/var/lib/holdfast-mounts/db"
type = "ext4"
[groups.db.resources.folders]
kind = "folders"
store = "/var/lib/holdfast-mounts/db"
paths = ["/srv/db"]
[groups.db.resources.db]
kind = "systemd"
unit = "db.service"
checks = [{kind = "tcp", host = "10.0.0.10", port = 5432}]
"""
FILE = appended(BASE, f"{VOLUME}\n{GROUP}").text
MOUNTED = Local(measured=Returnable(used={"/srv/db": 1 << 30}, files=9, changing=0, problems=[]))


def planned(text=FILE, group="db", owner="alpha", down=(), local=MOUNTED):
    cluster = as_new(text).cluster
    nodes = [
        NodeStatus(
            node=name,
            state="dead" if name in down else "alive",
            boot=name,
            silent_for=0,
            lease_valid=True,
            term=1,
            signals=[],
        )
        for name in cluster.nodes
    ]
    runs = GroupStatus(group=group, owner=owner, epoch=1, phase="", reported="", reason="")
    status = StatusReply(cluster="shop", leader="alpha", leader_term=1, nodes=nodes, groups=[runs])
    parts = plans.parts_of(cluster, group)
    return Plan(
        text=text,
        cluster=cluster,
        status=status,
        group=group,
        node="alpha",
        parts=parts,
        local=local,
    )


def said(plan):
    assert not list(plans.problems(plan))
    return "\n".join([*plans.sentences(plan), *plans.warnings(plan)])


def test_the_plan_names_the_downtime_the_address_the_other_nodes_and_what_is_kept():
    text = said(planned(down=["beta"]))
    for words in (
        "/srv/db gets its present data from the volume: 1 GiB",
        "estimated downtime: 5 s",
        "10.0.0.10/24 is removed at the end: clients must then use 10.0.0.1,",
        "on beta, db.service is unblocked and disabled",
        "beta is down",
        "stays on beta; to delete it afterwards: rm /var/lib/holdfast-volumes/db.raw",
    ):
        assert words in text
    assert "switchover" not in text
    assert "a switchover to alpha comes first" in said(planned(owner="beta", local=Local()))
    tight = Local(prospect=Returnable(used={}, files=0, changing=0, problems=[], free=1 << 20))
    assert "may not fit" in said(planned(owner="beta", local=tight))
    assert "started on alpha first" in said(planned(owner=None, local=Local()))


def test_the_plan_of_a_group_without_a_volume_says_what_starts_at_boot():
    local = Local(policies={"wiki": "on-failure:3", "cache": "no"}, not_at_boot=["php-fpm.service"])
    text = said(planned(group="web", local=local))
    for words in (
        "no downtime",
        "wiki gets its restart policy back: on-failure:3",
        "no earlier restart policy of cache is known",
        "`systemctl enable php-fpm.service`",
        "they keep the restart policy `no`",
    ):
        assert words in text
    text = said(planned(group="web", owner="beta", local=local))
    assert "no downtime" not in text
    assert "`local_data` on beta does not come along" in text


@pytest.mark.parametrize(
    ("old", "new", "words"),
    [
        ("[groups.web]\n", '[groups.web]\nrequires = ["db"]\n', "groups.web.requires"),
        ("[groups.db]\n", "[groups.db]\nenabled = false\n", "disabled"),
        ('db]\nnodes = ["alpha", ', "db]\nnodes = [", "run this on beta"),
        ("/var/lib/holdfast-mounts/db", "/srv/disk", "`filesystem` brings data"),
        ('"systemd"\nunit = "db.service"', '"process"\ncommand = ["/bin/db"]', "`db` is a process"),
    ],
)
def test_what_cannot_be_returned_is_refused_with_the_cause(old, new, words):
    text = FILE.replace(old.encode(), new.encode())
    assert text != FILE
    assert words in "\n".join(plans.problems(planned(text)))


def test_so_are_an_unknown_group_a_silent_node_and_a_full_disk():
    with pytest.raises(HoldfastError, match="no such group"):
        planned(group="shop")
    assert "beta does not answer" in next(plans.problems(replace(planned(), outdated=["beta"])))
    full = Local(measured=Returnable(used={}, files=0, changing=0, problems=["make room"]))
    assert list(plans.problems(planned(local=full))) == ["make room"]


def test_an_unmanaged_service_is_not_taken_for_one_whose_data_has_returned():
    text = FILE.replace(b'db]\nnodes = ["alpha", "beta"]', b'db]\nnodes = ["alpha"]')
    by_hand = planned(text + b"managed = false\n", owner=None, local=Local())
    ours = planned().files.alone(managed=False).text
    for plan in (by_hand, planned(ours)):
        assert "its data is on the volume" in next(plans.problems(plan))
    assert "does not manage it now" in said(planned(ours, local=Local()))


def test_each_step_resumes_to_the_same_files_and_the_last_leaves_no_trace():
    def steps(files):
        made = files.alone(), files.alone(managed=False), files.removed(["beta"])
        return [one.cluster for one in made]

    first = planned().files
    assert steps(planned(first.alone().text).files) == steps(first)
    for step in (first.alone(), first.alone(managed=False), first.removed(["beta"])):
        resumed = planned(step.text, local=Local())
        assert resumed.others == ["beta"]
        assert resumed.files.removed(["beta"]).cluster == first.removed(["beta"]).cluster
        assert resumed.files.removed(None).text == BASE
    before, alone = (one.groups["db"].resources for one in (planned().cluster, steps(first)[0]))
    assert [(n, one.ending()) for n, one in alone.items()] == [
        (n, one.ending()) for n, one in before.items()
    ]


def test_a_move_that_protect_has_not_made_keeps_its_keys():
    keys = b'paths = ["/srv/db"]\nmoving_from = "alpha"\nmove_id = "first"'
    files = planned(FILE.replace(b'paths = ["/srv/db"]', keys)).files
    for unmoved, origin in ((True, "alpha"), (False, None)):
        folders = files.alone(unmoved=unmoved).cluster.groups["db"].resources["folders"]
        assert folders.moving_from == origin


def test_a_node_releases_only_a_removed_group_and_nothing_that_is_protected_again():
    files = planned().files
    for step in (files.alone(), files.alone(managed=False), files.removed(None)):
        assert due(step.cluster, "beta") == {}
    removed = files.removed(["beta"])
    assert due(removed.cluster, "alpha") == {}
    assert [one.__struct_config__.tag for one in due(removed.cluster, "beta")["db"]] == [
        "folders",
        "systemd",
    ]
    assert due(appended(removed.text, f"{VOLUME}\n{GROUP}").cluster, "beta") == {}
    renamed = f"{VOLUME}\n{GROUP.replace('groups.db', 'groups.other')}"
    assert due(appended(removed.text, renamed).cluster, "beta") == {"db": []}


def test_the_removal_of_the_volume_restarts_no_service():
    files = (planned().cluster, planned().files.removed(None).cluster)
    before, after = (live.read_at_start(one, "beta", "storage_replication") for one in files)
    assert live.needing_restart(before, after) == []


def test_only_a_unit_that_starts_nothing_else_is_disabled_with_the_service():
    one, two = "postgresql@15-main.service", "postgresql@15-other.service"
    state = dict.fromkeys(("loaded", "active", "sub", "enabled", "invocation", "cgroup"), "")
    unit = Unit(**state, result="", job=False, parts=(one, two), commands=(("/bin/true",),))
    assert stands_for(replace(unit, wants=(one,)), [one])
    assert not stands_for(replace(unit, wants=(one, two)), [one])
    assert not stands_for(replace(unit, wants=(one,), commands=(("/bin/backup",),)), [one])
    assert not stands_for(replace(unit, wants=(one,), commands=()), [one]), "a target"


def test_a_container_gets_the_policy_that_was_noted_for_it(tmp_path, monkeypatch):
    def container(id, policy, retries=0):
        config = HostConfig(restart_policy=RestartPolicy(policy, retries))
        return Container(id=id, name="/wiki", host_config=config)

    def earlier(one):
        return str(policies.earlier([one])["wiki"])

    monkeypatch.setenv("HOLDFAST_STATE", str(tmp_path))
    (tmp_path / "recovery").mkdir()
    found = container("1", "on-failure", 3)
    policies.note(found, policies.present(found))
    assert changed_settings.read(policies.Policy, "wiki")
    assert earlier(container("1", "no")) == "on-failure:3"
    assert earlier(container("1", "always")) == "always", "the operator has set one meanwhile"
    assert earlier(container("2", "no")) == "no", "it was made anew, without a policy"
