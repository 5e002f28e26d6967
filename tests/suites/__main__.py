"""Runs suites of tests/suites/table.toml. Without a name, lists them."""

import argparse
import signal
import subprocess
import sys
import time
from pathlib import Path

from tests.suites import needs, runner
from tests.suites.runner import say
from tests.suites.table import TABLE, Suite, Table, load


def show(table: Table) -> None:
    say(f"{'NAME':16} minutes  covers")
    for name, suite in table.suites.items():
        say(f"{name:16} {suite.minutes:7g}  {suite.about}")
    say("\nRun one with `make suite NAME=chaos`, or all of them with NAME=all.")
    say("ONLY=WORDS selects tests, as `pytest -k` does. SEED=N draws other cases.")


def attempt(suite: Suite, table: Table, *, install: bool) -> str:
    """Run the suite, and return why it has not passed; empty if it has."""
    try:
        if install:
            needs.install(suite)
    except (OSError, subprocess.SubprocessError) as error:
        return f"not run: the installation, which needs root and Debian, failed: {error}"
    if lacking := needs.lacking(suite):
        return f"not run: {lacking}"
    return runner.run(suite, table.harmless_skips)


def run_all(suites: list[Suite], table: Table, *, install: bool) -> int:
    lines, unpassed = [], []
    for suite in suites:
        say(f"\n==> {suite.name}, about {suite.minutes:g} min")
        began = time.monotonic()
        if problem := attempt(suite, table, install=install):
            unpassed.append(suite.name)
        lines.append(f"{suite.name:16} {time.monotonic() - began:5.0f} s  {problem or 'passed'}")
    say("\n".join(["", *lines, f"NOT PASSED: {', '.join(unpassed)}" if unpassed else "PASSED"]))
    return 1 if unpassed else 0


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.suites", description=__doc__)
    option = parser.add_argument
    option("names", nargs="*", metavar="NAME", help="a suite, or `all`")
    option("--install", action="store_true", help="install what they need, as root on Debian")
    option("--prepare", action="store_true", help="install what they need, and run nothing")
    option("--table", type=Path, default=TABLE)
    given = parser.parse_args()
    table = load(given.table)
    try:
        suites = table.select(given.names)
    except KeyError as error:
        parser.error(f"there is no suite {error}; `make suite` lists them")
    if not suites:
        show(table)
        return 0
    if given.prepare:
        for suite in suites:
            needs.install(suite)
        return 0
    # Also SIGINT, which a shell lets its background jobs ignore, and so their children.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:
        signal.signal(signal.SIGHUP, signal.default_int_handler)
    try:
        return run_all(suites, table, install=given.install)
    except KeyboardInterrupt:
        say("NOT PASSED: interrupted")
        return 130


if __name__ == "__main__":
    sys.exit(main())
