"""An operator's machine: `holdfast`, and an ssh that knows the test's own keys and no others."""

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

from tests.hosts.ssh import ssh_folder
from tests.support import lab

WITHIN = 240.0


class Workstation:
    def __init__(self, folder: Path, namespace: str) -> None:
        self.folder, self.home, self._namespace = folder, folder / "web", namespace
        self.variables: dict[str, str] = {}
        """Further variables for each command."""
        ssh_folder(folder)

    def run(self, command: str, *, code: int | None = 0) -> str:
        """What a shell command says. `code`: how it must end."""
        environment = {
            "PATH": f"{self.folder}/ssh:{Path(sys.executable).parent}:{os.environ['PATH']}",
            "HOME": str(self.folder),
            "HOLDFAST_HOME": str(self.home),
            "COLUMNS": "200",
            **self.variables,
        }
        log = self.folder / "session"
        with lab.inside(self._namespace), log.open("a+") as file:
            file.write(f"{time.strftime('%T')} $ {command}\n")
            begin = file.tell()
            done = subprocess.run(
                ["bash", "-ec", command],
                cwd=self.folder,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
                timeout=1200,
            )
            file.seek(begin)
            said = file.read()
        assert code in (None, done.returncode), f"{command}: {done.returncode}\n{said}"
        return said

    def status(self, wanted: Callable[[dict], bool] = lambda now: not now["wrong"]) -> dict:
        """The first status that is as wanted: by default, healthy."""
        deadline = time.monotonic() + WITHIN
        while True:
            said = self.run("holdfast status --json", code=None)
            if said.startswith("{") and wanted(status := json.loads(said)):
                return status
            assert time.monotonic() < deadline, said
            time.sleep(1)

    def active_on(self, node: str, group: str = "") -> dict:
        """The status once that group, or else the only one, runs there."""

        def runs(now):
            groups = (one for one in now["groups"] if group in ("", one["group"]))
            return [(one["owner"], one["phase"]) for one in groups] == [(node, "active")]

        return self.status(runs)

    def describe(self, more: str) -> None:
        """Add to the folder's cluster file."""
        with (self.home / "cluster.toml").open("a") as file:
            file.write(f"\n{more}")
