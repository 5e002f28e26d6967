"""The kind that the page on resources shows does what it says."""

import asyncio
import re
from importlib.metadata import EntryPoint
from pathlib import Path

import pytest

from holdfast.events.fields import Health
from holdfast.kinds import registry
from holdfast.kinds.base import Host, ResourceState, RunAction
from tests.support.documents import DOCS, blocks
from tests.support.waiting import until

KNOWN = ResourceState(state="running", instance="epoch:1.1", starts=1)


async def test_the_example_is_found_started_watched_and_stopped(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for block in blocks(DOCS / "own-kind.md", "python"):
        named = re.match(r"# (flag_kind/\w+\.py)", block)
        assert named
        (tmp_path / named[1]).parent.mkdir(exist_ok=True)
        (tmp_path / named[1]).write_text(block)
    (tmp_path / "flag_kind/__init__.py").touch()
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(
        registry, "entry_points", lambda group: [EntryPoint("flag", "flag_kind", group)]
    )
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
