"""The translation of ids for the kind `folders`, and what a node is told that lacks something."""

import random

import pytest

from holdfast.kinds import registry
from holdfast.kinds.filesystem import needs
from holdfast.kinds.filesystem.task import Problem
from holdfast.kinds.folders import ids
from holdfast.kinds.folders.section import FoldersResource
from holdfast.kinds.folders.task import LAST_ID


def two_hosts(seed):
    draw, pool = random.Random(seed), [*range(1, 9), LAST_ID]
    names = "abcdef"[: draw.randrange(7)]
    return [dict(zip(names, draw.sample(pool, len(names)), strict=True)) for _ in range(2)]


def test_the_map_gives_each_name_its_id_and_loses_no_other():
    for seed in range(300):
        volume, node = two_hosts(seed)
        moved = ids.permutation(ids.paired("user", volume, node))
        assert moved.keys() <= {*volume.values(), *node.values()}
        lines = ids.extents(moved)
        for side in (0, 1):  # the kernel demands that neither side overlaps
            end = 0
            for line in sorted(lines, key=lambda one: one[side]):
                assert line[side] == end, seed
                end += line[2]
            assert end == LAST_ID + 1
        for one in (*range(12), LAST_ID):
            (found,) = (to + one - at for at, to, count in lines if at <= one < at + count)
            assert found == moved.get(one, one)
        assert {name: moved.get(one, one) for name, one in volume.items()} == node


def test_a_run_of_shifted_ids_takes_one_line():
    moved = ids.permutation({one: one + 1 for one in range(1000, 1500)})
    assert ids.extents(moved)[1:3] == [(1000, 1001, 500), (1500, 1000, 1)]


def test_two_names_may_share_an_id_only_on_both_sides():
    assert ids.paired("user", {"a": 5, "b": 5}, {"a": 6, "b": 6}) == {5: 6}
    shared, apart = {"a": 5, "b": 5}, {"a": 5, "b": 6}
    for volume, node in ((shared, apart), (apart, shared)):
        with pytest.raises(Problem, match="the users a and b"):
            ids.paired("user", volume, node)


@pytest.mark.parametrize(("volume", "node"), [(0, 5), (5, 0)])
def test_root_is_never_translated(volume, node):
    with pytest.raises(Problem, match="id 0"):
        ids.paired("user", {"a": volume}, {"a": node})


def test_renumbering_never_gives_two_accounts_one_id():
    for seed in range(300):
        volume, node = two_hosts(seed)
        volume.pop("a", None)  # an account that has no data may hold a wanted id
        now = dict(node)
        for name, old, new in ids.moves(volume, node):
            assert (now[name], new in now.values()) == (old, False)
            now[name] = new
        assert volume.items() <= now.items()


async def test_a_node_that_lacks_a_name_is_told_the_command():
    def config(**keys):
        return FoldersResource(store="/store", paths=["/srv/a"], **keys)

    assert await registry.missing(config(users={"root": 0}, groups={"root": 0})) == ""
    said = await registry.missing(config(users={"no such": 61000}))
    assert "`useradd -u 61000 'no such'`" in said
    assert "`groupadd --system no-such`" in await registry.missing(config(groups={"no-such": 0}))


def test_one_command_installs_all_that_a_volume_needs(monkeypatch, tmp_path):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(needs, "PATH", str(tmp_path))
    for program in ("mount", "blkid", "losetup"):
        (tmp_path / program).touch(mode=0o755)
    assert needs.for_new_volume("xfs", "rsync") == (
        "nbdfuse, fusermount3, mkfs.xfs, rsync are not installed: run `apt-get install fuse3 "
        "libnbd-bin rsync xfsprogs`, or `dnf install fuse3 nbdfuse rsync xfsprogs`"
    )
