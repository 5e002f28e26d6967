"""The sandbox of a rehearsal with Debian's units: in a container, and on nbd devices."""

import sys

import pytest

from tests.hosts.container import python_service, workbench
from tests.hosts.host import machines, need
from tests.hosts.machine import WholeMachine
from tests.support.documents import ROOT

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800), pytest.mark.part(1)]
PYTEST = "-m pytest -q -p no:cacheprovider --tb=short tests/support/guest/rehearsed_units.py"
NEED_A_KERNEL = "memory or limits or dead_view"
"""The tests that need the memory controller or nbd devices."""


def test_units_are_rehearsed(tmp_path):
    with workbench(tmp_path) as host:
        host.run(python_service(PYTEST), within=800)


def test_units_are_rehearsed_with_a_memory_controller_and_on_nbd_devices(tmp_path):
    need("systemd-nspawn", "dbus-daemon", "pgrep", "nbdkit", "nbdfuse")
    with machines(tmp_path, "alpha", kind=WholeMachine) as (host,):
        host.systemd, host.memory = True, 1536 << 20
        host.boot()
        host.run(f"cd {ROOT}; {sys.executable} {PYTEST} -k '{NEED_A_KERNEL}'", within=800)
