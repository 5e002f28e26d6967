"""Finds and thaws a file system that is frozen, as by `fsfreeze`.

Whoever writes to it cannot even be killed, and an unmount does not release its disk.
"""

import contextlib
import fcntl
import os
import time
from pathlib import Path

from holdfast.kinds.filesystem import notes
from holdfast.kinds.filesystem.files import unless_gone
from holdfast.kinds.filesystem.programs import log
from holdfast.kinds.filesystem.task import Task
from holdfast.local.absent import may_be_absent

_THAW = 0xC0045878
WITHIN, SLOW, ASK_AGAIN = 0.3, 2.0, 0.01
_OF_A_FREEZE = ("percpu_rwsem_wait", "percpu_down_read", "sb_start_write", "mnt_want_write")
"""Where a frozen writer sleeps, innermost first. The kernel's build decides which one is shown."""


def thaw(point: str) -> None:
    """Nothing happens to a file system that is not frozen."""
    with contextlib.suppress(OSError):  # if it stays frozen, its disk shows that
        descriptor = os.open(point, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            fcntl.ioctl(descriptor, _THAW, 0)
        finally:
            os.close(descriptor)
        log(f"{point} was frozen, and is thawed")


def frozen(task: Task) -> bool:
    """Only a write tells, and waits until the thaw. So a child makes one that changes nothing,
    and no second child is made while the first waits. Raises OSError."""
    file = notes.folder(task) / "writer"
    with unless_gone():
        if _waits(file.read_text()):
            return True
    if not (child := os.fork()):
        try:
            os.closerange(0, 1024)  # nobody waits for its output
            os.rmdir(os.path.join(task.mountpoint, "-" * 300))  # no name is so long
        finally:
            os._exit(0)
    until = time.monotonic() + WITHIN
    while not os.waitpid(child, os.WNOHANG)[0]:
        if time.monotonic() > until and _waits(str(child)):
            file.write_text(str(child))
            return True
        if time.monotonic() > until + SLOW:
            return False
        time.sleep(ASK_AGAIN)
    file.unlink(missing_ok=True)
    return False


def _waits(pid: str) -> bool:
    """Whether the writer waits for a thaw, and not for the lock of a busy folder."""
    functions = ""
    for file in "wchan", "stack":  # the first may be imprecise, and the second forbidden
        with may_be_absent(or_forbidden=True):
            functions += Path("/proc", pid, file).read_text()
    return any(name in functions for name in _OF_A_FREEZE)
