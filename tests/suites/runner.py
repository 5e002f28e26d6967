"""Runs the commands of one suite, from where an earlier run of the same revision stopped."""

import contextlib
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from tests.suites.table import Suite

CLEAN_UP_WITHIN = 120


def say(text: str) -> None:
    print(text, flush=True)  # noqa: T201


def forget_progress(folder: Path) -> None:
    with contextlib.suppress(FileNotFoundError):
        shutil.rmtree(folder / "progress")


def run(suite: Suite, folder: Path, harmless_skips: list[str]) -> tuple[str, str]:
    """The verdict and its reason. A command that fails does not stop the next."""
    log, failed, skips = folder / "output.log", False, set()
    for number, command in enumerate(suite.commands, 1):
        progress = folder / "progress" / str(number)
        if (progress / "done").exists():
            say(f"Passed before: {command}")
            continue
        progress.mkdir(parents=True, exist_ok=True)
        (progress / "skipped").write_text("")
        (progress / "failures").unlink(missing_ok=True)
        say(command)
        code = _execute(command, progress, log)
        reasons = (progress / "skipped").read_text("utf-8").splitlines()
        skipped = {one for one in reasons if not one.startswith(tuple(harmless_skips))}
        if not code and not skipped:
            (progress / "done").touch()
        failed, skips = failed or code != 0, skips | skipped
    if failed:
        return "failed", f"see {log}"
    return ("incomplete", f"skipped: {'; '.join(sorted(skips))}") if skips else ("passed", "")


def _execute(command: str, progress: Path, log: Path) -> int:
    """The output goes to a file and is copied from there: a daemon could keep a pipe open."""
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    variables = {"PATH": path, "SUITE_PROGRESS": str(progress), "PYTHONUNBUFFERED": "1"}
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
