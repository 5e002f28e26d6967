"""Runs the commands of one suite."""

import contextlib
import os
import shlex
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.suites.table import Suite

CLEAN_UP_WITHIN = 120


def say(text: str) -> None:
    print(text, flush=True)  # noqa: T201


def run(suite: Suite, harmless_skips: list[str]) -> str:
    """Run every command, also after a failure, and return why the suite has not passed."""
    with tempfile.TemporaryDirectory(prefix="holdfast-suite-") as folder:
        skips, log = Path(folder, "skips"), Path(folder, "output")
        skips.touch()
        codes = [_execute(command, skips, log) for command in suite.commands]
        reasons = skips.read_text("utf-8").splitlines()
    if any(codes):
        return "failed"
    skipped = sorted({one for one in reasons if not one.startswith(tuple(harmless_skips))})
    return f"incomplete, since it skipped tests: {'; '.join(skipped)}" if skipped else ""


def _execute(command: str, skips: Path, log: Path) -> int:
    """The output goes to a file and is copied from there: a daemon could keep a pipe open."""
    say(command)
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    variables = {"PATH": path, "SUITE_SKIPS": str(skips), "PYTHONUNBUFFERED": "1"}
    if selection := os.environ.get("ONLY"):
        variables["PYTEST_ADDOPTS"] = shlex.join(["-k", selection])
    with log.open("ab") as output, log.open("rb") as written:
        written.seek(0, os.SEEK_END)
        process = subprocess.Popen(
            ["bash", "-ec", command],
            env=os.environ | variables,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
        try:
            while process.returncode is None:
                with contextlib.suppress(subprocess.TimeoutExpired):
                    process.wait(0.5)
                sys.stdout.buffer.write(written.read())
                sys.stdout.flush()
        finally:
            _end(process)
    return process.returncode


def _end(process: subprocess.Popen[bytes]) -> None:
    """SIGINT comes first, because pytest then takes its clusters down."""
    for number in (signal.SIGINT, signal.SIGKILL):
        if process.poll() is None:
            os.killpg(process.pid, number)
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(CLEAN_UP_WITHIN)
