"""Empties a host: keeps groups off it, and switches its groups over."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping

import msgspec

from holdfast.bus.bus import Bus
from holdfast.client import migrations
from holdfast.client.connection import Unreachable
from holdfast.client.findings import kills
from holdfast.client.groups import request_and_wait, waiting
from holdfast.client.leader import LEADER_WITHIN, read_status, status_where, store_override
from holdfast.client.terminal import report
from holdfast.errors import HoldfastError
from holdfast.events.policies import Scope
from holdfast.local.stopping import end
from holdfast.ownership import MigrationEnd
from holdfast.structs import replace
from holdfast.wire import GroupRequest, GroupStatus, MaintenanceRequest, StatusReply
from holdfast.wire.requests import Seen

MOST_STEPS = 200
"""A group is tried again when another one has left, for it may have been in its way."""


class Drained(msgspec.Struct, frozen=True, kw_only=True):
    """What became of the groups of a node: where each went, and why each other one did not."""

    node: str
    empty: bool
    incident: str | None
    changed: bool = False
    moved: dict[str, str] = {}
    left: dict[str, str] = {}
    problem: str = ""
    """Why nothing was done."""
    killed: list[str] = []
    """A sentence for each group whose stop had to kill."""
    migrated: dict[str, MigrationEnd] = {}
    """Of those that moved by live migration: the pause, or why the guest had to boot."""

    def line(self, group: str) -> str:
        """The sentence about a group that has moved."""
        ended = self.migrated.get(group)
        how = f": {migrations.outcome(group, ended)}" if ended else ""
        return f"{group} runs on {self.moved[group]}{how}"


async def empty(
    bus: Bus,
    node: str,
    seconds: float,
    reason: str,
    *,
    operator: str,
    timeout: float,
    quiet: bool,
    parallel: int = 1,
    offline: bool = False,
    anyway: bool = False,
    seen: dict[str, int] | None = None,
) -> Drained:
    """Drain a node for so many seconds, `parallel` groups at a time. Raises HoldfastError.

    `timeout` is for each group. `offline`: guests are shut down and booted, and none migrates live.
    `anyway` and `seen` are as in `MaintenanceRequest`.
    """
    await status_with(bus, node)
    why = reason or "it is drained"
    request = MaintenanceRequest(
        action="on",
        scope=Scope.NODE,
        name=node,
        seconds=seconds,
        drain=True,
        reason=why,
        operator=operator,
        offline=offline or msgspec.UNSET,
        anyway=anyway or msgspec.UNSET,
        seen=msgspec.UNSET if seen is None else seen,
    )
    kept = await store_override(bus, request)
    if not kept["done"]:
        return Drained(node=node, empty=False, incident=None, problem=kept["reason"])

    async def move(group: GroupStatus) -> str | None:
        if group.phase != "active":
            return group.reason or f"it is {group.phase}"
        if not quiet:
            report(f"{group.group} is to leave {node}")
        wanted = GroupRequest(
            action="switchover",
            group=group.group,
            operator=operator,
            reason=why,
            offline=request.offline,
            anyway=request.anyway,
            seen=Seen(owner=node, epoch=group.epoch),
        )
        try:
            return (await request_and_wait(bus, wanted, timeout, quiet=quiet, itself=False)).reason
        except Unreachable:
            return None

    drained = await _emptied(bus, node, move, parallel, timeout, kept["incident"])
    return replace(drained, changed=bool(kept["changed"] or drained.moved or drained.left))


async def _emptied(
    bus: Bus,
    node: str,
    move: Callable[[GroupStatus], Awaitable[str | None]],
    parallel: int,
    timeout: float,
    incident: str,
) -> Drained:
    """Move what runs on a node. `move` returns what was said of a group, or None if no leader
    answered."""
    tried: dict[str, frozenset[str]] = {}
    why: dict[str, str] = {}
    """What was said of each that was asked to leave."""
    moving: dict[str, asyncio.Task[None]] = {}

    def at_rest(status: StatusReply) -> bool:
        return not any(waiting(one) for one in groups_on(status, node) if one.group not in moving)

    def advance(status: StatusReply) -> object:
        return migrations.advance(g for g in status.groups if g.owner == node or g.group in why)

    async def follow(group: GroupStatus, present: frozenset[str]) -> None:
        said = await move(group)
        if said is not None:  # else there was an election: look at it again, and ask again
            tried[group.group], why[group.group] = present, said

    async def until_fewer_than(most: int) -> None:
        while moving and len(moving) >= most:
            await asyncio.wait(moving.values(), return_when=asyncio.FIRST_COMPLETED)
            for name in [name for name, task in moving.items() if task.done()]:
                moving.pop(name).result()

    try:
        for _ in range(MOST_STEPS):
            status = await status_where(bus, at_rest, timeout, advance, brief=True)
            groups = next_groups(status, node, tried, moving) if status is not None else []
            if status is None or not (groups or moving):
                break
            present = frozenset(one.group for one in groups_on(status, node))
            why = dict.fromkeys(present, "") | why
            for group in groups[: parallel - len(moving)]:
                moving[group.group] = asyncio.create_task(follow(group, present))
            await until_fewer_than(parallel if groups else 1)
        await until_fewer_than(1)
    finally:
        await end(*moving.values())

    def arrived(status: StatusReply) -> bool:
        return not any(waiting(one) for one in status.groups if one.group in why)

    # One that follows another group leaves by itself, and may be on its way still.
    last = await status_where(bus, arrived, timeout, advance, brief=True)
    return outcome_of(
        last or await read_status(bus, LEADER_WITHIN, brief=True), node, incident, why
    )


def groups_on(status: StatusReply, node: str) -> list[GroupStatus]:
    """The groups that run on a node, or may."""
    return [one for one in status.groups if one.owner == node]


def next_groups(
    status: StatusReply,
    node: str,
    tried: Mapping[str, frozenset[str]],
    moving: Collection[str] = (),
) -> list[GroupStatus]:
    """The groups that could be moved, in the order in which they are asked. Pure.

    `tried`: who was there when a group was asked to leave. If one of them has left since, it may
    have been in the way, and the group is asked again when none is `moving` any more.
    """
    present = groups_on(status, node)
    names = frozenset(one.group for one in present)
    fresh = [one for one in present if one.group not in tried and one.group not in moving]
    again = [one for one in present if one.group in tried and tried[one.group] - names]
    return fresh if moving else [*fresh, *again]


def outcome_of(status: StatusReply, node: str, incident: str, why: Mapping[str, str]) -> Drained:
    """What became of everything that was there. `why`: what was said of each that was asked."""
    left = {
        one.group: why.get(one.group) or one.reason or f"it is {one.phase} still"
        for one in groups_on(status, node)
    }
    moved = {}
    for one in status.groups:
        if one.group not in why or one.group in left:
            continue
        if one.phase == "active" and one.owner is not None:
            moved[one.group] = one.owner
        else:
            left[one.group] = f"it has left, and runs nowhere now: {one.reason or one.phase}"
    killed = [text for one in status.groups if one.group in moved for text in kills(one, node=node)]
    migrated = {
        one.group: one.last_migration
        for one in status.groups
        if one.group in moved and one.last_migration and not one.last_migration.called_off
    }
    return Drained(
        node=node,
        empty=not left,
        incident=incident,
        moved=moved,
        left=left,
        killed=killed,
        migrated=migrated,
    )


async def status_with(bus: Bus, node: str) -> StatusReply:
    """The brief status of a cluster that has this host. Raises HoldfastError."""
    status = await read_status(bus, LEADER_WITHIN, brief=True)
    names = [one.node for one in status.nodes]
    if node not in names:
        raise HoldfastError(
            "there is no such host", place=node, cure=f"name one: {', '.join(names)}"
        )
    return status
