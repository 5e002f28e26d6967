"""What one place adds to `holdfast report`, and the process that collects it there."""

import contextlib
import os
import sys
from pathlib import Path
from typing import Annotated

import msgspec
from msgspec import Meta

from holdfast.channels.files import located
from holdfast.config.redaction import Redactor
from holdfast.errors import HoldfastError
from holdfast.local import programs

MADE_WITHIN = 120.0
_PROGRAM = "holdfast.failover_decider.excerpt"
_LARGEST_SECRET_FILE = 64 * 1024
FileName = Annotated[str, Meta(pattern=r"^\w[\w.@-]*$", max_length=200)]


class Excerpt(msgspec.Struct, frozen=True, kw_only=True):
    """Files by name, without secrets. `missing`: what could not be had, and why."""

    logs: dict[FileName, str]
    inputs: dict[FileName, bytes]
    missing: list[str]


async def make_excerpt(state: Path, secrets: Path, cluster_file: bytes, size: int) -> bytes:
    """An `Excerpt` of a place's state folder in MessagePack, of at most `size` bytes.

    Raises HoldfastError.
    """
    argv = (sys.executable, "-m", _PROGRAM, str(state), str(secrets), str(size))
    ended = await programs.run(
        argv, MADE_WITHIN, given=cluster_file, merged=False, most=size + programs.MOST_OUTPUT
    )
    if ended.ok:
        return ended.output
    cure = "copy the logs by hand, and read them before you send them"
    raise HoldfastError(f"they were not collected: {ended.diagnosis}", place=str(state), cure=cure)


def learn_local_secrets(redactor: Redactor, secrets: Path) -> None:
    """Those in this process's environment, and in the files that the configurations name."""
    for name, value in os.environ.items():
        if name.startswith("OTEL_") or name.lower().endswith("_proxy"):
            redactor.learn(name, value)
    for path in (located(name, secrets) for name in redactor.files):
        with contextlib.suppress(OSError, ValueError):
            if path.is_file():
                with path.open(errors="replace", encoding="utf-8") as file:
                    redactor.learn_file(file.read(_LARGEST_SECRET_FILE))
