"""Folders of wheels, of this source and of the released version."""

import shutil
import zipfile
from pathlib import Path

from holdfast.console.deploy import machine
from holdfast.console.deploy.bundle import read_package
from tests.support.cache import run
from tests.support.wheels import PINNED, PYTHON, of_checkout, of_commit

RELEASED = "892590f"


class Software:
    def __init__(self, temporary: Path) -> None:
        self.folder = temporary / "software"
        self.releases = self.folder / "opt" / machine.RELEASES.name
        self.releases.mkdir(parents=True, exist_ok=True)

    def present(self) -> Path:
        wheels = self.folder / "present"
        return wheels if any(wheels.glob("holdfast-*")) else of_checkout(wheels, *PINNED, ".[host]")

    def released(self, commit: str = RELEASED) -> Path:
        return of_commit(commit)

    def next(self) -> Path:
        """Another build of this source."""
        wheels = self.folder / "next"
        if not wheels.exists():
            shutil.copytree(self.present(), wheels)
            with zipfile.ZipFile(next(wheels.glob("holdfast-*")), "a") as wheel:
                wheel.comment = b"next"
        return wheels

    def preinstalled(self, wheels: Path) -> Path:
        """Spares the machines pip, which takes them minutes. They find it installed."""
        name = read_package(wheels)["release"]
        witness, host = self.releases / name, self.releases / f"{name}-host"
        if not witness.exists():
            script = """mount --bind "$1" /opt; "$2" -m venv "$3"
                "$3/bin/pip" install -q --no-index --no-deps "$4"/*.whl; touch "$3/complete" """
            given = (self.releases.parent, PYTHON, machine.RELEASES / host.name, wheels)
            run("unshare", "--mount", "sh", "-ec", script, "sh", *given)
            run("cp", "-al", host, witness)
        return wheels
