"""A cluster file with a mistake in it costs no service that could once start."""

from pathlib import Path

import pytest

from holdfast.applied.cluster_file import KEPT, in_use, recall
from holdfast.config.problem import ConfigError
from holdfast.errors import HoldfastError
from tests.support.cluster_file import write_cluster_file


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """What a service keeps, after a start with a good file."""
    folder = tmp_path / "recovery"
    folder.mkdir()
    taken = in_use(write_cluster_file(tmp_path, []), "alpha", folder, on_hosts=True)
    assert taken.problem == ""
    return folder


def spoil(file: Path, how: str) -> None:
    text = file.read_text()
    if how == "missing":
        file.unlink()
        return
    if how == "a folder":
        file.unlink()
        file.mkdir()
        return
    spoiled = {
        "typo": text.replace("address", "adress"),
        "empty": "",
        "half written": text[: len(text) // 2],
        "not text": "\x00\x01",
        "without this place": text.replace("[nodes.alpha]", "[nodes.gamma]").replace(
            '"alpha"', '"gamma"'
        ),
        "as a witness": text.replace("[nodes.alpha]", "[witnesses.alpha]").replace(
            "[witnesses.witness]", "[nodes.witness]"
        ),
    }
    file.write_text(spoiled[how])


@pytest.mark.parametrize(
    "how",
    [
        "typo",
        "empty",
        "half written",
        "not text",
        "missing",
        "a folder",
        "without this place",
        "as a witness",
    ],
)
def test_a_start_goes_on_with_the_last_good_one(tmp_path: Path, folder: Path, how: str) -> None:
    file = tmp_path / "cluster.toml"
    good = in_use(file, "alpha", folder, on_hosts=True).cluster
    spoil(file, how)
    taken = in_use(file, "alpha", folder, on_hosts=True)
    assert taken.cluster == good
    assert str(file) in taken.problem
    assert "; " in taken.problem, "with its cure"
    with pytest.raises(HoldfastError):
        in_use(file, "alpha", tmp_path / "new", on_hosts=True)


def test_the_file_counts_again_once_it_is_right(tmp_path: Path, folder: Path) -> None:
    file = tmp_path / "cluster.toml"
    text = file.read_text()
    file.write_text("[cluster")
    assert in_use(file, "alpha", folder).problem
    file.write_text(text.replace('name = "test"', 'name = "other"'))
    taken = in_use(file, "alpha", folder)
    assert (taken.cluster.cluster.name, taken.problem) == ("other", "")
    file.write_text("")
    assert in_use(file, "alpha", folder).cluster.cluster.name == "other"


def test_what_is_kept_may_be_damaged_or_impossible_to_write(tmp_path: Path, folder: Path) -> None:
    file = tmp_path / "cluster.toml"
    assert (folder / KEPT).stat().st_mode & 0o077 == 0, "it may name passwords"
    (folder / KEPT).write_text("[clu")
    assert recall(folder) is None
    assert in_use(file, "alpha", folder).problem == "", "and it is put right"
    assert recall(folder) is not None
    (folder / KEPT).unlink()
    (folder / KEPT).mkdir()
    assert in_use(file, "alpha", folder).problem == "", "a start does not depend on it"
    file.write_text("")
    with pytest.raises(ConfigError):
        in_use(file, "alpha", folder)
