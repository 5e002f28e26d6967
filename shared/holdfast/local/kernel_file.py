"""Reads a file of /proc or of a control group with half the system calls of `Path.read_bytes`.

Each system call hands the interpreter's lock on, and a full host has thousands of these files.
"""

import os


def read(path: os.PathLike[str] | str, *, most: int = 0) -> bytes:
    """The whole file; with `most`, what one read of so many bytes returns. Raises OSError."""
    fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        return os.read(fd, most) if most else b"".join(iter(lambda: os.read(fd, 65536), b""))
    finally:
        os.close(fd)
