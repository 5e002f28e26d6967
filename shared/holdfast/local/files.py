"""Files that are either the old or the new, never half of one."""

import os
from pathlib import Path


def replace_durably(path: Path, content: bytes, *, mode: int = 0o666) -> None:
    """Replace a file; when this returns it survives a power loss. Raises OSError."""
    replace_atomically(path, content, sync=True, mode=mode)
    folder = os.open(path.parent, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)


def replace_atomically(
    path: Path, content: bytes, *, sync: bool = False, mode: int = 0o666
) -> None:
    """Replace a file; without `sync` it survives our death, not the machine's. Raises OSError.

    `mode` is that of the new file, less the umask.
    """
    new = path.with_name(path.name + ".new")
    with open(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, mode), "wb") as file:
        file.write(content)
        if sync:
            file.flush()
            os.fsync(file.fileno())
    new.replace(path)
