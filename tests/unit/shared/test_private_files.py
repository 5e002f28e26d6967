"""A service closes what was stored readable in its state folder."""

from holdfast.local.state_folder import StateFolder


def test_files_are_closed_and_links_are_not_followed(tmp_path):
    state, outside = tmp_path / "recovery", tmp_path / "outside"
    left = [state / "lease.json", state / "groups/web.plan", state / "screenshots/guest/1.png"]
    for path in [*left, outside / "file"]:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("password")
        path.chmod(0o644)
    (state / "to-folder").symlink_to(outside)
    (state / "to-file").symlink_to(outside / "file")
    with StateFolder(state):
        assert {path.stat().st_mode & 0o777 for path in left} == {0o600}
    assert (outside / "file").stat().st_mode & 0o777 == 0o644
