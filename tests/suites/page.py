"""The page that says which suite last ran on which commit and system.

Its data is committed beside it, so that runs on several machines add up.
"""

import json
import time
from pathlib import Path
from typing import Any

from tests.suites.results import whole_runs
from tests.suites.table import Table

PAGE = Path("docs/evidence/suites.md")
DATA = PAGE.with_suffix(".json")
_HEAD = """# What ran on which commit

This page shows the last recorded whole run of each [suite](../../CONTRIBUTING.md#suites), and
`make suite-page` writes it. Samples, interrupted runs, and runs with other settings or uncommitted
changes are left out. A suite is incomplete if it skipped a test. One that passed "in part on" an
earlier commit repeated only the tests that had not passed there. The system is the one that ran the
suite. Test machines that install Holdfast, as in `fresh` and `installed`, use Debian's own Python.

Of {all} suites, {passed} passed their last recorded run.

| suite | covers | result | commit | day | system |
|---|---|---|---|---|---|
"""


def update(table: Table) -> None:
    """Add this machine's results to the data, and write the page."""
    known = json.loads(DATA.read_text("utf-8")) if DATA.exists() else {}
    last = {}
    for suite in table.select(["all"]):
        runs = [
            {
                "commit": commit,
                "verdict": run.verdict,
                "result": result,
                "ended": run.ended,
                "system": run.system,
            }
            for commit, result, run in whole_runs(suite)
        ]
        if suite.name in known:
            runs.append(known[suite.name])
        if runs:
            last[suite.name] = max(runs, key=lambda run: run["ended"])
    PAGE.parent.mkdir(parents=True, exist_ok=True)
    DATA.write_text(json.dumps(last, indent=1) + "\n", "utf-8")
    PAGE.write_text(render(table, last), "utf-8")


def render(table: Table, last: dict[str, dict[str, Any]]) -> str:
    """Return the page that shows the last run of each suite."""
    rows = []
    for suite in table.select(["all"]):
        cells = ["no run is recorded", "", "", ""]
        if run := last.get(suite.name):
            day = time.strftime("%Y-%m-%d", time.gmtime(run["ended"]))
            cells = [run["result"], run["commit"][:8], day, run["system"]]
        rows.append(
            f"| `{suite.name}` | {suite.about.partition('; ONLY')[0]} | {' | '.join(cells)} |\n"
        )
    passed = sum(run["verdict"] == "passed" for run in last.values())
    return _HEAD.format(all=len(rows), passed=passed) + "".join(rows)
