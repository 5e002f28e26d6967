"""Folders of wheels for `holdfast deploy`, built from this checkout or from one of its commits."""

import shutil
import sys
from pathlib import Path

from tests.support.cache import cached, run
from tests.support.documents import ROOT

PYTHON = "/usr/bin/python3"
"""The interpreter that the machines of a site have."""
PINNED = ("--constraint", "constraints.txt")
_PIP_WHEEL = (sys.executable, "-m", "pip", "--python", PYTHON, "--quiet", "wheel")


def of_checkout(target: Path, *arguments: str) -> Path:
    """Fill `target` as `pip wheel ARGUMENTS` does. Only Holdfast's own wheel is built each time."""
    with cached("wheels", *_inputs(), *arguments) as (folder, missing):
        if missing:
            run(*_PIP_WHEEL, *arguments, "--wheel-dir", folder / "wheels")
            next(folder.glob("wheels/holdfast-*")).unlink()
    shutil.rmtree(target, ignore_errors=True)
    shutil.copytree(folder / "wheels", target)
    run(*_PIP_WHEEL, "--no-deps", "--wheel-dir", target, ".")
    return target


def of_commit(commit: str, extras: str = "") -> Path:
    """A folder of the cache, with the commit's dependencies in today's versions."""
    with cached("wheels", *_inputs(), commit, extras) as (folder, missing):
        if missing:
            source = folder / "source.tar"
            run("git", "archive", "--prefix=holdfast/", "--output", source, commit)
            run(*_PIP_WHEEL, *PINNED, "--wheel-dir", folder / "wheels", f"{source}{extras}")
            source.unlink()
    return folder / "wheels"


def _inputs() -> list[str]:
    files = [(ROOT / name).read_text() for name in ("pyproject.toml", "constraints.txt")]
    return [run(PYTHON, "--version"), *files]
