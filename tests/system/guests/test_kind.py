"""Runs inside.py in a machine, so that libvirt, its hooks and QEMU never touch this one."""

import sys

import pytest

from tests.hosts.host import machines, need
from tests.hosts.machine import WholeMachine
from tests.system.guests import guest

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1200)]


def test_the_kind_with_real_libvirt(tmp_path):
    need(*guest.TOOLS)
    with machines(tmp_path, "alpha", kind=WholeMachine) as (alpha,):
        alpha.boot()
        alpha.run(
            f"cd {guest.ROOT}; {sys.executable} -m pytest {guest.HERE}/inside.py", within=1100
        )
