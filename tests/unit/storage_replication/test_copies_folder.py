"""Which missing folders keep a new volume from being created."""

from holdfast.storage_replication.shell.replicated import creation


def test_the_default_folder_need_not_exist_and_any_other_must(tmp_path, monkeypatch):
    monkeypatch.setattr(creation, "COPIES", str(tmp_path / "volumes"))
    assert creation._scan(tmp_path / "volumes/data.raw", None) == ""
    assert "there is no folder" in creation._scan(tmp_path / "other/data.raw", None)
