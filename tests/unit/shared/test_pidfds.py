"""Processes are watched and signalled also by a Python that has no pidfd functions."""

import os
import select
import signal
import subprocess

import pytest

from holdfast.local import pidfds
from tests.support.documents import ROOT


def test_the_system_calls_are_made_directly() -> None:
    with subprocess.Popen(["sleep", "30"]) as child, open(pidfds.of(child.pid), "rb") as pidfd:
        assert not os.get_inheritable(pidfd.fileno())
        assert not select.select([pidfd], [], [], 0)[0]
        pidfds.send_signal(pidfd.fileno(), signal.SIGTERM)
        assert select.select([pidfd], [], [], 10)[0]
        assert child.wait() == -signal.SIGTERM
        with pytest.raises(ProcessLookupError):
            pidfds.send_signal(pidfd.fileno(), signal.SIGTERM)
    with pytest.raises(ProcessLookupError):
        pidfds.of(child.pid)


def test_no_module_calls_what_such_a_python_lacks() -> None:
    sources = [*ROOT.glob("services/**/*.py"), *ROOT.glob("shared/**/*.py")]
    calls = (".pidfd_open(", ".pidfd_send_signal(", ".posix_spawn(")
    using = [one.name for one in sources if any(call in one.read_text("utf-8") for call in calls)]
    assert using == []
