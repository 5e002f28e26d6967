"""The early ends of a command, which change nothing, and the question before a change."""

import asyncio
import os
import sys

from holdfast.client.terminal import report
from holdfast.errors import HoldfastError
from holdfast.local.threads import in_thread

LONGEST_ANSWER = 1024


class Unchanged(Exception):
    """The command succeeds without a change, because all is as it asks. A message is printed."""

    exit_code = 0


class OnlyPlanned(Unchanged):
    """The command has shown its plan, as `--dry-run` asks."""


class Refusal(Unchanged):
    """The cluster or the operator has refused. Without a message, the reason is printed already."""

    exit_code = 1


def exit_code(code: int, *, changed: bool) -> int:
    """The code with which a command ends. Raises Unchanged for a success without a change."""
    if not (code or changed):
        raise Unchanged
    return code


def require_terminal(*, unless: bool) -> None:
    """Raises HoldfastError if a confirmation is needed and nobody can be asked."""
    if not (unless or os.isatty(0)):
        cure = "look at --dry-run, then give --yes"
        raise HoldfastError("it is not a terminal", place="standard input", cure=cure)


async def confirm(question: str, *, yes: bool, dry_run: bool, refused: bool = False) -> None:
    """Return if the plan that was shown is to be carried out. Raises OnlyPlanned or Refusal.

    `refused`: the plan has named obstacles.
    """
    if not (refused or dry_run):
        require_terminal(unless=yes)
        if yes or await agrees(question):
            return
    report("nothing is changed")
    raise OnlyPlanned if dry_run and not refused else Refusal


async def agrees(question: str) -> bool:
    """Whether the operator answers yes. The bus stays connected meanwhile, and signals work."""
    report(f"{question} (y/N) ", end="")
    sys.stdout.flush()
    answer = await asyncio.wrap_future(in_thread(_read_line))
    return answer.strip().lower() in (b"y", b"yes")


def _read_line() -> bytes:
    # Unbuffered: a thread that holds the lock of sys.stdin makes Python abort when it exits.
    try:
        with open(0, "rb", buffering=0, closefd=False) as file:
            return file.readline(LONGEST_ANSWER)
    except OSError:
        return b""
