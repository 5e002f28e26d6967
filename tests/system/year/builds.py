"""Wheels and installed environments, kept from one run to the next in .year/software."""

import contextlib
import fcntl
import hashlib
import shutil
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from holdfast.console.deploy.bundle import read_package
from tests.support.documents import ROOT
from tests.system.lab.software import PYTHON

RELEASED = {
    "0.1.0": "d95c622",
    "0.2.0": "9398011b",
    "0.3.0": "bc0269f0",
    "0.4.0": "2a053b62",
    "0.5.0": "1fec7e31",
    "0.6.0": "017fa9b7",
    "0.7.0": "73ac7cda",
    "0.7.1": "881eff39",
    "0.8.0": "a94ba266",
    "0.8.1": "d2347a1a",
    "0.8.2": "2601af44",
    "0.8.3": "353d7c8e",
    "0.8.4": "1521b4b1",
}
"""The commit of each version that a year can begin with, the oldest first."""
CACHE = ROOT / ".year/software"
KEPT_FOR = 24 * 3600
_SOURCE = ("services", "shared", "pyproject.toml", "constraints.txt")
_ANYWHERE = """#!/bin/sh
""\"exec" "$(dirname "$(readlink -f "$0")")/python" "$0" "$@" #""\"
"""
"""A script's first lines, for shell and Python: the environment is mounted under other names."""


@dataclass(frozen=True)
class Build:
    wheels: Path
    environment: Path
    """What pip would make of the wheels on a place; it takes each place a quarter of a minute."""
    release: str
    version: str
    """A key of RELEASED, or `present`."""


def build(version: str) -> Build:
    """A key of RELEASED, or `present`."""
    folder = CACHE / (RELEASED.get(version) or f"{version}-{_digest(*_SOURCE)}")
    with _locked():
        if not (folder / "environment/complete").exists():
            shutil.rmtree(folder, ignore_errors=True)
            _make(folder, version)
        folder.touch()
        for old in CACHE.glob("present-*"):
            if old.stat().st_mtime < time.time() - KEPT_FOR:
                shutil.rmtree(old)
    wheels = folder / "wheels"
    return Build(wheels, folder / "environment", read_package(wheels)["release"], version)


def _make(folder: Path, version: str) -> None:
    base, wheels, environment = _dependencies(), folder / "wheels", folder / "environment"
    shutil.copytree(base / "wheels", wheels)
    source, only_then = ROOT, []
    if version == "0.1.0":
        pinned = ("--constraint", ROOT / "constraints.txt")
        _pip(base / "environment", "wheel", *pinned, "--wheel-dir", wheels, "pyroute2")
        only_then = list(wheels.glob("pyroute2-*"))  # today's version no longer depends on it
    if commit := RELEASED.get(version):
        source = folder / "source.tar"
        _run("git", "-C", ROOT, "archive", "--prefix=holdfast/", "--output", source, commit)
    _pip(base / "environment", "wheel", "--no-deps", "--wheel-dir", wheels, source)
    _run("cp", "-al", base / "environment", environment)
    _pip(environment, "install", "--no-index", "--no-deps", *wheels.glob("holdfast-*"), *only_then)
    command = environment / "bin/holdfast"
    command.write_text(_ANYWHERE + command.read_text())
    (environment / "complete").touch()


def _dependencies() -> Path:
    """Wheels of all but Holdfast, and an environment with them."""
    base = CACHE / f"dependencies-{_digest('pyproject.toml', 'constraints.txt', __file__)}"
    if not (base / "complete").exists():
        wheels, environment = base / "wheels", base / "environment"
        _run(PYTHON, "-m", "venv", "--clear", environment)
        pinned = ("--constraint", ROOT / "constraints.txt")
        _pip(environment, "wheel", *pinned, "--wheel-dir", wheels, f"{ROOT}[host,web]")
        next(wheels.glob("holdfast-*")).unlink()
        _pip(environment, "install", "--no-index", "--no-deps", *wheels.glob("*.whl"))
        (base / "complete").touch()
    return base


def package(name: str) -> Path:
    """The Debian package, in the version that is installed here."""
    version = _run("dpkg-query", "--show", "--showformat=${Version}", name)
    pattern = f"{name}_{version}_*.deb"
    with _locked():
        for folder in (Path("/var/cache/apt/archives"), CACHE):
            for found in folder.glob(pattern):
                return found
        _run("apt-get", "download", f"{name}={version}", folder=CACHE)
        return next(CACHE.glob(pattern))


@contextlib.contextmanager
def _locked() -> Iterator[None]:
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _digest(*paths: str) -> str:
    digest = hashlib.sha256()
    for path in (ROOT / one for one in paths):
        for file in sorted(path.rglob("*")) if path.is_dir() else [path]:
            if file.is_file() and "__pycache__" not in file.parts:
                digest.update(str(file.relative_to(ROOT)).encode() + file.read_bytes())
    return digest.hexdigest()[:12]


def _pip(environment: Path, *argv: str | Path) -> None:
    _run(environment / "bin/python", "-m", "pip", "--disable-pip-version-check", *argv)


def _run(*argv: str | Path, folder: Path = ROOT) -> str:
    done = subprocess.run(argv, cwd=folder, capture_output=True, text=True, timeout=600)
    assert done.returncode == 0, f"{argv}\n{done.stdout}{done.stderr}"
    return done.stdout
