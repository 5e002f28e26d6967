"""Standard streams for a command that must not fail because nobody reads its output any more."""

import contextlib
import os
import sys
from collections.abc import Iterator
from typing import Any

from holdfast.local.printing import Guarded

KEPT = 256 * 1024
"""Characters of a transcript. The latest are kept."""


class _Tolerant:
    """Drops the output once its terminal or pipe is gone."""

    def __init__(self, stream: Any) -> None:
        self._stream = getattr(stream, "rich_proxied_file", stream)

    def write(self, text: str) -> int:
        try:
            self._stream.write(text)
            self._stream.flush()
        except OSError:
            with open(os.devnull, "wb") as nowhere:
                os.dup2(nowhere.fileno(), self._stream.fileno())
        return len(text)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


class Transcript(_Tolerant):
    """Replaces standard output under `--json`: keeps the text, and shows it on standard error."""

    text = ""

    def write(self, text: str) -> int:
        """As a stream's."""
        self.text = (self.text + text)[-KEPT:]
        return super().write(text) if self._stream else len(text)

    def flush(self) -> None:
        """Each write is flushed."""

    def isatty(self) -> bool:
        """False, so that the text has no colours."""
        return False


@contextlib.contextmanager
def tolerant(output: Transcript | None = None) -> Iterator[None]:
    """No write to standard output or standard error fails within this block."""
    out: Any = output or (sys.stdout and _Tolerant(sys.stdout))
    error: Any = sys.stderr and _Tolerant(sys.stderr)
    out, error = (stream and Guarded(stream) for stream in (out, error))
    with contextlib.redirect_stdout(out), contextlib.redirect_stderr(error):
        yield
