"""Where the journal goes when its disk takes nothing: to memory, until the next boot.

That is enough to stop groups, and to know of it after a restart of this service: what an earlier
boot did counts for nothing anyway. Each entry tells what was on disk before it: one that the disk
has overtaken is not believed.
"""

import contextlib
import hashlib
from pathlib import Path

from holdfast.local.files import replace_atomically

RUN = Path("/run/holdfast")
_DIGEST_BYTES = 32


class Volatile:
    """For the files of one folder, which is the only one of that name on this machine."""

    def __init__(self, folder: Path) -> None:
        name = hashlib.sha256(str(folder.absolute()).encode()).hexdigest()[:16]
        self._folder = RUN / name

    def store(self, instead_of: Path, content: bytes, before: bytes) -> bool:
        """`before`: what was on disk last. False if there is no such place, or it is not ours."""
        try:
            self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            replace_atomically(self._folder / instead_of.name, _digest(before) + content)
        except OSError:
            return False
        return True

    def load(self, instead_of: Path) -> bytes | None:
        """What is newer than the file, if anything is."""
        try:
            found = (self._folder / instead_of.name).read_bytes()
        except OSError:
            return None
        digest, content = found[:_DIGEST_BYTES], found[_DIGEST_BYTES:]
        try:
            return content if _digest(instead_of.read_bytes()) == digest else None
        except OSError:
            return content  # nothing newer can have been written there

    def forget(self, instead_of: Path) -> None:
        """The file is the newest again."""
        with contextlib.suppress(OSError):
            (self._folder / instead_of.name).unlink()
            self._folder.rmdir()


def _digest(content: bytes) -> bytes:
    return hashlib.sha256(content.rstrip()).digest()
