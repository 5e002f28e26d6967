"""Finds the timers and cron jobs of this host that belong to a service."""

import asyncio
import contextlib
import os
import re
import shlex
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

from holdfast.kinds.systemd import crontabs, packages
from holdfast.kinds.systemd.manager import booted, manager
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local.file_trees import is_below

MOST_BYTES, MOST_SCRIPTS = 1 << 18, 8
_PERIODS = ("hourly", "daily", "weekly", "monthly", "yearly")
_SPOOLS = ("var/spool/cron/crontabs", "var/spool/cron/tabs", "var/spool/cron")
_IGNORED = re.compile(r"\..*|.*(~|\.(dpkg|ucf)-\w+|\.rpm\w+)")
_RUNS = ("ExecCondition", "ExecStartPre", "ExecStart", "ExecStartPost")
_NAMES = (*_RUNS, "Wants", "Requires", "Requisite", "BindsTo", "PartOf", "WorkingDirectory")


@dataclass(frozen=True, slots=True)
class Job:
    """A timer or a cron job. `text` is what the job runs, which may hold a password."""

    title: str
    file: str
    user: str
    text: str
    timer: str = ""
    """The timer's unit; empty for a cron job."""


class Belonging(NamedTuple):
    """A job of a service, and the phrase that says why it is taken for one."""

    job: Job
    phrase: str

    def advice(self, unit: str) -> str:
        """Return the sentence about a job that does not follow the group of `unit`."""
        protect = f"holdfast protect {shlex.quote(unit)}"
        if self.job.timer:
            cure = f"install it on every node, and run `{protect} --with {self.job.timer}`"
        else:
            cure = f"on every node, begin its command with `systemctl -q is-active {unit} &&`"
        accept = f"`--leave {shlex.quote(self.job.file)}` accepts it"
        return f"{self.phrase}, and does not follow the group: {cure}; {accept}"


async def jobs_of(
    units: list[str], users: list[str], paths: list[str], leave: Sequence[str]
) -> list[Belonging]:
    """Return the jobs of the service with these units, users and data folders.

    A job whose file lies in `leave` is left out. Raises ActionFailed if systemd or the package
    manager does not answer.
    """
    services = [SystemdResource(unit=one) for one in units]
    names = [one.name for one in services]
    jobs = await _timers(besides=names) if booted() else []
    jobs += await asyncio.to_thread(cron_jobs, Path("/"))
    installed = await packages.contents(await packages.owning(one.file for one in jobs))
    undecided = [job for job in jobs if not is_below(job.file, leave)]
    return list(belonging(undecided, names, users, paths, installed))


def belonging(
    jobs: Sequence[Job],
    units: Sequence[str],
    users: Collection[str],
    paths: Sequence[str],
    installed: Collection[str],
) -> Iterator[Belonging]:
    """Yield the jobs that belong to the service. `installed`: the files that packages own. Pure."""
    packaged = {file.removeprefix("/usr") for file in installed}
    for job in jobs:
        unit = next((one for one in units if _names(job.text, one.removesuffix(".service"))), "")
        if unit and _names(job.text, "is-active"):
            continue  # the job has the condition that makes it follow the service
        if job.user == "root" and job.file.removeprefix("/usr") in packaged:
            unit = ""  # the distribution's housekeeping is right on every node
        if named := next((one for one in paths if _names(job.text, one)), unit):
            yield Belonging(job, f"{job.title} names {named}")
        elif job.user in users and job.user != "root":
            yield Belonging(job, f"{job.title} runs as {job.user}")


def _names(text: str, name: str) -> bool:
    return bool(re.search(rf"(?<![\w@.-]){re.escape(name)}(?![\w@-])", text))


async def _timers(besides: Collection[str]) -> list[Job]:
    found = []
    async with manager() as systemd:
        for name in sorted(set(await systemd.loaded("*.timer")) - set(besides)):
            timer = await systemd.properties(name)
            if timer["ActiveState"] == "active" or timer["UnitFileState"].startswith("enabled"):
                found.append((timer, await systemd.properties(timer["Unit"])))
    return [await asyncio.to_thread(_timer_job, *one) for one in found]


def _timer_job(timer: Mapping[str, Any], started: Mapping[str, Any]) -> Job:
    text = " ".join([started["Id"], *(repr(started.get(key, "")) for key in _NAMES)])
    user = started.get("User") or "root"
    name, runs = timer["Id"], _with_scripts(Path("/"), text)
    return Job(f"the timer {name}", timer["FragmentPath"], user, runs, name)


def cron_jobs(root: Path) -> list[Job]:
    """Of the system's crontabs, the users' crontabs, and /etc/cron.daily and its like."""
    tables: list[tuple[Path, str | None]] = [(root / "etc/crontab", None)]
    tables += [(file, None) for file in _listed(root / "etc/cron.d")]
    tables += [(file, file.name) for spool in _SPOOLS for file in _listed(root / spool)]
    found = []
    for file, owner in tables:
        name = f"/{file.relative_to(root)}"
        for line, user, command in crontabs.entries(_text(file), owner):
            title = f"the cron job in line {line} of {name}"
            found.append(Job(title, name, user, _with_scripts(root, command)))
    for file in (one for period in _PERIODS for one in _listed(root / f"etc/cron.{period}")):
        if os.access(file, os.X_OK):
            name = f"/{file.relative_to(root)}"
            found.append(Job(f"the cron job {name}", name, "root", _code(_text(file))))
    return found


def _with_scripts(root: Path, command: str) -> str:
    """The command, and the scripts that it names."""
    named = list(dict.fromkeys(re.findall(r"(?<![\w.])/([\w@.+/-]+)", command)))[:MOST_SCRIPTS]
    texts = (_text(root / path.lstrip("/")) for path in named)
    return "\n".join([command, *(_code(text) for text in texts if text.startswith("#!"))])


def _code(script: str) -> str:
    return "\n".join(line for line in script.split("\n") if not line.lstrip().startswith("#"))


def _listed(folder: Path) -> list[Path]:
    with contextlib.suppress(OSError):
        return sorted(one for one in folder.iterdir() if not _IGNORED.fullmatch(one.name))
    return []


def _text(file: Path) -> str:
    with contextlib.suppress(OSError):
        if file.is_file() and file.stat().st_size:  # a file of /proc has no size, and may block
            with file.open("rb") as opened:
                return opened.read(MOST_BYTES).decode(errors="replace")
    return ""
