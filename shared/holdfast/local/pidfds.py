"""File descriptors that refer to a process (Linux 5.3), with any build of Python.

A Python that was built against old kernel headers, as conda-forge's is, lacks these two calls.
"""

import os
import signal
lazy import ctypes

_SEND_SIGNAL, _OPEN, _GET_FD = 424, 434, 438
"""The numbers of the system calls, on every architecture but Alpha and MIPS."""


def of(pid: int) -> int:
    """As `os.pidfd_open`: the caller closes the descriptor. Raises OSError."""
    return os.pidfd_open(pid) if hasattr(os, "pidfd_open") else _call(_OPEN, pid, 0)


def send_signal(pidfd: int, number: int) -> None:
    """As `signal.pidfd_send_signal`. Raises OSError."""
    if hasattr(signal, "pidfd_send_signal"):
        signal.pidfd_send_signal(pidfd, number)
    else:
        _call(_SEND_SIGNAL, pidfd, number, 0, 0)


def descriptor(pidfd: int, number: int) -> int:
    """A duplicate of a descriptor of that process (Linux 5.6). Raises OSError."""
    return _call(_GET_FD, pidfd, number, 0)


def _call(*arguments: int) -> int:
    result: int = ctypes.CDLL(None, use_errno=True).syscall(*map(ctypes.c_long, arguments))
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
