"""Lists the jobs that this host runs by the clock: those of cron, anacron and systemd's timers."""

import contextlib
import os
import pwd
import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from holdfast.kinds.systemd import crontabs
from holdfast.kinds.systemd.manager import manager
from holdfast.kinds.systemd.scripts import text_of
from holdfast.local import file_trees, mounts

_TABLES = ("etc/crontab", "etc/anacrontab")
_PERIODS = [f"etc/cron.{one}" for one in ("hourly", "daily", "weekly", "monthly", "yearly")]
_SPOOLS = ("var/spool/cron/crontabs", "var/spool/cron/tabs", "var/spool/cron")
_TIMERS = ("etc/systemd/system", "etc/systemd/system/timers.target.wants")
_IGNORED = re.compile(r"\..*|.*(~|\.(dpkg|ucf)-\w+|\.rpm\w+)")
_SWITCHED_OFF = re.compile(r".*\.(disabled?|off|bak|old|orig)")
"""Debian's cron ignores these in /etc, but that of RHEL runs them."""
_RUNS = ("ExecStart", "ExecStartPost", "ExecStop", "ExecStopPost")
_DEPENDENCIES = ("Wants", "Requires", "BindsTo", "PartOf")


@dataclass(frozen=True, kw_only=True)
class Job:
    """A timer or a cron job."""

    title: str
    file: str
    user: str
    script: str
    """What the job does, as a shell would be told. It may hold a password."""
    source: str
    """The one file that defines the script; empty if several do."""
    variables: Mapping[str, str] = field(default_factory=dict)
    timer: str = ""
    """The system's timer; empty for any other job."""
    related: str = ""
    """The names of the timer's service and of the units that this depends on."""


async def timers(besides: Collection[str]) -> list[Job]:
    """Return the system's timers that run, or will after a boot. Raises ActionFailed."""
    found = []
    async with manager() as systemd:
        for name in sorted(set(await systemd.loaded("*.timer")) - set(besides)):
            timer = await systemd.properties(name)
            enabled = timer["UnitFileState"].startswith("enabled")
            if (timer["ActiveState"] == "active" or enabled) and timer["Unit"] not in besides:
                found.append(timer_job(timer, await systemd.properties(timer["Unit"])))
    return found


def timer_job(timer: Mapping[str, Any], service: Mapping[str, Any]) -> Job:
    """Return the job of a timer, from systemd's properties of it and its service. Pure."""
    conditions = [*timer.get("Conditions", ()), *service.get("Conditions", ())]
    guards = [f"is-active {unit}" for unit in service.get("Requisite", ())]
    guards += [" ".join(command[1]) for command in service.get("ExecCondition", ())]
    guards += [
        f"mountpoint {path}"
        for kind, _, negated, path, _ in conditions
        if kind == "ConditionPathIsMountPoint" and not negated
    ]
    lines = [
        *(f"{guard} || exit" for guard in guards),
        *(f". {file}" for file, _ in service.get("EnvironmentFiles", ())),
        *(f"/var/lib/{folder}" for folder in service.get("StateDirectory", ())),
        f"cd {service.get('WorkingDirectory', '').lstrip('!-') or '/'}",
        *(
            " ".join(command) + ("" if may_fail else " || exit")
            for _, command, may_fail, *_ in service.get("ExecStartPre", ())
        ),
        *(" ".join(command[1]) for key in _RUNS for command in service.get(key, ())),
    ]
    related = [unit for key in _DEPENDENCIES for unit in service.get(key, ())]
    return Job(
        title=f"the timer {timer['Id']}",
        file=timer["FragmentPath"],
        user=service.get("User") or "root",
        script="\n".join(lines),
        source="" if service.get("DropInPaths") else service["FragmentPath"],
        variables=crontabs.variables("\n".join(service.get("Environment", ()))),
        timer=timer["Id"],
        related=" ".join([service["Id"], *related]),
    )


def in_files(root: Path) -> Iterator[Job]:
    """Yield the jobs of cron and anacron, and the timers of users who need not be logged in."""
    servers = mounts.with_shared_storage(())

    def is_local(path: str) -> bool:  # a file server may hang
        return not file_trees.is_below(file_trees.follow(path, servers).target, servers)

    tables: list[tuple[Path, str | None]] = [(root / table, None) for table in _TABLES]
    tables += [(file, None) for file in _in_use(root, "etc/cron.d")]
    tables += [(file, file.name) for spool in _SPOOLS for file in _listed(root / spool)]
    for file, owner in tables:
        name, text = f"/{file.relative_to(root)}", text_of(str(file))
        anacron, variables = name == "/etc/anacrontab", crontabs.variables(text)
        for entry in crontabs.anacron_entries(text) if anacron else crontabs.entries(text, owner):
            yield Job(
                title=f"the cron job in line {entry.line} of {name}",
                file=name,
                user=entry.user,
                script=entry.command,
                source=name,
                variables=variables,
            )
    for file in (one for period in _PERIODS for one in _in_use(root, period)):
        if is_local(name := f"/{file.relative_to(root)}") and os.access(file, os.X_OK):
            text = text_of(str(file))
            yield Job(
                title=f"the cron job {name}", file=name, user="root", script=text, source=name
            )
    for user in _listed(root / "var/lib/systemd/linger"):
        yield from _timers_of(user.name, root) if is_local(home_of(user.name)) else ()


def _in_use(root: Path, folder: str) -> list[Path]:
    is_debian = os.path.exists(root / "etc/debian_version")
    files = _listed(root / folder)
    return [file for file in files if not (is_debian and _SWITCHED_OFF.fullmatch(file.name))]


def _timers_of(user: str, root: Path) -> Iterator[Job]:
    units = f"{home_of(user)}/.config/systemd/user"
    for timer in _listed(root / units.lstrip("/") / "timers.target.wants"):
        name = f"{units}/{timer.stem}.service"
        text = text_of(str(root / name.lstrip("/"))).replace("%h", "~")
        text = re.sub(r"(?m)^ExecCondition=(.*)", r"\1 || exit", text)
        text = re.sub(r"(?m)^Exec\w+=-?", "", text.replace("WorkingDirectory=", "cd "))
        title = f"the timer {timer.name} of {user}"
        yield Job(title=title, file=name, user=user, script=text, source=name)


def home_of(user: str) -> str:
    """Return the folder in which cron starts the jobs of a user."""
    try:
        return pwd.getpwnam(user).pw_dir or "/"
    except KeyError, ValueError:
        return "/"


def change_times(root: Path) -> list[int]:
    """Return numbers that change when a job is added, edited or removed in the usual ways."""
    folders = [root / folder for folder in ("etc/cron.d", *_PERIODS, *_SPOOLS)]
    paths = [*(root / path for path in (*_TABLES, *_TIMERS)), *folders]
    times = []
    for path in (*paths, *(file for folder in folders for file in _listed(folder))):
        with contextlib.suppress(OSError):
            times.append(path.lstat().st_ctime_ns)
    return times


def _listed(folder: Path) -> list[Path]:
    with contextlib.suppress(OSError):
        return sorted(one for one in folder.iterdir() if not _IGNORED.fullmatch(one.name))
    return []
