"""The volumes' part of `config apply`: refused changes, steps of the plan, and waiting for them.

A volume and its file system grow by themselves, from the configuration. `finish` waits for that.
"""

import asyncio
import getpass
from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from rich.console import Console
from rich.text import Text

from holdfast.bus.bus import Bus
from holdfast.client.connection import Unreachable
from holdfast.client.leader import status_where
from holdfast.client.volumes import ask_storage
from holdfast.clock import monotonic
from holdfast.config.comparison import same
from holdfast.config.model import ClusterFile
from holdfast.config.problem import Problem
from holdfast.config.volume_check import mounting, replicated
from holdfast.config.volumes import (
    DrbdVolume,
    ReplicatedVolume,
    SharedVolume,
    Volume,
    size_in_bytes,
)
from holdfast.kinds.filesystem.task import GROWABLE
from holdfast.kinds.volume.section import VolumeResource
from holdfast.parsing.sizes import spelled
from holdfast.wire import StatusReply
from holdfast.wire.volumes import ChangeMember, VolumeStatus

POLL = 0.3
_AT_GROUP_START = (
    "mode",
    "max_lag",
    "on_full",
    "member_timeout",
    "resync_min_rate",
    "resync_max_rate",
)
_WHERE = ("path", "export", "device", "resource")
"""The keys that say where the data of a volume without Holdfast's own copies is."""
_ANOTHER = "add a volume with another name, and copy the data to it"


def problems(
    old: ClusterFile, new: ClusterFile, seen: Sequence[VolumeStatus] = ()
) -> list[Problem]:
    """The changes of volumes that are refused. Pure.

    `seen`: what the nodes say of their copies. Without it a volume is taken to have the size and
    the members of `old`.
    """
    found: list[Problem] = []
    for name, after in new.volumes.items():
        before, key = old.volumes.get(name), f"volumes.{name}"
        if before is None or same(before, after):
            continue
        if type(before) is not type(after):
            problem = "the driver of a volume cannot be changed"
            found.append(Problem(key=f"{key}.driver", problem=problem, cure=_ANOTHER))
        elif isinstance(before, ReplicatedVolume) and isinstance(after, ReplicatedVolume):
            copies = [one for one in seen if one.pulse.volume == name]
            found += _of_replicated(name, before, after, copies)
        else:
            problem = "this would put other data under the name of the volume"
            moved = _moved(before, after)
            found += [Problem(key=f"{key}.{one}", problem=problem, cure=_ANOTHER) for one in moved]
    return found


def _of_replicated(
    name: str, before: ReplicatedVolume, after: ReplicatedVolume, copies: list[VolumeStatus]
) -> Iterator[Problem]:
    size = size_in_bytes(before.size)
    if recorded := [one.pulse.size for one in copies if one.heard and one.pulse.size]:
        size = min(size, max(recorded))  # a growth that never happened may be taken back
    if size_in_bytes(after.size) < size:
        yield Problem(
            key=f"volumes.{name}.size",
            problem=f"a volume cannot shrink: it has {spelled(size)}",
            cure=f'keep `size = "{before.size}"`; for a smaller one, {_ANOTHER}',
        )
    for node, member in before.members.items():
        now = after.members.get(node)
        if (now is None or now.path != member.path) and not _removed(node, copies):
            yield Problem(
                key=f"volumes.{name}.members.{node}{'.path' if now else ''}",
                problem=f"the volume still has its copy at {member.path} on {node}",
                cure=f"run `holdfast volume members remove {name} {node}` first",
            )


def _removed(node: str, copies: list[VolumeStatus]) -> bool:
    """Whether the record is known to have no such member, or there is no record yet."""
    heard = [one for one in copies if one.heard]
    for one in heard:
        if one.pulse.role == "primary":
            return node not in (one.node, *(member.node for member in one.pulse.members))
    return any(one.node == node and one.pulse.standing == "none" for one in heard) and not any(
        node in one.pulse.in_sync for one in heard
    )


