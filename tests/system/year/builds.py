"""The wheels of each version, and an environment in which they are installed."""

import shutil
import tempfile
from dataclasses import dataclass
from pathlib import Path

from holdfast.console.deploy.bundle import read_package
from tests.support.cache import cached, run
from tests.support.wheels import PINNED, PYTHON, of_checkout, of_commit

RELEASED = {"1.1.0": "bae6ba08"}
"""The previous release, with which a year begins, and its commit."""
_EXTRAS = "[host,web]"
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
    with tempfile.TemporaryDirectory() as room:
        if version == "present":
            wheels = of_checkout(Path(room, "wheels"), *PINNED, f".{_EXTRAS}")
        else:
            wheels = of_commit(RELEASED[version], _EXTRAS)
        release = read_package(wheels)["release"]
        with cached("release", release) as (folder, missing):
            if missing:
                shutil.copytree(wheels, folder / "wheels")
                _install(wheels, folder / "environment")
    return Build(folder / "wheels", folder / "environment", release, version)


def _install(wheels: Path, environment: Path) -> None:
    """Environments with the same dependencies share those files."""
    own = next(wheels.glob("holdfast-*"))
    others = sorted(set(wheels.glob("*.whl")) - {own})
    install = ("-m", "pip", "--disable-pip-version-check", "install", "--no-index", "--no-deps")
    with cached("dependencies", *(one.name for one in others)) as (base, missing):
        if missing:
            run(PYTHON, "-m", "venv", base / "environment")
            run(base / "environment/bin/python", *install, *others)
    run("cp", "-al", base / "environment", environment)
    run(environment / "bin/python", *install, own)
    command = environment / "bin/holdfast"
    command.write_text(_ANYWHERE + command.read_text())
    (environment / "complete").touch()
