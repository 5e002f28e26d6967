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
    """Return a folder of the cache with a commit's wheel and the dependencies that it pins.

    That commit's `deploy` accepts no other versions. A commit without pins gets those of HEAD.
    """
    has_pins = run("git", "ls-tree", commit, "constraints.txt")
    pins = run("git", "show", f"{commit if has_pins else 'HEAD'}:constraints.txt")
    with cached("wheels", run(PYTHON, "--version"), pins, commit, extras) as (folder, missing):
        if missing:
            source, constraints = folder / "source.tar", folder / "constraints.txt"
            run("git", "archive", "--prefix=holdfast/", "--output", source, commit)
            constraints.write_text(pins)
            arguments = ("--constraint", constraints, "--wheel-dir", folder / "wheels")
            run(*_PIP_WHEEL, *arguments, f"{source}{extras}")
            source.unlink()
    return folder / "wheels"


def _inputs() -> list[str]:
    files = [(ROOT / name).read_text() for name in ("pyproject.toml", "constraints.txt")]
    return [run(PYTHON, "--version"), *files]
