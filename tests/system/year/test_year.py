"""Runs the steps against one cluster, and prints the figures."""

import os
import shutil
import statistics
import tempfile
import time
from collections import defaultdict
from pathlib import Path

import pytest

from holdfast.clock import wall_time
from tests.support import builds, lab
from tests.system.year import plans
from tests.system.year.drawing import Step
from tests.system.year.site import Site, opened
from tests.system.year.steps import TABLE, guests

PROGRAMS = {
    "systemd-nspawn": "systemd-container",
    "mmdebstrap": "mmdebstrap",
    "mkfs.ext4": "e2fsprogs",
    "ssh": "openssh-client",
    "tinyproxy": "tinyproxy-bin",
    **guests.PROGRAMS,
}
Times = dict[str, list[tuple[float, float]]]
"""By kind of step: the seconds that each took, and its longest pause between two writes."""


def say(text: str) -> None:
    print(text, flush=True)  # noqa: T201


def take(site: Site, step: Step) -> None:
    kind, told, began = TABLE[step.name], len(site.outside.notifications), wall_time()
    site.before, site.model = site.model, step.after
    kind.act(site, **step.arguments)
    site.check()
    if kind.planned and site.before.version != "released":
        for one in site.outside.notifications[told:]:
            # A host that was cut off delivers the events of that step when it is back.
            if one["severitytext"] == "critical" and one["time"] >= began:
                site.findings.append(f"planned work is notified as critical: {one['text']}")


def figures(site: Site, times: Times) -> str:
    lines = [
        "| step | times | median s | longest s | longest pause of writes, s |",
        "|---" * 5 + "|",
    ]
    for name, found in sorted(times.items()):
        took, pauses = zip(*found, strict=True)
        numbers = (statistics.median(took), max(took), max(pauses))
        lines.append(f"| {name} | {len(took)} | {' | '.join(f'{n:.1f}' for n in numbers)} |")
    outside = site.outside
    return "\n".join(lines) + (
        f"\n\nacknowledged writes: {len(outside.acknowledged)}, none lost"
        f"\nboots: {sum(one.boots for one in site.machines.values())}"
        f"\nhosts switched off: {len(outside.switched_off)}, none of them healthy"
        f"\nnotifications: {len(outside.notifications)}"
        f"\ncommands typed from notifications: {', '.join(site.typed) or 'none'}"
    )


def run(steps: list[Step], title: str, again: str) -> None:
    versions = {step.after.version for step in steps}
    software = {
        one: builds.previous() if one == "released" else builds.present() for one in versions
    }
    folder = Path(tempfile.mkdtemp(prefix="holdfast-year-"))
    folder.chmod(0o755)
    say(f"{title}: {len(steps)} steps, in {folder}")
    times: Times = defaultdict(list)
    findings: list[str] = []
    first, number = time.monotonic(), 0
    try:
        with opened(folder, software, steps[0].after) as site:
            for number, step in enumerate(steps, 1):
                began, site.outside.longest_pause = time.monotonic(), 0.0
                say(f"{time.strftime('%T')} {number:3} {step}")
                take(site, step)
                for one in dict.fromkeys(site.findings):
                    findings.append(f"step {number}, {step}: {one}")
                    say(f"FAULT: {one}")
                site.findings.clear()
                # While the operator has the database stopped, nobody expects a write.
                served = "database" in site.before.running
                times[step.name].append(
                    (time.monotonic() - began, site.outside.longest_pause if served else 0.0)
                )
            say(f"\n{figures(site, times)}")
            assert not findings, "\n".join(findings)
    except BaseException:
        say(f"FAILED: {title}, step {number}, after: {'; '.join(map(str, steps[1:number]))}")
        say(f"The journals and the operator's session are in {folder}")
        say(f"Replay: {again.format(number)}")
        raise
    shutil.rmtree(folder)
    say(f"PASSED: {title}, {len(steps)} steps in {time.monotonic() - first:.0f} s")


@pytest.mark.timeout(0)  # the number of steps is a setting, and each step has its deadlines
def test_the_cluster_is_as_the_operator_wants_after_every_step():
    missing = [package for program, package in PROGRAMS.items() if not shutil.which(program)]
    if why := f"install {' '.join(missing)}" if missing else lab.unusable():
        pytest.skip(why)
    if text := os.environ.get("PLAN"):
        steps, title, again = plans.typed(text), "fixed steps", f"make year PLAN='{text}'"
    else:
        seed, count = int(os.environ.get("SEED", "1")), int(os.environ.get("STEPS", "25"))
        steps, title = plans.year(seed, count), f"seed {seed}"
        again = f"make year SEED={seed} STEPS={{}}"
    if steps[-1].after.version != "released":
        steps.append(Step("acknowledge_losses", {}, steps[-1].after))
    run(steps, title, again)
