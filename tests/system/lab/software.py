"""Folders of wheels, of this source and of the released version.

HOLDFAST_LAB_SOFTWARE may name a folder that keeps them from one run to the next.
"""

import os
import shutil
import subprocess
import zipfile
from pathlib import Path

from holdfast.console.deploy import machine
from holdfast.console.deploy.bundle import read_package
from tests.support.documents import ROOT

RELEASED = "892590f"
PYTHON = "/usr/bin/python3"
"""The one that the machines have."""


class Software:
    def __init__(self, temporary: Path) -> None:
        self.folder = Path(os.environ.get("HOLDFAST_LAB_SOFTWARE", temporary / "software"))
        self.releases = self.folder / "opt" / machine.RELEASES.name
        self.releases.mkdir(parents=True, exist_ok=True)

    def present(self) -> Path:
        return self._wheels("present", f"{ROOT}[host]")

    def released(self, commit: str = RELEASED) -> Path:
        source = self.folder / "source.tar"
        _run("git", "-C", ROOT, "archive", "--prefix=holdfast/", "--output", source, commit)
        return self._wheels("released" if commit == RELEASED else commit, str(source))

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
            _run("unshare", "--mount", "sh", "-ec", script, "sh", *given)
            _run("cp", "-al", host, witness)
        return wheels

    def _wheels(self, name: str, source: str) -> Path:
        wheels, builder = self.folder / name, self.folder / "builder"
        if not builder.exists():
            _run(PYTHON, "-m", "venv", builder)
        if not any(wheels.glob("holdfast-*")):
            pinned = ("--constraint", ROOT / "constraints.txt")
            _run(builder / "bin/pip", "wheel", "-q", *pinned, "--wheel-dir", wheels, source)
        return wheels


def _run(*argv: str | Path) -> None:
    subprocess.run(argv, check=True, timeout=600)
