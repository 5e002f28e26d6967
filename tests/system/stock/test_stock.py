"""Runs inside.py in one boot of the stock machine."""

import pytest

from tests.hosts.host import machines
from tests.hosts.qemu import QemuMachine
from tests.system.stock import image

pytestmark = [pytest.mark.lab, pytest.mark.timeout(5400)]
COMMAND = (
    f"/{image.RUNTIME}/bin/python -m pytest -v --tb=short -o pythonpath=/root "
    "--import-mode=importlib --asyncio-mode=auto "
    "-o asyncio_default_fixture_loop_scope=function tests/system/stock/inside.py"
)


def test_single_kinds(tmp_path):
    with machines(tmp_path, "stock", kind=QemuMachine) as (machine,):
        image.write(base := tmp_path / "base.img")
        machine.new_disk(base)
        base.unlink()
        machine.boot_files = image.debian()
        machine.boot()
        print(machine.run(COMMAND, within=3000))  # noqa: T201
