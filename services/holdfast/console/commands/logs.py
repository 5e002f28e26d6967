"""`holdfast logs`: show the output of users' programs, which no event or message quotes."""

import asyncio
import contextlib
import getpass
import os
from pathlib import Path
from typing import Annotated

import msgspec
from cyclopts import Parameter, validators

from holdfast import log_reading
from holdfast.bus import subjects
from holdfast.bus.bus import Bus, BusError
from holdfast.client import configurations
from holdfast.client.connection import (
    DEFAULT_CLUSTER,
    Target,
    Unreachable,
    Which,
    connected,
    this_place,
)
from holdfast.client.leader import read_status
from holdfast.client.terminal import print_json, report, warn
from holdfast.config.model import ClusterFile
from holdfast.config.problem import did_you_mean
from holdfast.errors import HoldfastError
from holdfast.kinds.container.section import ContainerResource
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local import program_logs
from holdfast.overrides import utc
from holdfast.structs import replace
from holdfast.wire import Refused
from holdfast.wire.logs import MAX_LINES, LogsReply, LogsRequest

REPLY_WITHIN = 5.0
LEADER_WITHIN = 3.0
"""Seconds. Logs are needed most when the cluster is in trouble, so no election is waited for."""
Lines = Annotated[int, Parameter(validator=validators.Number(gte=1, lte=MAX_LINES))]
Replies = list[tuple[str, LogsReply | Refused]]
"""By place."""


