"""File descriptors that refer to a process (Linux 5.3).

The bundled Python is built against old kernel headers, and lacks these calls.
"""

import os
lazy import ctypes

_SEND_SIGNAL, _OPEN, _GET_FD = 424, 434, 438
"""The numbers of the system calls, on every architecture but Alpha and MIPS."""


def of(pid: int) -> int:
    """Open a descriptor of a process, which the caller closes. Raises OSError."""
    return _call(_OPEN, pid, 0)


def send_signal(pidfd: int, number: int) -> None:
    """Send a signal to that process. Raises OSError."""
    _call(_SEND_SIGNAL, pidfd, number, 0, 0)


def descriptor(pidfd: int, number: int) -> int:
    """A duplicate of a descriptor of that process (Linux 5.6). Raises OSError."""
    return _call(_GET_FD, pidfd, number, 0)


def _call(*arguments: int) -> int:
    result: int = ctypes.CDLL(None, use_errno=True).syscall(*map(ctypes.c_long, arguments))
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
