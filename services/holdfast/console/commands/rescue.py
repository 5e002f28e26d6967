"""`holdfast rescue`: run a group on this host, without its cluster."""

import asyncio
import contextlib
import sys
from pathlib import Path

lazy import psutil

from holdfast import clock
from holdfast.checks.names import endpoint
from holdfast.client.arguments import DryRun, Reason, Timeout, Yes
from holdfast.client.recording import login
from holdfast.client.terminal import report
from holdfast.config.examination import RESCUE_PORT
from holdfast.config.volume_check import replicated, volumes_of
from holdfast.console.deploy import disaster_steps, machine
from holdfast.console.disaster import local, sighting
from holdfast.console.disaster.local import Here
from holdfast.console.frame.endings import Unchanged, confirm, exit_code
from holdfast.console.frame.results import framed
from holdfast.errors import HoldfastError
from holdfast.ids import uuid7
from holdfast.kinds.address import network
from holdfast.kinds.address.kind import in_use
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.base import Unable
from holdfast.rescue import files, notices
from holdfast.rescue.mark import MARK, SUPERSEDED, Mark, Rescue, epoch_above, rebuilt
from holdfast.rescue.stops import read_stops

POLL = 0.25
_SWITCH_OFF = "switch that machine off, or rescue the group there"


@framed
async def rescue(
    group: str,
    /,
    *,
    reason: Reason = "",
    dry_run: DryRun = False,
    yes: Yes = False,
    timeout: Timeout = 180.0,
) -> int:
    """Run a group on this host, from its own copy, when the majority is lost or Holdfast is broken.

    Run the command as root. It needs neither the bus nor keys, and refuses if it finds a leader or
    the service still answers. The host leaves its cluster and keeps the group running, even after a
    reboot, until you run `holdfast rebuild`.

    The command exits with 0 if the group runs, 1 if you decline or the group has not started yet,
    and 2 after a refusal or an error.

    Parameters
    ----------
    group
        The group.
    reason
        Why you do this. `holdfast rebuild` writes it to the event log.
    timeout
        How long to wait for the group to start, such as 90s or 5m.
    """
    here = _host_of(group)
    if new := group not in _mark(here).running():
        _require_copies(here, group)
        await _require_alone(here, group)
        report("\n".join(_plan(here, group)))
        await confirm("Are the other hosts off, and will they stay off?", yes=yes, dry_run=dry_run)
        if not yes:
            await _require_alone(here, group)  # the question may have been open for long
    elif dry_run:
        raise Unchanged(f"{group} is rescued here already")
    try:
        mark = _begin(here, group, reason)
    except machine.Failed as error:
        raise error.at(here.place) from error
    return exit_code(await _follow(here, mark, group, timeout), changed=new)


def _host_of(group: str) -> Here:
    here = local.find()
    if here is None:
        cure = "run this as root on a surviving host"
        raise HoldfastError("no place is found here", place="this machine", cure=cure)
    own = [name for name, one in here.cluster.groups.items() if here.place in one.nodes]
    if group not in own:
        cure = f"one of: {', '.join(own)}" if own else "run this on one of the group's `nodes`"
        raise HoldfastError(f"is no group that {here.place} can run", place=group, cure=cure)
    return here


def _mark(here: Here) -> Mark:
    with contextlib.suppress(HoldfastError):  # a damaged one is written anew
        return files.load(here.state / MARK, Mark) or Mark(id="")
    return Mark(id="")


def _require_copies(here: Here, group: str) -> None:
    for volume in replicated(here.cluster).keys() & volumes_of(here.cluster, group):
        if (copy := here.copy(volume)) is None or copy.obstacle():
            cure = "rescue the group on another host, or restore it after `holdfast rebuild`"
            raise HoldfastError(here.currency(volume), place=f"volume {volume}", cure=cure)


async def _require_alone(here: Here, group: str) -> None:
    """Refuses while anything shows that the cluster or the service lives."""
    cluster, voters = here.cluster, here.cluster.cluster.voters
    others = [one for one in cluster.places() if one != here.place]
    up, told = await asyncio.gather(
        sighting.with_bus(cluster), notices.ask(cluster, others, here.secrets)
    )
    for one in told:
        if one.node != here.place and one.node in up and group in (one.groups or [group]):
            raise HoldfastError(one.sentence(), place=group, cure=f"go on at {one.node}")
    if any(one in up for one in others):
        statuses = await sighting.ask_leader(cluster, here.place, here.secrets, up)
        for status in filter(None, statuses.values()):
            cure = "follow `holdfast status`; if the keys or records are lost, `holdfast rebuild`"
            problem = f"is alive, and led by {status.leader}"
            raise HoldfastError(problem, place=f"cluster {status.cluster}", cure=cure)
        closed = [one for one in up if one not in (here.place, *statuses)]
        if closed and 2 * len({*up} & {*voters} - {here.place}) > len(voters):
            problem = "may still be a cluster, and this host's key does not get in to ask"
            cure = "switch them off; if their certificates have expired, run `holdfast rebuild`"
            raise HoldfastError(problem, place=", ".join(closed), cure=cure)
    await _require_no_service(here, group)


