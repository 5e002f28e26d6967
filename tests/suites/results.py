"""The results of suites, in SUITE_RESULTS/REVISION/SUITE/ beside their output and progress."""

import hashlib
import json
import os
import platform
import shutil
import subprocess
import time
from collections.abc import Iterator
from dataclasses import asdict, dataclass, field
from pathlib import Path

from tests.suites.table import Suite

UNVERSIONED = "unversioned"
_SOURCE = ("--", ".", ":!docs/evidence", ":!docs/trace.png")  # suites write those


def _system() -> str:
    name = platform.freedesktop_os_release()["PRETTY_NAME"]
    return f"{name}, Python {platform.python_version()}"


@dataclass(frozen=True)
class Run:
    verdict: str
    """passed, failed, incomplete, interrupted or not run."""
    detail: str = ""
    seconds: int = 0
    settings: str = ""
    ended: float = field(default_factory=time.time)
    system: str = field(default_factory=_system)
    earlier: str = ""
    """The earlier revisions whose passed tests this run did not repeat."""


def revision() -> str:
    """The commit of this checkout, with a digest of the uncommitted changes if it has any."""

    def git(*words: str) -> bytes:
        return subprocess.check_output(["git", *words], stderr=subprocess.DEVNULL, timeout=60)

    try:
        commit = git("rev-parse", "HEAD").decode()[:12]
        changes = git("diff", "--no-ext-diff", "--binary", "HEAD", *_SOURCE)
        new = git("ls-files", "-z", "--others", "--exclude-standard", *_SOURCE)
    except (OSError, subprocess.SubprocessError):
        return UNVERSIONED
    for name in filter(None, new.split(b"\0")):
        changes += b"%s %d" % (name, os.lstat(name).st_mtime_ns)
    return f"{commit}+{_digest(changes)}" if changes else commit


def _digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()[:8]


def _read(file: Path) -> list[Run]:
    lines = file.read_text("utf-8").splitlines() if file.exists() else []
    return [Run(**json.loads(line)) for line in lines]


def _root() -> Path:
    return Path(os.environ.get("SUITE_RESULTS") or ".suites").absolute()


def _summary(runs: list[Run]) -> str:
    *earlier, last = runs or [Run("not run")]
    failures = sum(run.verdict == "failed" for run in earlier)
    retried = f", after {failures} failed" if failures else ""
    return last.verdict + retried + (f", in part on {last.earlier}" if last.earlier else "")


def whole_runs(suite: Suite) -> Iterator[tuple[str, str, Run]]:
    """For each commit on which the suite ran to its end: the commit, a summary and the last run."""
    for file in _root().glob(f"{'[0-9a-f]' * 12}/{suite.name}/runs.jsonl"):
        if runs := [run for run in _read(file) if run.verdict not in ("interrupted", "not run")]:
            yield file.parents[1].name, _summary(runs), runs[-1]


class Results:
    """The results of one revision."""

    def __init__(self, revision: str) -> None:
        self.revision = revision
        self._root = _root()

    def folder(self, suite: Suite) -> Path:
        """A run with other settings has its own, so it never counts for the whole suite."""
        suffix = f"+{_digest(suite.settings.encode())}" if suite.settings else ""
        return self._root / self.revision / f"{suite.name}{suffix}"

    def earlier(self, suite: Suite) -> str:
        """Return the revisions from which the suite's progress was carried over, if any."""
        file = self.folder(suite) / "progress" / "earlier"
        return file.read_text("utf-8") if file.exists() else ""

    def carry_over(self, suite: Suite, commit: str) -> None:
        """Copy the suite's progress from an earlier commit, unless this revision has its own.

        Raises LookupError unless `commit` names a single commit on which the suite is unfinished.
        """
        own = self.folder(suite) / "progress"
        if own.exists():
            return
        names = sorted(folder.name for folder in self._root.glob("[0-9a-f]" * 12))
        named = [Results(name) for name in names if name.startswith(commit[:12])]
        found = [results for results in named if (results.folder(suite) / "progress").exists()]
        if not found:
            raise LookupError(f"{self._root} has no run of it on {commit}; run it without AFTER")
        if len(found) > 1:
            choices = " and ".join(results.revision for results in found)
            raise LookupError(f"{commit} matches {choices}; give one of them as AFTER")
        [before] = found
        if (runs := before.runs(suite)) and runs[-1].verdict == "passed":
            raise LookupError(f"it passed on {commit} and has nothing left; run it without AFTER")
        shutil.copytree(before.folder(suite) / "progress", own)
        revisions = filter(None, (before.earlier(suite), before.revision[:8]))
        (own / "earlier").write_text(" and ".join(revisions), "utf-8")

    def add(self, suite: Suite, run: Run) -> None:
        self.folder(suite).mkdir(parents=True, exist_ok=True)
        with (self.folder(suite) / "runs.jsonl").open("a", encoding="utf-8") as file:
            file.write(json.dumps(asdict(run)) + "\n")

    def runs(self, suite: Suite) -> list[Run]:
        return _read(self.folder(suite) / "runs.jsonl")

    def summary(self, suite: Suite) -> str:
        """The last verdict. A pass does not hide that the same code has failed."""
        return _summary(self.runs(suite))

    def in_turn(self, suites: list[Suite]) -> list[Suite]:
        """The suite whose last pass is oldest comes first.

        A fresh clone has no results, so there the revision decides where the turn begins.
        """

        def last_pass(suite: Suite) -> float:
            files = self._root.glob(f"*/{suite.name}/runs.jsonl")
            runs = [run for file in files for run in _read(file)]
            return max((run.ended for run in runs if run.verdict == "passed"), default=0.0)

        first = int(_digest(self.revision.encode()), 16) % len(suites)
        return sorted(suites[first:] + suites[:first], key=last_pass)
