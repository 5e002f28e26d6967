"""python -m tests.system.causes [--keep] [STAGE or ROW...]: runs and scores those rows, or all.

A stage is a module with a docstring for the page, a context manager `running(folder)` that yields
a `Site`, and `INJECTIONS`, a context manager for each of its rows.
"""

import argparse
import dataclasses
import importlib
import json
import shutil
import sys
import tempfile
import traceback
from pathlib import Path

from tests.system.causes import score, trial
from tests.system.causes.table import ROWS, STAGES


def say(line):
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


def stage_of(name):
    return importlib.import_module(f"tests.system.causes.stages.{name}")


def page(results):
    return score.page(results, {name: stage_of(name).__doc__ for name in STAGES})


def keep(name, result):
    """Store one result at once: a run takes long, and may be interrupted."""
    results = score.load() | {name: result}
    stored = {name: dataclasses.asdict(results[name]) for name in ROWS if name in results}
    score.RESULTS.write_text(json.dumps(stored, indent=1) + "\n")
    score.RESULTS.with_suffix(".md").write_text(page(results))


def run_stage(name, rows, folder):
    stage = stage_of(name)
    with stage.running(folder) as site, trial.following(site, folder / "events") as events:
        for row in rows:
            try:
                result = trial.run(site, row, stage.INJECTIONS[row.name], events)
            except Exception:  # the other rows may still run
                say(f"NOT RUN {row.name}: {traceback.format_exc()}")
                continue
            say(f"{'right' if score.right(row, result) else 'WRONG'} {row.name}: {result}")
            yield row.name, result


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keep", action="store_true", help="write docs/evidence/causes.md")
    parser.add_argument("only", nargs="*", metavar="STAGE or ROW")
    given = parser.parse_args()
    if unknown := set(given.only) - {*STAGES, *ROWS}:
        parser.error(
            f"no stage or row {', '.join(sorted(unknown))}: see tests/system/causes/table.py"
        )
    chosen = [r for r in ROWS.values() if not given.only or {r.name, r.stage} & set(given.only)]
    results, folder = {}, Path(tempfile.mkdtemp(prefix="causes-"))
    folder.chmod(0o755)
    say(f"Logs and events are in {folder}, which stays if a row is wrong.")
    for stage in STAGES:
        if rows := [row for row in chosen if row.stage == stage]:
            (folder / stage).mkdir()
            for name, result in run_stage(stage, rows, folder / stage):
                results[name] = result
                if given.keep:
                    keep(name, result)
    complete = len(results) == len(chosen)
    if complete and all(score.right(ROWS[name], one) for name, one in results.items()):
        shutil.rmtree(folder)
    if not given.only:
        say(score.headline(results))
    return 0 if complete and score.meets_goal(results) else 1


if __name__ == "__main__":
    sys.exit(main())
