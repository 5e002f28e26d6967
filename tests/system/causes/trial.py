"""One row in a running cluster: inject, watch what is named and done, undo, see it clear."""

import contextlib
import json
import subprocess
import time
from dataclasses import dataclass
from typing import Protocol

from holdfast.clock import wall_time
from tests.system.causes import score
from tests.system.causes.table import NONE

ASK_EVERY = 3.0
"""Seconds. Each `holdfast health` takes a processor from the hosts."""


class Site(Protocol):
    """The cluster of a stage."""

    def spawn(self, *arguments, stdout) -> subprocess.Popen:
        """`holdfast ARGUMENTS` as an operator."""

    def settle(self, row) -> None:
        """Return when all hosts are up, and each group runs where the row needs it and is free to
        restart and move."""


@dataclass(frozen=True)
class Injected:
    """What an injection yields. It undoes the fault when its context ends."""

    object: str = ""
    """Text that the diagnosis must contain."""
    within: float = 90.0
    """Seconds in which the cause must be named, and the action begun."""
    watch: float = 15.0
    """Seconds for which nothing more may happen after that."""
    clears_within: float = 90.0


@contextlib.contextmanager
def following(site, path):
    """Yields a function that returns the cluster's events so far."""
    with path.open("wb") as file:
        process = site.spawn("events", "--follow", "--json", "--since", "all", stdout=file)
    try:
        yield lambda: [json.loads(line) for line in path.read_text().split("\n")[:-1]]
    finally:
        process.kill()
        process.wait()


def diagnoses(site):
    """What `holdfast health` says of each group, then of each node; None without an answer."""
    with site.spawn("health", "--json", stdout=subprocess.PIPE) as process:
        try:
            health = json.loads(process.communicate(timeout=60)[0])
        except subprocess.TimeoutExpired, ValueError:
            process.kill()
            return None
    if "errors" in health:
        return None
    return [one["diagnosis"] for one in (*health["groups"], *health["nodes"]) if one["diagnosis"]]


def _named(events):
    """The last diagnosis before the first action."""
    found = None
    for one in events:
        if found and score.action([one]) != NONE:
            break
        found = next(iter(score.of_type([one], "cause_diagnosed")), found)
    return found


def _about(diagnosis, injected):
    return injected.object in f"{diagnosis['object']} {diagnosis['reason']}"


def _watch(site, row, injected, events):
    """The diagnosis, and after how many seconds it was first seen."""
    began, named, seconds = time.monotonic(), None, 0.0
    end, reached = began + (injected.within if row.cause else injected.watch), not row.cause
    while time.monotonic() < end:
        found = _named(events())
        if found is None and row.action == NONE:
            found = next((one for one in diagnoses(site) or () if _about(one, injected)), None)
        if found and (named is None or found["cause"] != named["cause"]):
            named, seconds = found, time.monotonic() - began
        expected = named and (named["cause"], score.action(events())) == (row.cause, row.action)
        if expected and not reached:
            end, reached = time.monotonic() + injected.watch, True
        time.sleep(ASK_EVERY if row.action == NONE else 0.25)
    return named, seconds


def _clears(site, named, injected):
    end = time.monotonic() + injected.clears_within
    while time.monotonic() < end:
        found = diagnoses(site)
        if found is not None and all(one["object"] != named["object"] for one in found):
            return True
        time.sleep(ASK_EVERY)
    return False


def run(site, row, inject, all_events):
    """`inject(site)` is a context manager that yields `Injected`."""
    site.settle(row)
    since = wall_time()

    def events():
        return sorted((e for e in all_events() if e["time"] >= since), key=lambda e: e["time"])

    with inject(site) as injected:
        named, seconds = _watch(site, row, injected, events)
    cleared = named is None or not row.cause or _clears(site, named, injected)
    return score.Result(
        cause=named["cause"] if named else "",
        object=named["object"] if named else "",
        action=score.action(events()),
        seconds=round(seconds, 1),
        names_object=named is None or _about(named, injected),
        cleared=cleared,
    )
