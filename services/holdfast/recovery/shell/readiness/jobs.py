"""Finds the timers and cron jobs on a group's owner that would not follow the group."""

import asyncio
import contextlib
import pwd

from holdfast.kinds.systemd.section import SystemdResource
from holdfast.recovery.core.plan import GroupPlan
from holdfast.recovery.shell.readiness import reader, reading

LONGEST = 320
"""Characters: the pulse of 64 groups must fit one message."""


async def left_behind(plan: GroupPlan) -> str:
    """Return a sentence about the first such job; empty if there is none. Raises ActionFailed."""
    # Recovery also runs without the extra `host`.
    from holdfast.kinds.systemd import family, jobs

    resources = (plan.resources[name] for name in plan.startable)
    sections = [section for section in resources if isinstance(section, SystemdResource)]
    if plan.moving is None or not sections:
        return ""
    cgroups = [cgroup for section in sections for cgroup in await family.of_daemons(section.name)]
    users = await asyncio.to_thread(_users, {pid for cgroup in cgroups for pid in cgroup.pids()})
    units = [name for section in sections for name in (section.name, *(section.triggers or ()))]
    found = await jobs.jobs_of(units, users, list(plan.moving), reader.own_paths(plan))
    if not found:
        return ""
    more = f" (and {len(found) - 1} more)" if len(found) > 1 else ""
    return reading.printable(found[0].advice(sections[0].name))[:LONGEST] + more


def _users(pids: set[int]) -> list[str]:
    """Return the users of a service, without the people whom a root service only acts for."""
    uids, names = reading.users_of(pids), []
    for uid in uids:
        with contextlib.suppress(KeyError):
            if uid < 1000 or (0 not in uids and uid < 61_184):
                names.append(pwd.getpwuid(uid).pw_name)
    return names
