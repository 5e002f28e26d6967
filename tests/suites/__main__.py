"""Runs suites of tests/suites/table.toml. Without a name, lists them with this commit's results."""

import argparse
import signal
import subprocess
import sys
import time
from pathlib import Path

from tests.suites import needs, page, runner
from tests.suites.results import UNVERSIONED, Results, Run, revision
from tests.suites.runner import say
from tests.suites.table import TABLE, Suite, Table, load

SLOW_MACHINE = 2
"""How many times its minutes a suite must have left to be started under `--within`."""


def show(table: Table, results: Results) -> None:
    head = f"{'NAME':16} minutes  {'on ' + results.revision:25} covers"
    rows = [
        f"{name:16} {suite.minutes:7g}  {results.summary(suite):25} {suite.about}"
        for name, suite in table.suites.items()
    ]
    hint = "Run one with `make suite NAME=chaos`. NAME=all is what a release needs."
    say("\n".join([head, *rows, "", hint]))


def attempt(
    suite: Suite, table: Table, results: Results, *, install: bool, force: bool, after: str
) -> tuple[str, str]:
    """Run the suite once, and return the verdict and its reason."""
    try:
        if after:
            results.carry_over(suite, after)
    except LookupError as error:
        return "not run", str(error)
    try:
        if install:
            needs.install(suite)
    except (OSError, subprocess.SubprocessError) as error:
        return "not run", f"the installation, which needs root and Debian, failed: {error}"
    if (lacking := needs.lacking(suite)) and not force:
        return "not run", lacking
    folder = results.folder(suite)
    if force or results.revision == UNVERSIONED:
        runner.forget_progress(folder)
    if lacking:
        say(f"This run cannot pass: the suite {lacking}")
    try:
        verdict, detail = runner.run(suite, folder, table.harmless_skips)
    finally:
        changed = revision() != results.revision
        if doubt := "the checkout changed during the run" if changed else lacking:
            runner.forget_progress(folder)
    return ("incomplete", doubt) if doubt and verdict == "passed" else (verdict, detail)


def run_all(suites: list[Suite], table: Table, given: argparse.Namespace) -> int:
    first, lines, unpassed, left_out = time.monotonic(), [], [], []
    for suite in suites:
        results, began = Results(revision()), time.monotonic()
        title = f"{suite.name} {suite.settings}".strip()
        ends = began - first + 60 * SLOW_MACHINE * suite.minutes
        if given.within is not None and ends > given.within:
            left_out.append(title)
            continue
        say(f"\n==> {title} on {results.revision}, about {suite.minutes:g} min")
        try:
            verdict, why = attempt(
                suite, table, results, install=given.install, force=given.force, after=given.after
            )
        except KeyboardInterrupt:
            verdict, why = "interrupted", f"`make suite NAME={title}` resumes"
        seconds = round(time.monotonic() - began)
        results.add(
            suite, Run(verdict, why, seconds, suite.settings, earlier=results.earlier(suite))
        )
        lines.append(f"{title:16} {seconds:5} s  {results.summary(suite)}{why and ': '}{why}")
        if verdict != "passed":
            unpassed.append(title)
        if verdict == "interrupted":
            break
    if left_out:
        lines.append(f"NOT RUN, for lack of time: {', '.join(left_out)}")
    passed = f"PASSED: {len(suites) - len(left_out)} of {len(suites)} suites"
    say("\n".join(["", *lines, f"NOT PASSED: {', '.join(unpassed)}" if unpassed else passed]))
    return 1 if unpassed else 0


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.suites", description=__doc__)
    option = parser.add_argument
    option("names", nargs="*", metavar="NAME", help="a suite, `all` or `samples`")
    option("--install", action="store_true", help="install what they need, as root on Debian")
    option("--packages", action="store_true", help="install their packages, and run nothing")
    option("--force", action="store_true", help="run from the start, whatever the machine lacks")
    option("--after", default="", metavar="COMMIT", help="leave out what passed on that commit")
    option("--within", type=int, metavar="SECONDS", help="run those that fit, in turn")
    option("--without", nargs="+", default=[], metavar="NAME", help="leave these out")
    option("--page", action="store_true", help=f"add the results to {page.PAGE}")
    option("--table", type=Path, default=TABLE)
    given = parser.parse_args()
    table = load(given.table)
    try:
        unwanted = table.select(given.without)
        suites = [suite for suite in table.select(given.names) if suite not in unwanted]
    except KeyError as error:
        parser.error(f"there is no suite {error}; `make suite` lists them")
    if given.page:
        page.update(table)
        return 0
    if not suites:
        show(table, Results(revision()))
        return 0
    if given.packages:
        needs.install_packages(suites)
        return 0
    if given.within is not None:
        suites = Results(revision()).in_turn(suites)
    # Also SIGINT, which a shell lets its background jobs ignore, and so their children.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:
        signal.signal(signal.SIGHUP, signal.default_int_handler)
    return run_all(suites, table, given)


if __name__ == "__main__":
    sys.exit(main())