def _moved(before: Volume, after: Volume) -> Iterator[str]:
    for key in _WHERE:
        if getattr(before, key, None) != getattr(after, key, None):
            yield key
    if isinstance(before, DrbdVolume) and isinstance(after, DrbdVolume):
        for node, member in before.members.items():
            if node not in after.members or after.members[node].path != member.path:
                yield f"members.{node}"


def steps(old: ClusterFile, new: ClusterFile) -> list[str]:
    """A sentence for each thing that happens to the volumes that exist. Pure."""
    found: list[str] = []
    for name, before in old.volumes.items():
        after = new.volumes.get(name)
        if after is None:
            found.append(_removal(name, before))
        elif isinstance(before, ReplicatedVolume) and isinstance(after, ReplicatedVolume):
            found += _growth(new, name, size_in_bytes(before.size), size_in_bytes(after.size))
            found += _settings(name, before, after)
    return found


def _removal(name: str, volume: Volume) -> str:
    if isinstance(volume, SharedVolume):
        return f"removes the volume {name}; its data stays"
    if isinstance(volume, DrbdVolume):
        return f"removes the volume {name}; its data stays, and DRBD runs until `drbdadm down`"
    copies = ", ".join(f"{one.path} on {node}" for node, one in volume.members.items())
    return f"ends the data paths of the volume {name}; its data stays in {copies}"


def _growth(new: ClusterFile, name: str, before: int, after: int) -> Iterator[str]:
    if after < before:
        yield f"stops growing the volume {name} to {spelled(before)}"
    if after <= before:
        return
    grows = f"grows the volume {name} from {spelled(before)} to {spelled(after)}"
    group, files = _group(new, name), mounting(new, name)
    if group is None:
        yield f"{grows} when a group first uses it"
    elif files is None:
        yield (
            f"{grows}. A guest or another NBD client sees the new size only when it connects again "
            f"(`--restart {group}`); its partitions and file systems are not grown"
        )
    elif "ro" in (files.options or "").split(","):
        yield f"{grows}, but not the read-only file system on {files.mountpoint}"
    elif files.type in GROWABLE:
        yield f"{grows}, and the file system on {files.mountpoint}"
    elif files.type in (None, "auto"):
        yield f"{grows}, and the file system on {files.mountpoint} if it is {', '.join(GROWABLE)}"
    else:
        yield f"{grows}, but not the {files.type} on {files.mountpoint}: that needs its own tool"


def _settings(name: str, before: ReplicatedVolume, after: ReplicatedVolume) -> Iterator[str]:
    for key in _AT_GROUP_START:
        if getattr(before, key) != getattr(after, key):
            yield f"changes `{key}` of the volume {name} at the next start of its group"
    for key in ("verify_every", "distant_lag"):
        if getattr(before, key) != getattr(after, key):
            yield f"changes `{key}` of the volume {name} at once"
    had, has = before.nbd_clients or [], after.nbd_clients or []
    yield from (f"lets {one} read and write the volume {name}" for one in has if one not in had)
    yield from (f"cuts {one} off from the volume {name}" for one in had if one not in has)
    for node, member in after.members.items():
        was = before.members.get(node)
        if was is None:
            yield f"copies the volume {name} to {member.path} on {node}"
        elif was.path != member.path:
            yield (
                f"names {member.path} for the copy of {name} on {node}; "
                f"`holdfast volume members add {name} {node}` fills it"
            )
        elif was != member:
            yield (
                f"changes how the copy of {name} on {node} is reached, when its data path is next "
                "started (`holdfast manual volumes` says when)"
            )


def _group(cluster: ClusterFile, volume: str) -> str | None:
    for name, group in cluster.groups.items():
        resources = group.resources.values()
        if any(isinstance(one, VolumeResource) and one.volume == volume for one in resources):
            return name
    return None


class Left(NamedTuple):
    """What is still to be done for one volume."""

    what: str
    cure: str = ""
    later: bool = False
    """It needs a group or a node that does not run, so it is not waited for."""
    add: tuple[str, str] | None = None
    """The node to ask, and the member that it is to add."""


