"""A file system on a volume that was added while recovery runs finds where that is served."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from holdfast.kinds.command.section import CommandResource
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.filesystem.task import SOCKET
from holdfast.recovery.shell.groups.builder import Builder
from holdfast.recovery.shell.journal import Journal
from tests.support.recovery_world import plan_of


async def test_a_new_volumes_socket_is_known(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    made: list[CommandResource] = []

    class Kind:
        def __init__(self, commands: CommandResource, **_: Any) -> None:
            made.append(commands)

        def hold(self, _known: object) -> None: ...

    monkeypatch.setattr("holdfast.kinds.command.kind.CommandKind", Kind)
    served: dict[str, str] = {}
    nobody: Any = None
    builder = Builder(
        bus=nobody,
        journal=Journal(tmp_path),
        dead_man=nobody,
        emitter=SimpleNamespace(emit=print),
        changed=lambda: None,
        maintenance=nobody,
        sockets=lambda: served,
    )
    served["new"] = "/run/new.sock"
    files = FilesystemResource(mountpoint="/srv/new", volume="new", type="ext4")
    builder.actor(plan_of(files=files), lease_lasts=True)
    assert [one.environment[SOCKET] for one in made] == ["/run/new.sock"]
