"""The probes of a resource's control group, on a kernel with real controllers and without PSI."""

import sys

import pytest

from tests.hosts.host import need
from tests.support.uml import booted

pytestmark = [pytest.mark.lab, pytest.mark.timeout(450)]
EXPECTED = {
    "cpu": "own-limit cpu.slice/cpu.service",
    "parent": "own-limit parent.slice",
    "high": "own-limit high.slice/high.service",
    "max": "killed-by-limit max.slice/max.service",
    "host": "killed-by-host ",
    "victim": "neighbour-cpu batch.slice/batch.service",
}


def test_each_limit_and_each_kill_is_named(tmp_path):
    need()
    commands = [
        "mount -t cgroup2 none /sys/fs/cgroup",
        f"{sys.executable} -m tests.system.storage.limits",
    ]
    with booted(tmp_path, commands) as guest:
        for name, finding in EXPECTED.items():
            _, line = guest.seen(f"case {name}:", within=300)
            assert f"[{finding!r}]" in line, guest.console
