"""Runs system programs such as mount and fsck. The caller's deadline ends the whole action."""

import subprocess
import sys

PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def run(*command: str) -> tuple[int, str]:
    """Exit code, and output. 127: it is not installed."""
    try:
        ended = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            check=False,
        )
    except FileNotFoundError:
        return 127, f"{command[0]} is not installed"
    return ended.returncode, ended.stdout.decode(errors="replace").strip()


def log(text: str) -> None:
    """Write to the log of the resource, whose last line is reported as the reason."""
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


def last(output: str) -> str:
    """Its last line, which has the reason."""
    return output.splitlines()[-1].strip() if output else "no reason was given"