def left(
    cluster: ClusterFile,
    name: str,
    status: StatusReply,
    *,
    begun: bool,
    restarting: Collection[str] = (),
) -> Left | None:
    """The next thing that a replicated volume lacks; None: nothing. Pure.

    `begun`: something was left at an earlier look, so silence does not mean that it is done.
    """
    wanted, group = size_in_bytes(replicated(cluster)[name].size), _group(cluster, name)
    copies = [one for one in status.volumes if one.pulse.volume == name and one.heard]
    size = max((one.pulse.size for one in copies), default=0)
    new = next((one.node for one in copies if one.pulse.never_member), None)
    primaries = [one for one in copies if one.pulse.role == "primary"]
    if not primaries:
        if not (begun or new or 0 < size < wanted):
            return None
        if group is None or any(g.group == group and g.stopped_by_operator for g in status.groups):
            add = f"; then run `holdfast volume members add {name} {new}`" if new else ""
            return Left(f"it gets its size when its group starts{add}", later=True)
        return Left("waiting for a node to serve it", "`holdfast status` says why none does")
    primary = max(primaries, key=lambda one: one.pulse.epoch)
    pulse = primary.pulse
    why = f": {pulse.not_grown}" if pulse.not_grown else ""
    if pulse.size < wanted:
        cure = "give every copy room for that size, and it grows by itself; or lower `size` again"
        return Left(f"growing to {spelled(wanted)}{why}", cure)
    files = None if group in restarting else mounting(cluster, name)
    if files is not None and (begun if pulse.filled is None else pulse.filled < pulse.size):
        cure = f"{primary.node} keeps trying; or apply again with `--restart {group}`"
        return Left(f"growing the file system on {files.mountpoint}{why}", cure)
    if new is not None:
        cure = f"run `holdfast volume members add {name} {new}`"
        return Left(f"adding the copy on {new}", cure, add=(primary.node, new))
    known = {one.node for one in copies} | {one.node for one in pulse.members}
    if absent := [node for node in replicated(cluster)[name].members if node not in known]:
        what = f"{absent[0]} is not heard, and has no copy: apply again when it is back"
        return Left(what, later=True)
    return None


async def finish(
    bus: Bus,
    new: ClusterFile,
    timeout: float,
    console: Console,
    restarting: Collection[str] = (),
    begun: Collection[str] = (),
) -> bool:
    """Add new members, and wait until every volume and file system has its size.

    `restarting`: groups that are restarted next, which grows their file systems.
    `begun`: volumes that are known to have been growing.
    False: not within `timeout` seconds; the reason and the cure are printed.
    """
    deadline = monotonic() + timeout
    names = list(replicated(new))
    reported: dict[str, Left] = {}
    while names:
        status = await status_where(bus, lambda _: True, max(deadline - monotonic(), POLL))
        if status is None:
            console.print(Text("the volumes are not checked: no decider answers", "bold red"))
            return False
        for name in list(names):
            now = left(new, name, status, begun=name in (*reported, *begun), restarting=restarting)
            if now is not None and now != reported.get(name):
                console.print(Text(f"volume {name}: {now.what}"))
            if now is None and name in reported:
                size = spelled(size_in_bytes(replicated(new)[name].size))
                console.print(Text(f"volume {name}: done, it has {size}", "green"))
            if now is None or now.later:
                names.remove(name)
                continue
            first, reported[name] = now != reported.get(name), now
            if now.add and first and (refusal := await _add(bus, name, *now.add)):
                console.print(Text(f"volume {name}: {refusal}; {now.cure}", "bold red"))
                return False
        if names and monotonic() >= deadline:
            for name in names:
                last = reported[name]
                text = f"volume {name}: not done after {timeout:g} s: {last.what}; {last.cure}"
                console.print(Text(text, "bold red"))
            return False
        if names:
            await asyncio.sleep(POLL)
    return True


async def _add(bus: Bus, volume: str, primary: str, member: str) -> str:
    """Why the member was not added; empty: it was."""
    request = ChangeMember(action="add", volume=volume, member=member, operator=getpass.getuser())
    try:
        answer = await ask_storage(bus, primary, request)
    except Unreachable as error:
        return error.problem
    return "" if answer.ok else answer.text
