"""Finding and running agents: `key=value` lines on standard input, argv empty, a process group.

The exit code alone proves nothing: 2 is "off", and also what shells, argparse, Python and the
agents' own library end with when they could not even begin to look.
"""

import os
import re
import shutil
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Literal

from holdfast.fence_agents import secret_file
from holdfast.fence_agents.metadata import Agent, FenceError, parse
from holdfast.local import programs

MAX_OUTPUT = 256 * 1024
METADATA_TIMEOUT = 10.0
REAP_WITHIN = 5.0
_known: dict[tuple[str, int, int], Agent] = {}
"""Metadata by program, time and size: one entry for each agent of the cluster file."""
Answer = Literal["off", "on", "failed"]
EXIT_ON, EXIT_OFF = 0, 2
_REPORTS_OFF = re.compile(r"\b(?:status|state|power)\W*(?::|=|\bis\b)\s*\W?off(?![-\w])", re.I)
"""As the agents' library puts it, `Status: OFF`; others say that the power is off."""
_ONLY_OFF = re.compile(r"\s*(?:(?:shut|powered)\s+)?off\W*|\s*", re.I)


def find(agent: str) -> Path:
    """The agent's program: a path as it is, a name beside Python, on PATH or in /usr/sbin.

    Raises FenceError.
    """
    folders = os.pathsep.join(
        [str(Path(sys.executable).parent), os.environ.get("PATH", os.defpath), "/usr/sbin"]
    )
    found = shutil.which(agent, path=folders)
    if found is None:
        raise FenceError(
            f"fence agent {agent} is not installed here",
            place=agent,
            cure="install it on every place with a vote, e.g. the package fence-agents",
        )
    return Path(found)


async def describe(path: Path) -> Agent:
    """What the agent says of itself; asked once as long as the program stays the same.

    Raises FenceError.
    """
    try:
        stat = os.stat(path)
    except OSError as error:
        raise FenceError(
            f"cannot be used: {error.strerror}", place=str(path), cure="install it again"
        ) from error
    key = (str(path), stat.st_mtime_ns, stat.st_size)
    if key not in _known:
        _, text = await run(path, {"action": "metadata"}, METADATA_TIMEOUT)
        _known[key] = parse(text, path.name)
    return _known[key]


def read_secrets(path: Path) -> dict[str, str]:
    """What a secret file holds, by option. Raises FenceError."""
    return secret_file.read(path).values


async def run(path: Path, options: Mapping[str, str], timeout: float) -> tuple[int, str]:
    """Run once; exit code and output. Its process group is killed if it does not end in time, or
    if the task is cancelled. Raises FenceError.

    `timeout` in seconds. coreutils' timeout(1) ends it a little later should this process stand
    still or die meanwhile: no run of an agent outlives its time by much.
    """
    # What interpreters say on standard error would spoil the document.
    is_document = options["action"] == "metadata"
    ended = await programs.run(
        [*time_limit(timeout), str(path)],
        timeout,
        given="".join(f"{key}={value}\n" for key, value in options.items()).encode(),
        merged=not is_document,
        most=MAX_OUTPUT,
    )
    if ended.late:
        cure = "look at the device; raise `timeout` if it takes that long"
        raise FenceError(f"no answer within {timeout:g} s", place=path.name, cure=cure)
    if ended.code is None:
        cure = "see whether this host lacks memory or file descriptors"
        raise FenceError(ended.how, place=str(path), cure=cure)
    return ended.code, ended.text.strip()


def time_limit(timeout: float) -> list[str]:
    """What stands before a command so that it ends soon after `timeout`, whatever happens here."""
    return ["timeout", "--signal=KILL", f"{timeout + REAP_WITHIN:.1f}"]


def power_status(code: int, output: str, *, after_off: bool) -> Answer:
    """`after_off`: an `off` of this device succeeded just before. Then one that says nothing, or
    just the word, need only agree; else its words have to say that the node is off."""
    reports_off = _REPORTS_OFF.search(output) is not None
    if code == EXIT_ON:
        return "failed" if reports_off else "on"
    if code != EXIT_OFF:
        return "failed"
    agrees = after_off and _ONLY_OFF.fullmatch(output) is not None
    return "off" if reports_off or agrees else "failed"
