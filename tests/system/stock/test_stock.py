"""Runs inside.py in one boot of the stock machine."""

import subprocess

import pytest

from tests.system.stock import image, machine
from tests.system.volumes.tools import need

pytestmark = [pytest.mark.lab, pytest.mark.timeout(5400)]
COMMAND = (
    f"cd /{image.LIBRARY}/tests/system/stock && python3 -m pytest -v --tb=short "
    "--import-mode=importlib --asyncio-mode=auto "
    "-o asyncio_default_fixture_loop_scope=function inside.py"
)


def test_single_kinds(tmp_path):
    need("mmdebstrap", "qemu-system-x86_64", "ssh", "mkfs.ext4")
    with machine.booted(tmp_path) as ssh:
        subprocess.run([*ssh, COMMAND], check=True, timeout=3000)