async def logs(
    name: str,
    part: str | None = None,
    /,
    *,
    on: str | None = None,
    lines: Lines = 50,
    json: bool = False,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Show what a group's programs, checks and commands have printed, on each of its nodes.

    Output may hold secrets, so events and notifications only name this command. It needs an
    operator's key. Without one, or while the bus is down, root on a host sees that host's logs.

    The command exits with 1 if a place has not given its logs.

    Parameters
    ----------
    name
        A group. Or a node, for the output of its fence agents, or a volume, for its `grant`.
    part
        A resource of the group, or `on_role_change`, or `follows`. The default is all of them.
    on
        Ask only this place.
    lines
        The most lines of each log, up to 1000. A place sends at most 36 KiB in all.
    json
        Print the logs as JSON.
    """
    target = which.to_read()
    wanted = LogsRequest(operator=getpass.getuser(), place="", name=name, part=part, lines=lines)
    if target.place:
        cluster, replies = target.cluster, _read_here(target.cluster, wanted, on)
    else:
        try:
            cluster, replies = await _ask_cluster(target, wanted, on)
        except Unreachable as error:
            if which != DEFAULT_CLUSTER or not this_place() or os.geteuid():
                raise
            cluster, replies = target.cluster, _read_here(target.cluster, wanted, on)
            replies.append(("the other places", Refused(reason=error.problem)))
    return _show(replies, _list_other_logs(cluster, wanted), json=json)


def _list_sources(
    cluster: ClusterFile, wanted: LogsRequest, on: str | None
) -> list[tuple[str, str]]:
    """Return the place and the subject of each service to ask. Raises HoldfastError."""
    name, parts, sources = wanted.name, set[str](), list[tuple[str, str]]()
    if group := cluster.groups.get(name):
        parts |= {*group.resources, program_logs.ROLE_COMMAND, program_logs.FOLLOWED}
        sources += [(node, subjects.recovery_admin(node)) for node in group.nodes]
    if name in cluster.volumes:
        parts.add(program_logs.GRANT)
        if not group or wanted.part == program_logs.GRANT:
            sources += [(node, subjects.recovery_admin(node)) for node in cluster.nodes]
    if name in cluster.nodes:
        parts.add(program_logs.FENCE)
        sources += [(voter, subjects.admin("decider")) for voter in cluster.cluster.all_voters()]
    if not parts:
        cure = did_you_mean(name, {*cluster.groups, *cluster.volumes, *cluster.nodes})
        raise HoldfastError("there is no such group, node or volume", place=name, cure=cure)
    if wanted.part is not None and wanted.part not in parts:
        cure = did_you_mean(wanted.part, parts)
        raise HoldfastError(f"{name} has no such log", place=wanted.part, cure=cure)
    places = {place for place, _ in sources}
    if on is not None and on not in places:
        cure = did_you_mean(on, places)
        raise HoldfastError(f"it keeps no log of {name}", place=f"--on {on}", cure=cure)
    return [source for source in dict.fromkeys(sources) if on in (None, source[0])]


async def _ask_cluster(
    target: Target, wanted: LogsRequest, on: str | None
) -> tuple[ClusterFile, Replies]:
    cluster = target.cluster
    async with connected(target) as bus:
        with contextlib.suppress(TimeoutError, HoldfastError):
            async with asyncio.timeout(LEADER_WITHIN):
                status = await read_status(bus)
                cluster = await configurations.newest(bus, cluster, status.configuration)
        sources = _list_sources(cluster, wanted, on)
        asked = (_ask(bus, subject, replace(wanted, place=place)) for place, subject in sources)
        return cluster, list(await asyncio.gather(*asked))


async def _ask(bus: Bus, subject: str, request: LogsRequest) -> tuple[str, LogsReply | Refused]:
    try:
        reply = await bus.request(subject, request, LogsReply | Refused, timeout=REPLY_WITHIN)
    except BusError:
        reply = Refused(
            reason="it does not answer: see `holdfast status` for whether it is up and of this "
            "version. Root on that machine can still read its logs"
        )
    return request.place, reply


def _read_here(cluster: ClusterFile, wanted: LogsRequest, on: str | None) -> Replies:
    """Read this machine's logs from its disk. Raises HoldfastError."""
    here = this_place()
    place, state = here["PLACE"], Path(here["STATE"])
    if on not in (None, place):
        cure = f"run this as root on {on}, or where an operator's key reaches the cluster"
        raise HoldfastError(f"only the logs of {place} can be read", place=f"--on {on}", cure=cure)
    _list_sources(cluster, wanted, on)  # refuses a wrong name
    folders = (*log_reading.NODE_FOLDERS, *log_reading.DECIDER_FOLDERS)
    try:
        return [(place, log_reading.read(state, folders, wanted))]
    except OSError as error:
        problem = f"it cannot be read: {error.strerror}"
        raise HoldfastError(problem, place=str(error.filename), cure="run this as root") from error


def _list_other_logs(cluster: ClusterFile, wanted: LogsRequest) -> list[str]:
    """Name the logs that systemd and the container engine keep."""
    group, notes = cluster.groups.get(wanted.name), []
    for name, resource in group.resources.items() if group else ():
        if wanted.part not in (None, name):
            continue
        if isinstance(resource, SystemdResource):
            notes.append(f"`journalctl --unit {resource.name}` on a node shows what {name} prints")
        elif isinstance(resource, ContainerResource):
            notes.append(f"`docker logs` or `podman logs` on a node shows what {name} prints")
    return notes


class _Log(msgspec.Struct, frozen=True, kw_only=True):
    place: str
    file: str
    modified: str
    lines: list[str]


def _show(replies: Replies, notes: list[str], *, json: bool) -> int:
    """Print the logs, the newest last, and return the exit code."""
    found, problems = list[tuple[float, _Log]](), list[str]()
    for place, reply in replies:
        if isinstance(reply, Refused):
            problems.append(f"{place}: {reply.reason}")
            continue
        if reply.omitted:
            notes = [*notes, f"{place} has {reply.omitted} older logs: name a resource"]
        for tail in reply.logs:
            if tail.problem:
                problems.append(f"{place}: {tail.problem}")
                continue
            lines = tail.content.decode(errors="replace").replace("\r\n", "\n").split("\n")
            log = _Log(place=place, file=tail.file, modified=utc(tail.modified), lines=lines)
            found.append((tail.modified, log))
    ordered = [log for _, log in sorted(found, key=lambda pair: pair[0])]
    if json:
        print_json({"logs": ordered, "problems": problems, "notes": notes})
        return int(bool(problems))
    for log in ordered:
        report(f"{log.place}: {log.file}, last written {log.modified}", "bold")
        # The mark keeps a program's line from passing for one of Holdfast's.
        report("\n".join(f"  | {line}" for line in log.lines))
    if not ordered and len(problems) < len(replies):
        report("no output was logged")
    for note in notes:
        report(note)
    for problem in problems:
        warn(problem)
    return int(bool(problems))
