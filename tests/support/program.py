"""A `process` resource with what the hands have around it, and without them."""

import contextlib
import tempfile
from collections.abc import Iterator
from pathlib import Path

from holdfast import clock, ids
from holdfast.config.model import ProcessResource
from holdfast.kinds.process.kind import ProcessKind
from holdfast.recovery.core.messages import RunAction
from holdfast.recovery.core.state import ResourceState
from holdfast.recovery.shell.ancestry import AncestryTracker
from holdfast.workloads.deadman import DeadMan
from tests.support.waiting import until


@contextlib.contextmanager
def open_folder() -> Iterator[Path]:
    """A folder in which programs of other users may write; pytest's own let nobody through."""
    with tempfile.TemporaryDirectory(prefix="holdfast-", ignore_cleanup_errors=True) as name:
        Path(name).chmod(0o777)
        yield Path(name)


class Resource:
    """A `process` resource and what the hands have around it."""

    def __init__(self, folder: Path, script: str, timeout: float = 10.0) -> None:
        self.folder = folder
        self.dead_man = DeadMan()
        self.dead_man.arm(clock.monotonic() + 3600.0)
        self.follower = AncestryTracker(self.dead_man, folder)
        command = ["/bin/sh", "-c", script.format(folder=folder)]
        self.kind = ProcessKind(
            ProcessResource(command=command),
            node="alpha",
            log=folder / "web.server.log",
            dead_man=self.dead_man,
            spawned=lambda _: None,
        )
        self.known = ResourceState(token=ids.uuid7())
        self.timeout = timeout

    def action(self, verb: str) -> RunAction:
        """An action on it."""
        known = (self.known, self.timeout, ids.uuid7(), ids.uuid7())
        return RunAction(1, "start" if verb == "start" else "stop", "web", "server", 1, *known)

    async def start(self) -> int:
        """The leader's pid."""
        running = await self.kind.start(self.action("start"))
        instance = running.instance
        self.known = ResourceState(token=self.known.token, instance=instance, state="running")
        return int(instance.partition(":")[0])

    async def said(self, name: str) -> int:
        """A pid that it wrote."""
        file = self.folder / name
        await until(lambda: file.exists() and file.read_text().endswith("\n"), what=name)
        return int(file.read_text())
