"""The arm64 package, for a machine that can run arm64 programs."""

import os
import sys
from pathlib import Path

import pytest

from tests.support.cache import run
from tests.support.debian import DEB


@pytest.fixture(scope="session")
def emulator() -> None:
    """Skip where arm64 programs do not run."""
    if os.geteuid() or not Path("/proc/sys/fs/binfmt_misc/qemu-aarch64").exists():
        pytest.skip("needs root and qemu-user-static: `make suite NAME=arm64 INSTALL=1`")


@pytest.fixture(scope="session")
def deb(emulator: None, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the package, built from this checkout."""
    folder = tmp_path_factory.mktemp("deb")
    run(sys.executable, "packaging/builder.py", "--for", "aarch64", "--out", folder, DEB)
    return next(folder.glob("*_arm64.deb"))
