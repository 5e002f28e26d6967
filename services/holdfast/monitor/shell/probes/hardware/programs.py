"""Runs smartctl and ipmitool as checks are run: killed at a deadline, and never piled up."""

import os
import shutil
from collections.abc import Mapping, Sequence

from holdfast.checks import command
from holdfast.checks.result import CheckResult
from holdfast.local import programs
from holdfast.local.environment import clean_environment
from holdfast.monitor.shell.probes.base import Unsupported


def find(program: str, package: str) -> str:
    """The program's path. Raises Unsupported."""
    folders = os.pathsep.join([os.environ.get("PATH", os.defpath), "/usr/sbin"])
    found = shutil.which(program, path=folders)
    if found is None:
        raise Unsupported(f"{program} is not installed (package {package})")
    return found


async def run(
    words: Sequence[str], deadline: float, secrets: Mapping[str, str] | None = None
) -> tuple[CheckResult, str]:
    """The result, which is `slow` if the program hangs, and the output.

    `secrets` go into the environment, which other users cannot read.
    """
    ended = await programs.run(words, deadline, {**clean_environment(), **(secrets or {})})
    return command.result_of(ended, ended.diagnosis), ended.text
