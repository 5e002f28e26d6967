"""`holdfast logs`: show the output of users' programs, which no event or message quotes."""

import asyncio
import contextlib
import getpass
from typing import Annotated, NamedTuple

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
)
from holdfast.client.leader import read_status
from holdfast.client.terminal import print_json, report, warn
from holdfast.config.model import ClusterFile
from holdfast.config.problem import did_you_mean
from holdfast.console.doctor import access
from holdfast.errors import HoldfastError
from holdfast.keys.confirmation import OPERATOR
from holdfast.kinds.container.section import ContainerResource
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local import program_logs
from holdfast.overrides import utc
from holdfast.wire import Refused
from holdfast.wire.logs import MAX_LINES, LogsReply, LogsRequest

REPLY_WITHIN = 5.0
LEADER_WITHIN = 3.0
"""Seconds. Logs are needed most when the cluster is in trouble, so no election is waited for."""
Lines = Annotated[int, Parameter(validator=validators.Number(gte=1, lte=MAX_LINES))]
Replies = list[tuple[str, LogsReply | Refused]]
"""By place."""
SILENT = (
    "it does not answer: see `holdfast status` for whether it is up and of this version, or run "
    "this command there as root"
)


class _Source(NamedTuple):
    """A service that serves logs, and the folders that hold them."""

    place: str
    subject: str
    folders: tuple[str, ...]

    @classmethod
    def recovery(cls, node: str) -> _Source:
        return cls(node, subjects.recovery_admin(node), log_reading.NODE_FOLDERS)

    @classmethod
    def decider(cls, place: str) -> _Source:
        return cls(place, subjects.decider_admin(place), log_reading.DECIDER_FOLDERS)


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
    here = access.find(which)
    wanted = LogsRequest(operator=getpass.getuser(), name=name, part=part, lines=lines)
    cluster, bus = here.last_known(), None
    async with contextlib.AsyncExitStack() as stack:
        if here.user != OPERATOR:
            on = on or here.place
            silence = f"without an operator's key, only the logs of {here.place} can be read"
        else:
            silence = SILENT
            try:
                target = Target(cluster=here.cluster, secrets=here.secrets)
                bus = await stack.enter_async_context(connected(target))
                cluster = await _find_newest(bus, cluster)
            except Unreachable as error:
                if not here.states:
                    raise
                silence = error.problem

        async def fetch(source: _Source) -> tuple[str, LogsReply | Refused]:
            reply = await _ask(bus, source.subject, wanted) if bus else None
            if reply is None and (state := here.states.get(source.place)):
                reply = log_reading.read(state, source.folders, wanted)
            return source.place, reply or Refused(reason=silence)

        replies = await asyncio.gather(*map(fetch, _list_sources(cluster, wanted, on)))
    return _show(replies, _list_other_logs(cluster, wanted), json=json)


async def _find_newest(bus: Bus, known: ClusterFile) -> ClusterFile:
    with contextlib.suppress(TimeoutError, HoldfastError):
        async with asyncio.timeout(LEADER_WITHIN):
            return await configurations.newest(bus, known, (await read_status(bus)).configuration)
    return known


async def _ask(bus: Bus, subject: str, request: LogsRequest) -> LogsReply | Refused | None:
    with contextlib.suppress(BusError):
        reply: LogsReply | Refused = await bus.request(
            subject, request, LogsReply | Refused, timeout=REPLY_WITHIN
        )
        return reply
    return None


def _list_sources(cluster: ClusterFile, wanted: LogsRequest, on: str | None) -> list[_Source]:
    """Return the services to ask. Raises HoldfastError."""
    name, parts, sources = wanted.name, set[str](), list[_Source]()
    if group := cluster.groups.get(name):
        parts |= {*group.resources, program_logs.ROLE_COMMAND, program_logs.FOLLOWED}
        sources += map(_Source.recovery, group.nodes)
    if name in cluster.volumes:
        parts.add(program_logs.GRANT)
        if not group or wanted.part == program_logs.GRANT:
            sources += map(_Source.recovery, cluster.nodes)
    if name in cluster.nodes:
        parts.add(program_logs.FENCE)
        sources += map(_Source.decider, cluster.cluster.all_voters())
    if not parts:
        cure = did_you_mean(name, {*cluster.groups, *cluster.volumes, *cluster.nodes})
        raise HoldfastError("there is no such group, node or volume", place=name, cure=cure)
    if wanted.part is not None and wanted.part not in parts:
        cure = did_you_mean(wanted.part, parts)
        raise HoldfastError(f"{name} has no such log", place=wanted.part, cure=cure)
    places = {source.place for source in sources}
    if on is not None and on not in places:
        cure = did_you_mean(on, places)
        raise HoldfastError(f"it keeps no log of {name}", place=on, cure=cure)
    return [source for source in dict.fromkeys(sources) if on in (None, source.place)]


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
                problems.append(f"{place}: {tail.file} cannot be read: {tail.problem}")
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
