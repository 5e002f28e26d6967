"""Looks for strays (I17) without stopping them: on a standby, and around a mount."""

import asyncio
import contextlib
import os
import shlex
from collections.abc import Sequence
from pathlib import Path

from holdfast.checks import probe
from holdfast.checks.names import endpoint
from holdfast.config.model import ProcessResource, Resource
from holdfast.kinds import registry
from holdfast.kinds.base import ActionFailed
from holdfast.local import image, mounts, proctable
from holdfast.local.environment import of_resource
from holdfast.recovery.core.plan import GroupPlan

WITHIN = 5.0
"""Seconds for one resource."""
_LISTENS = "0A"
"""The state of a listening socket in /proc/net/tcp."""


async def running(
    plan: GroupPlan,
    names: Sequence[str],
    epoch: int,
    folders: Sequence[str],
    *,
    probes: bool = True,
) -> str:
    """The first of these stopped resources that is seen to run, with the cure; "" if none is.

    `folders` are as for `unclaimed`. Without `probes`, none of the group's programs is run.
    """
    cures = await asyncio.gather(*(_cure(plan, name, epoch, probes) for name in names))
    found = (
        f"{name} runs on {plan.node} although Holdfast has not started it: {cure}"[:500]
        for name, cure in zip(names, cures, strict=True)
        if cure
    )
    return next(found, "") or await unclaimed(plan, names, folders)


async def unclaimed(plan: GroupPlan, names: Sequence[str], folders: Sequence[str]) -> str:
    """A copy of one of these resources that its kind does not know, with the cure; else "".

    That is a process that works in one of these mount points, and has the resource's port or its
    command. An example is the unit of a package whose program the group runs as a `process`.
    """
    for name in names if folders else ():
        with contextlib.suppress(OSError):  # a time-out is an OSError
            async with asyncio.timeout(WITHIN):
                if pid := await asyncio.to_thread(_copy_of, plan.resources[name], folders):
                    return (
                        f"process {pid} runs on {plan.node} in the place of {name}, on that node's "
                        f"own data: run `kill {pid}` there, and disable what has started it"
                    )
    return ""


async def _cure(plan: GroupPlan, name: str, epoch: int, probes: bool) -> str:
    """How a person ends the stray of a resource; "" if it has none, or that cannot be told."""
    config = plan.resources[name]
    with contextlib.suppress(ActionFailed, OSError):
        async with asyncio.timeout(WITHIN):
            if words := await registry.stray(config):
                return f"run `{shlex.join(words)}` there"
            if not probes or (commands := config.commands()) is None:
                return ""
            environment = of_resource(plan.group, name, epoch, plan.node) | commands.environment
            answer, _, _ = await probe.ask(commands.probe, environment, WITHIN)
            if answer is not probe.Answer.RUNNING:
                return ""
            if commands.environment:  # the stop command needs it, and it may hold secrets
                return "stop it there by hand"
            return f"run `{shlex.join(commands.stop)}` there"
    return ""


def _copy_of(config: Resource, folders: Sequence[str]) -> int:
    """The id of such a process as `unclaimed` describes; 0 if there is none. Raises OSError."""
    endpoints = [*config.listens(), *filter(None, map(endpoint, config.checks))]
    sockets = _listening({port for _, port in endpoints})
    command = config.command if isinstance(config, ProcessResource) else None
    if not sockets and not command:
        return 0
    folders, root = list(map(mounts.resolve, folders)), os.stat(image.host_root() or "/")
    for pid in sorted(proctable.pids()):
        with contextlib.suppress(OSError):  # it has ended, or is another user's
            same = command is not None and proctable.arguments(pid) == command
            links = _links(pid) if same or sockets else set()
            inside = any(mounts.within(link, folder) for link in links for folder in folders)
            alike = same or links & sockets
            # In a container or a rehearsal, the same path names another folder.
            if inside and alike and os.path.samestat(os.stat(f"/proc/{pid}/root"), root):
                return pid
    return 0


def _listening(ports: set[int]) -> set[str]:
    """The TCP sockets that listen on these ports, named as the links of /proc/PID/fd name them."""
    found = set[str]()
    for table in ("tcp", "tcp6") if ports else ():
        with contextlib.suppress(FileNotFoundError), Path("/proc/net", table).open() as lines:
            next(lines)
            for fields in map(str.split, lines):
                if fields[3] != _LISTENS:
                    break  # the kernel lists the listening sockets first
                if int(fields[1].rpartition(":")[2], 16) in ports:
                    found.add(f"socket:[{fields[9]}]")
    return found


def _links(pid: int) -> set[str]:
    """The working folder of a process, and what it has open. Raises OSError."""
    found = {os.readlink(f"/proc/{pid}/cwd")}
    for number in os.listdir(f"/proc/{pid}/fd"):
        with contextlib.suppress(FileNotFoundError):
            found.add(os.readlink(f"/proc/{pid}/fd/{number}"))
    return found
