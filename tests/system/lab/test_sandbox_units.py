"""The sandbox of a rehearsal with Debian's units: in a container, and on nbd devices."""

import os
import sys

import pytest

from tests.system.lab.container_host import ContainerHost
from tests.system.lab.machines import Machine, machines, need

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]
PYTEST = f"{sys.executable} -m pytest -q -p no:cacheprovider --tb=short --durations=4"


@pytest.mark.parametrize("kind", [ContainerHost, Machine])
def test_units_are_rehearsed(kind, tmp_path):
    need("systemd-nspawn", "dbus-daemon", "pgrep", "nbdkit", "nbdfuse", "pg_createcluster", "nginx")
    with machines(tmp_path, "alpha", kind=kind) as (alpha,):
        alpha.systemd, alpha.memory = True, 1536 << 20
        if kind is ContainerHost:
            alpha.new_disk()
        try:
            alpha.boot()
            alpha.run(
                f"cd {os.getcwd()}; {PYTEST} tests/support/guest/rehearsed_units.py", within=800
            )
        finally:
            if kind is ContainerHost:
                alpha.discard()
