"""The packages of this checkout, and minimal systems to install them on."""

import os
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.hosts import images
from tests.support.cache import run
from tests.support.debian import SUITE
from tests.system.apps import software
from tests.system.packages.system import System


@pytest.fixture(scope="session")
def emulator() -> None:
    """Skip where arm64 programs do not run."""
    if os.geteuid() or not Path("/proc/sys/fs/binfmt_misc/qemu-aarch64").exists():
        pytest.skip("needs root and qemu-user-static: `make suite NAME=packaging INSTALL=1`")


@pytest.fixture(scope="session")
def deb(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return software.deb(tmp_path_factory.mktemp("deb"))


@pytest.fixture
def new_system(tmp_path: Path) -> Iterator[Callable[..., System]]:
    root, shared = tmp_path / "system", tmp_path / "shared"
    shared.mkdir()

    def make(suite: str = SUITE) -> System:
        run("cp", "-a", images.minimal(suite=suite).with_name("root"), root)
        return System(root, shared)

    yield make
    run("rm", "-rf", "--one-file-system", root)
