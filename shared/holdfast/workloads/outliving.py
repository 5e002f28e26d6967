"""Starts a small program of Holdfast that goes on when the service that started it ends."""

import contextlib
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from holdfast.local import cgroup


def start(
    arguments: Sequence[str],
    *,
    folder: Path,
    name: str,
    environment: Mapping[str, str],
    descriptors: Sequence[int] = (),
) -> subprocess.Popen[bytes]:
    """Run Python in the control group `name` of that folder. Raises OSError. Blocks."""
    started = subprocess.Popen(
        [sys.executable, *arguments],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        cwd="/",
        env=environment,
        process_group=0,
        pass_fds=descriptors,
    )
    with contextlib.suppress(OSError):  # else it is in that of this service
        cgroup.of(str(folder.absolute()), name).enter(started.pid)
    return started
