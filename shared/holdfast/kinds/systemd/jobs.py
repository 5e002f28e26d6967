"""Finds the jobs of this host that would run against a service's empty folder on a standby."""

import asyncio
import re
import shlex
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import NamedTuple

from holdfast.kinds.container.section import ContainerResource
from holdfast.kinds.section import ResourceSection
from holdfast.kinds.systemd import packages, schedules
from holdfast.kinds.systemd.manager import booted
from holdfast.kinds.systemd.schedules import Job
from holdfast.kinds.systemd.scripts import Service, Shell, Use
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local import certbot, image, mounts
from holdfast.local.file_trees import is_below


class Stranded(NamedTuple):
    """A job that uses data, and does not follow that data to another node."""

    job: Job
    use: Use

    def advice(self, unit: str, *, protect: str = "", may_stay: bool = True) -> str:
        """Return the finding with its remedies.

        `unit` is empty for a service without one. `protect` is the command that takes the options,
        unless the operator is typing it. Without `may_stay`, the group cannot store `--leave`.
        """
        job, folder = self.job, self.use.folder
        guard = f"systemctl -q is-active {unit}" if unit else f"mountpoint -q {shlex.quote(folder)}"

        def give(option: str, value: str) -> str:
            # Without backticks, a refusal does not offer the option as the one to take.
            words = f"{option} {shlex.quote(value)}"
            return f"on the owner, run `{protect} {words}`" if protect else f"give {words}"

        if self.use.among_others:
            remedy = "give it --exclude for that folder, and copy the folder in a job of its own"
        elif job.timer and unit:
            remedy = f"install it on every node, start it, and {give('--with', job.timer)}"
        elif job.title.startswith("the timer"):
            remedy = f"add `ExecCondition={guard}` to its service"
        else:
            remedy = f"begin its command with `{guard} || exit 0;`"
        accept = f"; if it does no harm there, {give('--leave', job.file)}" if may_stay else ""
        return f"{job.title} uses {folder}, which has no data on a standby: {remedy}{accept}"


def service_of(sections: Sequence[ResourceSection], folders: Sequence[str]) -> Service:
    """Return the service that these resources make up. Its units keep their order. Pure."""
    units = (one for one in sections if isinstance(one, SystemdResource))
    names = dict.fromkeys(name for one in units for name in (one.name, *(one.triggers or ())))
    containers = (one for one in sections if isinstance(one, ContainerResource))
    named = [name for one in containers if (name := one.name or one.project_name)]
    return Service(units=[*names], folders=folders, containers=named)


async def stranded(service: Service, leave: Sequence[str]) -> list[Stranded]:
    """Return the jobs that use the service's folders, unless their files lie in `leave`.

    Raises ActionFailed if systemd or the package manager does not answer, and OSError.
    """
    if not service.folders:
        return []
    jobs = await schedules.timers(besides=service.units) if booted() else []
    jobs += await asyncio.to_thread(list, schedules.in_files(Path(image.host_root() or "/")))
    return await using([job for job in jobs if not is_below(job.file, leave)], service)


async def using(jobs: Sequence[Job], service: Service) -> list[Stranded]:
    """Return those of the jobs that use the service's folders. Raises as `stranded`."""

    def read() -> list[tuple[Job, set[Use]]]:
        avoided = mounts.with_shared_storage(service.folders)
        return [(job, _uses(job, service, avoided)) for job in jobs]

    candidates, found = await asyncio.to_thread(read), []
    stock = await packages.unchanged({use.file for _, uses in candidates for use in uses})
    for job, uses in candidates:
        # A package's housekeeping is right on every node, but its backup is not.
        harmful = [u for u in uses if u.file not in stock or (u.copies and not u.among_others)]
        if harmful:
            found.append(Stranded(job, min(harmful, key=lambda use: (use.among_others, use))))
    return found


async def timers_of(service: Service, users: Collection[str], leave: Sequence[str]) -> list[str]:
    """Return the timers that belong into the service's group. Raises as `stranded`."""
    timers = await schedules.timers(besides=service.units)
    timers = [job for job in timers if not is_below(job.file, leave) and not _asks(job, service)]
    uses = {one.job.timer: one.use for one in await using(timers, service)}
    names = "|".join(re.escape(unit.removesuffix(".service")) for unit in service.units)
    mention = re.compile(rf"(?<![\w@.-])({names})(?![\w@-])")
    naming = [job for job in timers if mention.search(f"{job.related} {job.script}")]
    stock = await packages.unchanged([job.file for job in naming if job.user == "root"])
    is_started_by_certbot = (await asyncio.to_thread(certbot.started_units)) & {*service.units}

    def belongs(job: Job) -> bool:
        if is_started_by_certbot and "certbot" in job.script:
            return True
        if job.timer in uses:
            return not uses[job.timer].among_others  # each host needs the backup of its own files
        return (job in naming and job.file not in stock) or job.user in {*users} - {"root"}

    return [job.timer for job in timers if belongs(job)]


def _asks(job: Job, service: Service) -> bool:
    """Return whether a job follows the service by a condition of its own."""
    names = (unit.removesuffix(".service") for unit in service.units)
    return "is-active" in job.script and any(name in job.script for name in names)


def _uses(job: Job, service: Service, avoided: Sequence[str]) -> set[Use]:
    variables = {"HOME": schedules.home_of(job.user), "USER": job.user, **job.variables}
    shell = Shell(
        service=service, avoided=avoided, directory=variables["HOME"], variables=variables
    )
    return set(shell.uses(job.script, job.source))
