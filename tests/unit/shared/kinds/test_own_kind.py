"""The kind that the page on resources shows does what it says."""

import asyncio
import shutil
import sys
from pathlib import Path

import pytest

from holdfast.console.deploy import own_kinds
from holdfast.console.deploy.machine import Failed
from holdfast.events.fields import Health
from holdfast.kinds import registry
from holdfast.kinds.base import Host, ResourceState, RunAction
from tests.support.own_kind import write_example
from tests.support.waiting import until

KNOWN = ResourceState(state="running", instance="epoch:1.1", starts=1)


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return the folder for own kinds, with the example as pip installs it."""
    folder = tmp_path / "kinds"
    write_example(folder)
    (folder / "flag_kind-1.dist-info").mkdir()
    (folder / "flag_kind-1.dist-info/METADATA").write_text("Name: flag-kind\nVersion: 1\n")
    (folder / "flag_kind-1.dist-info/entry_points.txt").write_text(
        "[holdfast.kinds]\nflag = flag_kind\n"
    )
    for path in (folder, *folder.rglob("*")):
        path.chmod(0o755)
    monkeypatch.setattr(sys, "path", [*sys.path])
    monkeypatch.setattr(registry, "OWN_KINDS", str(folder))
    return folder


@pytest.mark.parametrize("name", ["", "flag_kind/kind.py"])
def test_a_folder_that_others_can_change_is_ignored(folder: Path, name: str, caplog) -> None:
    (folder / name).chmod(0o775)
    assert "flag" not in registry.packages()
    assert str(folder) not in sys.path
    assert folder / name in caplog.records[0].args


def test_an_upgrade_does_not_leave_a_kind_behind(folder: Path, tmp_path: Path, monkeypatch) -> None:
    old, new = str(tmp_path / "old"), str(tmp_path / "new")
    shutil.copytree(folder, f"{old}/lib/python3.11/site-packages")
    monkeypatch.setattr(own_kinds, "OWN_KINDS", str(tmp_path / "absent"))
    own_kinds.require_kept(old, old)
    own_kinds.require_kept(new, old)
    with pytest.raises(Failed, match="`flag`"):
        own_kinds.require_kept(old, new)
    monkeypatch.setattr(own_kinds, "OWN_KINDS", str(folder))
    own_kinds.require_kept(old, new)


async def test_the_example_is_found_started_watched_and_stopped(
    folder: Path, tmp_path: Path
) -> None:
    section = next(one for one in registry.sections() if one.__struct_config__.tag == "flag")
    assert "path" in registry.meanings()["FlagResource"]
    flag = tmp_path / "flag"
    config = section(path=str(flag))
    assert await registry.missing(config) == ""
    assert "does not exist" in await registry.missing(section(path="/no/such/folder/flag"))
    kind = registry.make(config, Host("alpha", "boot-1"))
    action = RunAction(1, "start", "web", "flag", 1, KNOWN, 5.0, "incident", "cause")
    await kind.start(action)
    assert flag.exists()
    seen = list[Health]()
    watcher = registry.watcher(config, KNOWN)
    watching = asyncio.create_task(watcher.run(lambda health, _: seen.append(health)))
    await until(lambda: seen == [Health.OK])
    watching.cancel()
    assert (await kind.stop(action)).found
    assert not (await kind.stop(action)).found
