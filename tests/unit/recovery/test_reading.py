"""The program that reads configuration files and links for the readiness of a group."""

import os

from hypothesis import given, seed
from hypothesis import strategies as st

from holdfast.local import file_trees
from holdfast.recovery.shell.readiness import reader
from holdfast.recovery.shell.readiness.reading import Files, ReadFiles

PATHS = st.lists(st.sampled_from(["a", "b", "c", "..", "."]), min_size=1, max_size=4).map("/".join)


async def test_links_to_a_volume_are_found_and_nothing_on_it_is_read(tmp_path):
    etc, volume = tmp_path / "etc", tmp_path / "volume"
    for folder in (etc, volume):
        folder.mkdir()
    (volume / "moved.conf").write_text("on the volume")
    (etc / "moved.conf").symlink_to(volume / "moved.conf")
    (etc / "loop").symlink_to(".")
    os.mkfifo(etc / "pipe")
    (tmp_path / "data").symlink_to("volume")
    (etc / os.fsdecode(b"\x1b\xff.conf")).write_text(f"dir {tmp_path}/data/db\nlog {etc}/loop/x")
    task = ReadFiles(moving=[str(volume)], own=[], paths={"db": [str(etc)]})
    found = (await reader.run(task, dict[str, Files]))["db"]
    assert list(found.digests) == [f"{etc}/??.conf"]
    assert found.links == {f"{tmp_path}/data": str(volume)}


@seed(1)
@given(first=PATHS, second=PATHS, path=PATHS)
def test_a_path_leads_where_the_kernel_says(tmp_path_factory, first, second, path):
    top = tmp_path_factory.mktemp("links")
    (top / "c").mkdir()
    (top / "a").symlink_to(first)
    (top / "c/b").symlink_to(f"{top}/{second}")
    target = file_trees.follow(f"{top}/{path}").target
    if os.path.exists(f"{top}/{path}"):
        assert target == os.path.realpath(f"{top}/{path}")
