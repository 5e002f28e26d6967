"""The demonstration's neighbour leaves no busy loop behind, however it ends."""

import os
import signal
import subprocess
import sys

import pytest

from holdfast.ledger.neighbour import LOOPS, NAME
from holdfast.local import proctable
from holdfast.workloads.processes import alive
from tests.support.ledgers import ledger
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab
SOON = 25
"""Seconds. Well before the loops end by themselves."""


@pytest.mark.parametrize("number", [None, signal.SIGINT, signal.SIGKILL])
def test_the_loops_end_with_the_neighbour(tmp_path, number) -> None:
    with ledger(tmp_path) as running:
        pid = running.process.pid
        program = ["-m", "holdfast.ledger.neighbour", "--pid", str(pid), "--url", running.url]
        with subprocess.Popen([sys.executable, *program], stdin=subprocess.PIPE) as neighbour:

            def loops():
                table = proctable.table().values()
                return [s.process for s in table if (s.parent, s.name) == (neighbour.pid, NAME)]

            wait_for(lambda: len(loops()) == LOOPS, "the loops run", SOON, every=0.05)
            begun = loops()
            if number is not None:
                neighbour.send_signal(number)
        wait_for(lambda: not any(map(alive, begun)), "the loops end", SOON)
        if number != signal.SIGKILL:
            assert os.sched_getaffinity(pid) == os.sched_getaffinity(0)
