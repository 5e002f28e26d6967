"""What the hands promised is known to their successors, whatever became of their disk."""

from pathlib import Path

import pytest

from holdfast.recovery.core.state import blank
from holdfast.recovery.shell import journal
from holdfast.recovery.shell.journal import Journal, JournalError, StoredLease
from holdfast.structs import replace

STATE = blank("web", ("server",))


@pytest.fixture(autouse=True)
def memory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A place of the test's own."""
    monkeypatch.setattr(journal, "VOLATILE_ROOT", tmp_path / "run")
    return tmp_path / "run"


def test_a_successor_knows_what_the_disk_did_not_take(tmp_path: Path, memory: Path) -> None:
    journal, groups = Journal(tmp_path), tmp_path / "groups"
    journal.store(STATE)
    assert journal.problem("web") == ""
    groups.rename(tmp_path / "away")
    journal.store(replace(STATE, epoch=1))
    journal.store(replace(STATE, epoch=2))
    assert "cannot be written" in journal.problem("web")
    (tmp_path / "away").rename(groups)
    again = Journal(tmp_path)
    assert again.load("web") == replace(STATE, epoch=2)
    again.store(replace(STATE, epoch=3))
    assert Journal(tmp_path).load("web") == replace(STATE, epoch=3), "the disk has overtaken it"
    journal.store(replace(STATE, epoch=4))
    assert (journal.problem("web"), list(memory.glob("*/*"))) == ("", [])


def test_the_lease_is_known_too(tmp_path: Path) -> None:
    """Else a restart of the hands would stop what runs."""
    journal = Journal(tmp_path)
    (tmp_path / "lease.json.new").mkdir()
    journal.store_lease(StoredLease(boot="b", term=7))
    assert Journal(tmp_path).load_lease().term == 7


def test_without_such_a_place_nothing_is_promised(tmp_path: Path, memory: Path) -> None:
    journal = Journal(tmp_path)
    (tmp_path / "groups").rmdir()
    memory.write_text("")
    with pytest.raises(JournalError):
        journal.store(STATE)
