"""Measures the examples again, and writes their rows into docs/benchmarks/examples.md."""

import argparse
import re
import statistics
import tempfile
from pathlib import Path

from holdfast.timing import PROFILES
from tests.benchmarks.machine import facts
from tests.hosts.host import need
from tests.system.storage.examples.scenario import serving
from tests.system.storage.examples.software import ALL, EXAMPLES

PAGE = EXAMPLES.parent / "benchmarks/examples.md"


def measure(software, profile):
    need(*software.tools)
    with (
        tempfile.TemporaryDirectory() as folder,
        serving(software(), Path(folder), profile) as scenario,
    ):
        return scenario.cut_power()


def record(file, profile, outcomes):
    outages = [one.outage for one in outcomes]
    lost = "it stores nothing"
    if outcomes[0].lost is not None:
        lost = f"{sum(one.lost for one in outcomes)} of {sum(one.acknowledged for one in outcomes)}"
    row = (
        f"| `{file}` | {profile} | {len(outcomes)} | {statistics.median(outages):.1f} s "
        f"| {max(outages):.1f} s | {lost} |"
    )
    print(row, flush=True)  # noqa: T201
    machine = "Machine: {processor}, {cores} cores, {memory}, {system}.".format(**facts())
    text = re.sub(rf"(?m)^\| `{re.escape(file)}` \|.*", row, PAGE.read_text("utf-8"))
    PAGE.write_text(re.sub(r"(?m)^Machine: .*", machine, text), "utf-8")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", nargs="+", choices=ALL, default=ALL)
    parser.add_argument("--runs", type=int, choices=range(1, 101), metavar="N", default=3)
    parser.add_argument("--profile", choices=PROFILES, default="standard")
    given = parser.parse_args()
    for file in given.only:
        record(file, given.profile, [measure(ALL[file], given.profile) for _ in range(given.runs)])


if __name__ == "__main__":
    main()
