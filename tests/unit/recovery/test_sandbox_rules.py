"""The decisions of a rehearsal's sandbox that need no root."""

import os
import random

import pytest

from holdfast.config.load import load
from holdfast.local import mounts
from holdfast.recovery.rehearsal import disks, needs, plan, traces, tree, verdict
from holdfast.recovery.rehearsal.plan import Cannot, Plan
from holdfast.recovery.rehearsal.verdict import Failed
from tests.support.cluster_file import write_cluster_file

TABLE = mounts.parse("""\
1 0 8:1 / / rw - ext4 /dev/sda1 rw
2 1 0:5 / /run rw - tmpfs tmpfs rw
3 1 8:2 / /var rw - xfs /dev/sda2 rw
4 1 0:9 / /tmp rw - tmpfs tmpfs rw
5 1 8:16 / /srv/san rw - ext4 /dev/sdb rw
6 3 8:16 /mail /var/mail rw - ext4 /dev/sdb rw
7 1 0:40 / /home rw - nfs4 filer:/home rw
8 1 8:32 / /opt rw - ext4 /dev/sdc rw
9 3 0:41 / /var/lib/docker/overlay2/a/merged rw - overlay overlay rw
10 1 43:0 / /mnt rw - ext4 /dev/nbd0 rw
""")


@pytest.mark.parametrize("scripted", [False, True])
def test_no_overlay_keeps_a_file_system_of_a_group_mounted(scripted):
    kept, left = tree.chosen(TABLE, ["/srv/san"], ["/var"], scripted=scripted)
    assert [one.point for one in kept] == ["/", *["/opt"] * (not scripted), "/tmp", "/var"]
    assert left == ["/home", "/mnt", *["/opt"] * scripted, "/var/mail"]


def test_the_pool_of_the_root_stays_and_what_a_program_may_have_mounted_does_not():
    table = mounts.parse("""\
1 0 0:30 / / rw - zfs rpool/ROOT rw
2 1 0:31 / /var/lib rw - zfs rpool/var rw
3 1 0:32 / /srv/san rw - zfs san/data rw
4 1 7:0 / /opt/image ro - squashfs /dev/loop0 ro
5 1 7:1 / /snap/core/1 ro - squashfs /dev/loop1 ro
""")
    kept, left = tree.chosen(table, [], [], scripted=True)
    assert [one.point for one in kept] == ["/", "/snap/core/1", "/var/lib"]
    assert left == ["/opt/image", "/srv/san"]


def test_no_link_leads_out_of_the_root(tmp_path, monkeypatch):
    monkeypatch.setattr(plan, "FOLDER", tmp_path)
    sandbox, draw = Plan(id="run"), random.Random(1)
    (sandbox.root / "var").mkdir(parents=True)
    links = {"var/run": "/run", "up": "../../..", "var/here": ".", "loop": "loop"}
    for name, target in links.items():
        (sandbox.root / name).symlink_to(target)
    assert sandbox.outside("/var/here/run/a") == sandbox.root / "run/a"
    with pytest.raises(OSError, match="levels"):
        sandbox.outside("/loop")
    for _ in range(300):
        words = draw.choices(["var", "run", "up", "here", "..", ".", ""], k=6)
        found = sandbox.outside("/".join(words))
        assert found.is_relative_to(sandbox.root)
        assert os.path.realpath(found) == str(found)


def test_one_used_volume_is_enough_and_the_others_are_named():
    assert verdict.judge_use({"a": True, "b": False}, "/srv", "db") == ["the data on volume b"]
    with pytest.raises(Cannot, match="too many files"):
        verdict.judge_use({"a": None}, "/srv", "db")


def test_a_group_that_lacks_the_group_it_requires_has_not_failed():
    error = Failed("web", "web does not start")
    assert verdict.failure(error, [], "", "beta", []).outcome == "failed"
    assert verdict.failure(error, [], "", "beta", ["db"]).outcome == "cannot"
    for kind, outcome in ((verdict.Differs, "cannot"), (Failed, "failed")):
        error = kind("web", "web lacks a port", cure="a cure of its own")
        assert verdict.failure(error, [], "", "beta", ["db"]).outcome == outcome


@pytest.mark.parametrize(
    ("line", "outcome"),
    [
        ('cannot load certificate "/mnt/tls/shop.pem"', "cannot"),
        ("no such folder: /mnt", "cannot"),
        ("cannot open /mnt-old/a or /srv/mnt/a", "failed"),
        ("start -D /mnt/shop: no /mnt/shop/home/a", "failed"),
        ("/mnt/shop/a needs /mnt/shopping", "cannot"),
    ],
)
def test_a_group_that_misses_a_file_system_that_was_left_out_has_not_failed(line, outcome):
    error = Failed("web", "web does not start")
    result = verdict.failure(error, [line], "", "beta", [], ["/home", "/mnt"], ["/mnt/shop"])
    assert result.outcome == outcome


def test_a_view_that_is_closed_under_its_mount_cannot_panic_the_node():
    for configured in ("", "noatime,errors=panic"):
        assert disks.mount_options(configured, "ext4") == "strictatime,nodev,errors=remount-ro"
    assert disks.mount_options("noatime,uquota", "xfs") == "uquota,strictatime,nodev,nouuid"


def test_the_tail_of_a_log_has_only_new_text(tmp_path):
    (log := tmp_path / "a.log").write_bytes(b"old\nnew \xff\r\n\n")
    assert traces.tail(log, 4) == ["new \ufffd"]
    log.write_bytes(b"a page\0of a database")
    assert traces.tail(log) == []


@pytest.mark.parametrize(
    ("section", "reason"),
    [
        ('kind = "filesystem", device = "/dev/disk/by-id/a", mountpoint = "/srv/a"', "a disk or"),
        ('kind = "ocf", agent = "LVM-activate", parameters = { vgname = "a" }', "its agent acts"),
        ('kind = "systemd", unit = "nfs-server"', "its unit acts"),
    ],
)
async def test_what_would_reach_beyond_the_sandbox_is_refused(tmp_path, section, reason):
    group = f'[groups.shop]\nnodes = ["alpha"]\nresources.one = {{ {section} }}\n'
    cluster = load(write_cluster_file(tmp_path, [], extra=group))
    result = await needs.refusal(cluster, "shop", "alpha")
    assert result.outcome == "cannot"
    assert result.reason.startswith(f"one: {reason}")
    assert result.cure