async def _require_no_service(here: Here, group: str) -> None:
    config = here.cluster.groups[group]
    checks = [check for one in config.resources.values() for check in one.checks]
    ports = {port for _, port in filter(None, map(endpoint, checks))}
    sections = [one for one in config.resources.values() if isinstance(one, AddressResource)]
    addresses = {(at := one.on_node(node)).address: at for one in sections for node in config.nodes}
    for address, section in addresses.items():
        if network.where(address):
            continue
        ip, holder = address.partition("/")[0], ""
        with contextlib.suppress(Unable, OSError):  # the address of another site
            holder = await in_use(section)
        asked = (sighting.listens([ip], port) for port in ports)
        if holder or any(await asyncio.gather(*asked)):
            problem = f"its address {ip} answers{holder and f': {holder}'}"
            raise HoldfastError(problem, place=group, cure=_SWITCH_OFF)
    for name, volume in replicated(here.cluster).items():
        if name in volumes_of(here.cluster, group):
            await _require_no_primary(name, volume.members[here.place].port)


async def _require_no_primary(volume: str, port: int) -> None:
    """The link of a primary that has just died takes some seconds to end."""
    deadline = clock.monotonic() + 15.0
    while peers := [
        one.raddr.ip
        for one in psutil.net_connections("tcp")
        if one.status == psutil.CONN_ESTABLISHED and one.raddr and one.laddr
        if one.laddr.port == port
    ]:
        if clock.monotonic() > deadline:
            problem = f"its primary at {peers[0]} is alive"
            raise HoldfastError(problem, place=f"volume {volume}", cure=_SWITCH_OFF)
        await asyncio.sleep(POLL)


def _plan(here: Here, group: str) -> list[str]:
    config = here.cluster.groups[group]
    others = ", ".join(one for one in config.nodes if one != here.place) or "the other hosts"
    lines = [f"{here.place} leaves its cluster, and runs {group}{_at(here, group)}."]
    lines += [f"  volume {one}: {here.currency(one)}" for one in volumes_of(here.cluster, group)]
    if group in (stops := read_stops(here.state)).reasons:
        lines.append(f"  {stops.describe(group)}, and this starts it again")
    for name in set(config.requires) - _mark(here).running().keys():
        lines.append(f"  {group} requires {name}, which is not rescued here")
    if notice := files.load(here.state / SUPERSEDED, notices.Notice):
        lines.append(f"  {notice.sentence()}: what was written there is not in this copy")
    return [
        *lines,
        f"Old machines that reach this host at TCP port {RESCUE_PORT} start and fence nothing.",
        f"If they do not reach it, they can run {group} a second time, and switch this host off.",
        f"Nothing is fenced now: only your word says that {others} will not run it.",
        "Cut their power, and change the password of this host's fence device.",
    ]


def _at(here: Here, group: str) -> str:
    sections = (one.on_node(here.place) for one in here.cluster.groups[group].resources.values())
    addresses = ", ".join(str(one.ending()) for one in sections if isinstance(one, AddressResource))
    return addresses and f" at {addresses}"


def _begin(here: Here, group: str, reason: str) -> Mark:
    """Write the mark. Running services see it by themselves. Raises Failed."""
    with machine.session():
        mark = _mark(here)
        rescues, volumes = mark.running(), volumes_of(here.cluster, group)
        epochs = [copy.epoch for copy in map(here.copy, volumes) if copy]
        with contextlib.suppress(HoldfastError):
            epochs.append(rebuilt(here.secrets).epoch)
        rescues[group] = rescues.get(group) or Rescue(
            group=group,
            node=here.place,
            operator=login(),
            reason=reason,
            at=clock.wall_time(),
            epoch=epoch_above(epochs),
            loss="; ".join(f"{one}: {here.currency(one)}" for one in volumes),
        )
        told = _notices(here, [*rescues]) or mark.notices
        mark = Mark(id=uuid7(), rescues=list(rescues.values()), notices=told)
        files.store(here.state / MARK, mark, 0o644)  # in containers, the services are not root
        if here.state == machine.STATE and Path(machine.ETC, "place.env").exists():
            disaster_steps.follow_mark(sys.prefix, host=True)
    return mark


def _notices(here: Here, groups: list[str]) -> list[notices.Notice]:
    name = here.cluster.cluster.name
    notice = notices.Notice(cluster=name, node=here.place, groups=groups, at=clock.wall_time())
    try:
        return [*rebuilt(here.secrets).notices, notices.sign(notice, here.secrets)]
    except HoldfastError as error:
        text = f"warning: old machines will not learn of this: {error.place}: {error.problem}"
        report(text, style="yellow")
        return []


async def _follow(here: Here, mark: Mark, group: str, timeout: float) -> int:
    deadline, problem = clock.monotonic() + timeout, ""
    while True:
        progress = here.progress(mark)
        if progress and progress.phases.get(group) == "active":
            report(f"{group} runs on {here.place}{_at(here, group)}", style="green")
            report("It has no other copy now. When new machines are ready: holdfast rebuild")
            return 0
        if progress and progress.problems.get(group, problem) != problem:
            problem = progress.problems[group]
            report(f"{group} has not started, and is tried again: {problem}", style="yellow")
        if clock.monotonic() > deadline:
            why = "see `holdfast status`" if progress else "start recovery, and see its log"
            report(f"{group} does not run yet: {why}", style="red")
            return 1
        await asyncio.sleep(POLL)
