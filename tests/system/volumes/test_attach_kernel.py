"""A volume as a block device of a kernel with nbd: a user-mode Linux."""

import sys
from pathlib import Path

import pytest

from tests.support.uml import ENDED, MODULES, booted, module
from tests.system.volumes.tools import need

pytestmark = [pytest.mark.volumes, pytest.mark.timeout(700)]
WITHIN = 600.0


@pytest.mark.parametrize("inside", ["attach_in_uml", "queue_in_uml", "dead_in_uml"])
def test_a_device_of_the_kernel(tmp_path: Path, inside: str) -> None:
    need("linux.uml", "insmod", "ip", "nbd-client", "nbdfuse")
    nbd = module("nbd")
    if nbd is None:
        pytest.skip(f"no nbd module in {MODULES} (Debian: user-mode-linux)")
    program = f"exec {sys.executable} -m tests.system.volumes.{inside} 2>&1"
    others = [f"insmod {module(name)}" for name in ("fuse", "loop")]
    commands = [f"insmod {nbd} nbds_max=2", *others, program]
    with booted(tmp_path, commands) as guest:
        _, ended = guest.seen(ENDED, within=WITHIN)
        assert ended == f"{ENDED} 0", guest.console
