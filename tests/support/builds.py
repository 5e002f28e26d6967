"""The software of test sites: this checkout's archive, a later version's, and 1.1.0's wheels."""

import hashlib
import os
import shutil
import tempfile
from dataclasses import dataclass
from importlib.metadata import version
from pathlib import Path

from holdfast.console.deploy import archives
from holdfast.console.deploy.machine import KEPT_ARCHIVES, RELEASES
from tests import released
from tests.support import runtime
from tests.support.cache import cached, run
from tests.support.documents import ROOT

THIS, NEXT = version("holdfast"), f"{version('holdfast')}.post1"
PREVIOUS, PREVIOUS_COMMIT = "1.1.0", released.PREVIOUS
_SYSTEM_PYTHON = "/usr/bin/python3"
"""The previous version runs on the Python of the hosts' distribution, which is this machine's."""
_ANYWHERE = """#!/bin/sh
""\"exec" "$(dirname "$(readlink -f "$0")")/python" "$0" "$@" #""\"
"""
"""A script's first lines, for shell and Python: the environment is mounted under other names."""


@dataclass(frozen=True)
class Build:
    package: Path
    """The argument for this version's `holdfast deploy`."""
    environment: Path
    """The installed software, which a test may mount to spare a machine the installation."""
    release: str
    host_suffix: str = ""

    @property
    def holdfast(self) -> Path:
        return self.environment / "bin/holdfast"

    def folder(self, *, host: bool) -> Path:
        """Return where `holdfast deploy` installs it."""
        return RELEASES / (self.release + self.host_suffix * host)


def put_archive(folder: Path, release: str = THIS) -> Path:
    """Put the archive of THIS or NEXT into a folder, in place of any other, and return its path."""
    archive = runtime.archive() if release == THIS else _next_archive()
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    (folder / archive.name).symlink_to(archive)
    return folder / archive.name


def _next_archive() -> Path:
    with tempfile.TemporaryDirectory() as room:
        for name in run("git", "ls-files", "-co", "--exclude-standard", ":!tests").splitlines():
            if os.path.lexists(ROOT / name):
                Path(room, name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(ROOT / name, Path(room, name), follow_symlinks=False)
        text = (ROOT / "pyproject.toml").read_text()
        Path(room, "pyproject.toml").write_text(text.replace(f'"{THIS}"', f'"{NEXT}"', 1))
        return runtime.archive(checkout=Path(room))


def present() -> Build:
    """Return this checkout."""
    (archive,) = archives.read(runtime.archive()).archives.values()
    with cached("release", archive.release) as (folder, missing):
        kept = folder / "environment" / KEPT_ARCHIVES
        if missing:
            kept.mkdir(parents=True)
            run("tar", "-xzf", shutil.copy(archive.path, kept), "-C", kept.parent)
            (kept.parent / "complete").touch()
    return Build(kept, kept.parent, archive.release)


def previous(number: str = PREVIOUS, commit: str = PREVIOUS_COMMIT) -> Build:
    """Return the previous release or an older one, with the dependencies that it pins."""
    with cached("previous", commit, run(_SYSTEM_PYTHON, "-V")) as (folder, missing):
        wheels, environment = folder / "wheels", folder / "environment"
        if missing:
            source, pins = folder / "source.tar", folder / "constraints.txt"
            run("git", "archive", "--prefix=holdfast/", "--output", source, commit)
            pins.write_text(run("git", "show", f"{commit}:constraints.txt"))
            run(_SYSTEM_PYTHON, "-m", "venv", environment)
            pip = (environment / "bin/pip", "--disable-pip-version-check", "--quiet")
            run(*pip, "wheel", "--constraint", pins, "--wheel-dir", wheels, f"{source}[host,web]")
            run(*pip, "install", "--no-index", "--no-deps", *wheels.glob("*.whl"))
            command = environment / "bin/holdfast"
            command.write_text(_ANYWHERE + command.read_text())
            (environment / "complete").touch()
            source.unlink()
    digest = hashlib.sha256(b"".join(path.read_bytes() for path in sorted(wheels.glob("*.whl"))))
    return Build(wheels, environment, f"{number}-{digest.hexdigest()[:12]}", "-host")


def previous_image() -> str:
    """Build the image of the previous release, and return its name."""
    name = f"holdfast-previous:{PREVIOUS}"
    run("sh", "-c", f"git archive {PREVIOUS_COMMIT} | docker build --quiet --tag {name} -")
    return name
