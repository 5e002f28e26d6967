"""Whether a folder would take a new file, found out without writing."""

import os
from pathlib import Path


def unwritable(folder: Path) -> str:
    """The problem and its cure; empty if there is none. A folder that is missing must be makeable.

    Blocks as long as the file system does.
    """
    there = next(one for one in (folder, *folder.absolute().parents) if os.path.exists(one))
    if not os.access(there, os.W_OK):
        return f"{there} is read-only: make it writable"
    try:
        disk = os.statvfs(there)
    except OSError:
        return ""
    if (disk.f_blocks and not disk.f_bavail) or (disk.f_files and not disk.f_favail):
        return f"the file system of {there} is full: free some space"
    return ""
