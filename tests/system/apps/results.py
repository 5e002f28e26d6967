"""The last result of each application, and the page that shows them."""

import json
import os
from dataclasses import asdict, dataclass, field

from tests.support.documents import DOCS
from tests.system.apps.applications import APPLICATIONS
from tests.system.apps.applications.base import ADDRESS, ANSWERS_WITHIN

RESULTS = DOCS / "evidence/applications.json"
PAGE = RESULTS.with_suffix(".md")
TIMED = ("protect", "switchover", "power cut", "reinstall", "unprotect")


@dataclass
class Result:
    """One run of the scenario."""

    failed: str = "install"
    """The step that the run has not got past; empty after the last one."""
    gaps: dict[str, float] = field(default_factory=dict)
    """By step, the longest time without an acknowledged write, in seconds."""
    writes: int = 0
    """How many promised writes the last check has found."""
    load: float = 0.0
    """The machine's load average over the last five minutes of the run."""
    cores: int = field(default_factory=os.cpu_count)


def load() -> dict[str, Result]:
    stored = json.loads(RESULTS.read_text()) if RESULTS.exists() else {}
    return {name: Result(**one) for name, one in stored.items()}


def keep(name: str, result: Result) -> None:
    """Replace one application's result, and write the page."""
    results = load() | {name: result}
    stored = {name: asdict(results[name]) for name in APPLICATIONS if name in results}
    RESULTS.write_text(json.dumps(stored, indent=1) + "\n")
    PAGE.write_text(page(results))


def headline(results: dict[str, Result]) -> str:
    passed = sum(not one.failed for one in results.values())
    return f"{passed} of {len(APPLICATIONS)} applications"


def page(results: dict[str, Result]) -> str:
    figures = [_row(one.title, results.get(name)) for name, one in APPLICATIONS.items()]
    commands = [
        f"| {one.title} | `{one.command.removesuffix(f' --address {ADDRESS}')}` | {one.promise} |"
        for one in APPLICATIONS.values()
    ]
    return _PAGE.format(
        headline=headline(results),
        steps=" | ".join(TIMED),
        figures="\n".join(figures),
        commands="\n".join(commands),
        cores=" or ".join(sorted({str(one.cores) for one in results.values()})),
        patience=ANSWERS_WITHIN,
    )


def _row(title: str, result: Result | None) -> str:
    if result is None:
        return f"| {title} | not run |{' |' * (len(TIMED) + 2)}"
    verdict = f"**failed** at: {result.failed}" if result.failed else "passed"
    gaps = [f"{result.gaps[step]:.1f}" if step in result.gaps else "" for step in TIMED]
    return f"| {' | '.join([title, verdict, *gaps, str(result.writes), f'{result.load:.0f}'])} |"


_PAGE = """\
# Applications under test

{headline} pass: one `holdfast protect` command each, and no promised write is lost.
`make apps ONLY=test_applications DRAW=all KEEP=1` writes this page, and `ONLY=redis` one row of it.
[Applications](../applications.md) has the instructions for users.

The times are the longest gap between two acknowledged writes during a step, in seconds. Each row is
one run, with all hosts on one machine with {cores} cores; *load* is that machine's load average.

| application | result | {steps} | writes checked | load |
|---|---|---|---|---|---|---|---|---|
{figures}

Each command also gets `--address` and `--yes`.

| application | command | what counts as a promise |
|---|---|---|
{commands}

## Method
Two hosts and a witness with a minimal Debian 12 are deployed
[from the archive](../packages.md#install-from-the-archive), with
a fence device and the default timing. Four applications use them in turn, then come new hosts. Each
is installed from Debian's packages on each host, and gets the same configuration on both. Its user
has another id on each host; the Compose project's user exists in its image only.
The hosts' disks are synced once, after this installation.

A real client writes three to ten times a second through all of these steps:
1. `holdfast protect` moves the application's data onto a replicated volume.
2. `holdfast switchover` moves it to the other host.
3. That host loses power, and boots again after the failover.
4. `apt-get install --reinstall` runs on the standby, and then on the active host, undrained.
5. `holdfast unprotect` returns the application to its host.
6. That host reboots. The application must start by itself, with no mount on its folders.

After each step the client reads back every promised write and compares its content, and
`holdfast status` must become healthy. After steps 2, 4 and 5, `holdfast doctor` may warn only of
the test site: no channel, no watchdog, a slow disk, a busy machine. At the end the application must
start on the other host, too.

## Limits
- [The hosts](../../tests/system/apps/README.md) are containers that share one kernel and one disk.
  A power cut loses what was not synced, but tears and reorders no write.
- The data is small, so the times say little about a large database. See
  [how long it is down](../protect.md#how-long-it-is-down).
- One run gives no spread, and a loaded machine lengthens every time. A client gives a write up
  after {patience:g} s, which can add as much to a gap.
- Holdfast was corrected against these applications. They show that these set-ups work, and do not
  predict how often another one does.
"""
