"""Requests to start, stop or move a group, now or later, followed until they have an outcome."""

import getpass
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Literal

import msgspec

from holdfast.bus.bus import Bus
from holdfast.client import migrations
from holdfast.client.findings import describe_switchover, kills
from holdfast.client.leader import ask_with_retries, has, read_status, status_where
from holdfast.client.terminal import report
from holdfast.clock import monotonic
from holdfast.codes import Code
from holdfast.errors import HoldfastError
from holdfast.parsing.times import future_time
from holdfast.wire import (
    Begun,
    GroupRequest,
    GroupStatus,
    Refused,
    ScheduledStatus,
    ScheduleRequest,
    StatusReply,
)
from holdfast.wire.requests import Seen

REPORT_AFTER = 3.0
"""Seconds in one phase after which it is worth a word what it waits for."""
REPORT_MIGRATION_EVERY = 2.0
_WAITS = {
    "stopping": "it is being stopped on {owner}",
    "starting": "it is being started on {owner}",
    "fencing": "{owner} is to be switched off",
}
UNDER_WAY_WITHIN = 5.0
FURTHEST = timedelta(days=31)


@dataclass
class Progress:
    """Fed with every status that is seen."""

    group: str
    silent: set[str] = field(default_factory=set, kw_only=True)
    """Boots that have not been heard since before the request, so that it did not cost them."""
    _phase: tuple[str, str | None] = ("", None)
    _since: float = 0.0
    _reported: str = ""
    _left: dict[str, tuple[str, str]] = field(default_factory=dict)
    """Nodes that it was to leave: their boot, and why they were to be switched off for it."""

    def update(self, status: StatusReply, now: float) -> str:
        """Note a status, and return what the group waits for if that is new and worth a line."""
        self.silent -= {node.boot for node in status.nodes if node.state == "alive"}
        found = next((one for one in status.groups if one.group == self.group), None)
        if found is None:
            return ""
        phase = (found.migration.step if found.migration else found.phase, found.owner)
        begins = phase != self._phase
        if begins:
            self._phase, self._since = phase, now
        if found.phase in ("stopping", "fencing") and found.owner:
            boot = next((n.boot for n in status.nodes if n.node == found.owner), "")
            known = self._left.setdefault(found.owner, (boot, ""))
            if found.phase == "fencing" and found.reason:
                self._left[found.owner] = (known[0], found.reason)
        waits = _WAITS.get(found.phase, "").format(owner=found.owner)
        if found.migration and (begins or now - self._since >= REPORT_MIGRATION_EVERY):
            text, self._since = f"{self.group} {migrations.describe(found.migration)}", now
        elif found.migration or not waits or now - self._since < REPORT_AFTER:
            return ""
        else:
            text = f"{waits}: {found.reason}" if found.reason else waits
        if text == self._reported:
            return ""
        self._reported = text
        return text

    def switched_off(self, status: StatusReply) -> str:
        """Return which host was lost during the move, and why, or an empty text if none was."""
        for node in status.nodes:
            boot, why = self._left.get(node.node, (node.boot, ""))
            lost = node.state != "alive" or node.boot != boot
            if node.node in self._left and lost and boot not in self.silent:
                if why:
                    return f"{node.node} was switched off for it: {why}"
                return f"{node.node} was lost on the way, or switched off for it"
        return ""


def waiting(group: GroupStatus) -> bool:
    """Whether it has yet to come to rest."""
    return group.storing or group.phase not in ("active", "held")


class Outcome(msgspec.Struct, frozen=True, kw_only=True):
    """How a request ended. Without a phase: it was refused, or its end was not seen."""

    done: bool
    changed: bool | None = None
    """None: the request has failed, and may have changed something."""
    incident: str | None = None
    phase: str = ""
    owner: str | None = None
    reason: str = ""
    pause: float | None = None
    """Seconds for which a live migration paused the guest."""


async def request_and_wait(
    bus: Bus, request: GroupRequest, timeout: float, *, quiet: bool, itself: bool
) -> Outcome:
    """Send a request and follow its group to the end. A migration may last while it advances.

    With `itself`, a refusal is ignored if the group is already on its way, as a held one may be.
    """
    before = await read_status(bus, brief=True)
    reply = await _begin(bus, request, before, timeout)
    if isinstance(reply, GroupStatus):
        reason = "" if itself else "nothing is changed"
        return Outcome(
            done=True, changed=itself, phase=reply.phase, owner=reply.owner, reason=reason
        )
    if isinstance(reply, Refused):
        if not (itself and await _under_way(bus, request)):
            return Outcome(done=False, changed=False, reason=f"refused: {reply.reason}")
        reply = Begun(incident="", target=request.target)
    elif not quiet:
        report(f"incident {reply.incident}", "dim")

    def of(status: StatusReply) -> GroupStatus | None:
        return next((found for found in status.groups if found.group == request.group), None)

    silent = {node.boot for node in before.nodes if node.state != "alive"}
    progress = Progress(request.group, silent=silent)
    waits = ""

    def settled(status: StatusReply) -> bool:
        nonlocal waits
        text = progress.update(status, monotonic())
        if text and not quiet:
            report(text, "dim")
        waits = text or waits
        found = of(status)
        return found is not None and not waiting(found)

    def advance(status: StatusReply) -> object:
        return migrations.advance(one for one in status.groups if one.group == request.group)

    status = await status_where(bus, settled, timeout, advance, brief=True)
    end = of(status) if status else None
    if status is None or end is None:
        late = f"not finished within {timeout:.0f} s and still under way; see `holdfast status`"
        reason = "; ".join(filter(None, [late, waits]))
        return Outcome(done=False, incident=reply.incident, reason=reason)
    outcome = ended(request, reply, end)
    if lost := progress.switched_off(status):
        reasons = "; ".join(filter(None, [lost, outcome.reason]))
        return msgspec.structs.replace(outcome, done=False, reason=reasons)
    return outcome


async def _begin(
    bus: Bus, request: GroupRequest, before: StatusReply, timeout: float
) -> Begun | Refused | GroupStatus:
    """Return the leader's answer, or the group if it is as requested.

    A refusal during a move says nothing yet: the move may be that of an earlier, equal request, or
    the failover from a host that has just died. The request is then judged after the move.
    """
    if group := as_requested(before, request):
        return group
    # For 1.1.0: its leader does not check this.
    if request.seen and (change := describe_change(before, {request.group: request.seen})):
        return Refused(reason=change, code=Code.MOVED_MEANWHILE.value)
    reply = await ask_with_retries(bus, request, timeout)
    if isinstance(reply, Begun) or (request.action == "switchover" and not request.target):
        return reply  # without a target, a second try would move the group back
    after: StatusReply | None = await read_status(bus, brief=True)
    if moved := any(one and _moves(one, request) for one in (before, after)):
        after = await status_where(bus, lambda now: not _moves(now, request), timeout, brief=True)
    if after and _report_lags(after, request):
        within = min(timeout, UNDER_WAY_WITHIN)
        later = status_where(bus, lambda now: not _report_lags(now, request), within, brief=True)
        after = await later or after
    if after and (group := as_requested(after, request)):
        return group
    return await ask_with_retries(bus, request, timeout) if moved and after else reply


def as_requested(status: StatusReply, request: GroupRequest) -> GroupStatus | None:
    """The group, if the request would change nothing. Pure."""
    group = next((one for one in status.groups if one.group == request.group), None)
    if group is None or status.loading or group.command:
        return None
    if request.action == "stop":
        return group if stopped(group) else None
    there = group.owner == request.target or (request.action == "start" and not request.target)
    return group if there and group.runs and _owner_lives(status, group) else None


def seen(group: GroupStatus) -> Seen:
    """Return where a status shows the group."""
    return Seen(owner=group.owner, epoch=group.epoch)


def describe_change(status: StatusReply, before: Mapping[str, Seen]) -> str:
    """Say which of these groups is no longer where a person saw it; "" if all are."""
    changes = (
        before[one.group].describe_change(one.group, one.owner, one.epoch)
        for one in status.groups
        if one.group in before and not status.loading
    )
    return next(filter(None, changes), "")


async def require_unmoved(bus: Bus, shown: Iterable[GroupStatus]) -> None:
    """Raise HoldfastError if a group has moved while a person was reading a plan about it."""
    before = {one.group: seen(one) for one in shown}
    if before and (change := describe_change(await read_status(bus, brief=True), before)):
        raise HoldfastError("is outdated, so nothing is changed", place="the plan", cure=change)


def stopped(group: GroupStatus) -> bool:
    """Whether an operator's stop is complete and stored."""
    return group.owner is None and group.stopped_by_operator and not group.storing


def _owner_lives(status: StatusReply, group: GroupStatus) -> bool:
    return any(one.node == group.owner and one.state == "alive" for one in status.nodes)


def _moves(status: StatusReply, request: GroupRequest) -> bool:
    """Return whether the group is about to come to rest without a person."""
    group = next((one for one in status.groups if one.group == request.group), None)
    if group is None or group.command:
        return False
    if group.migration:
        return group.migration.target == request.target
    # A failover begins a moment after the owner's lease has ended, unless a maintenance forbids it.
    follows = group.phase == "active" and not _in_maintenance(status, group)
    silent = (node for node in status.nodes if node.state != "alive")
    doubted = {node.node for node in silent if node.lease_valid or follows}
    return group.storing or group.phase in _WAITS or group.owner in doubted


def _in_maintenance(status: StatusReply, group: GroupStatus) -> bool:
    covering = [("cluster", status.cluster), ("group", group.group), ("node", group.owner)]
    return any(
        mark.kind == "maintenance" and not mark.drained and (mark.scope, mark.name) in covering
        for mark in status.marks
    )


def _report_lags(status: StatusReply, request: GroupRequest) -> bool:
    """Whether the confirmation of the requested start may have overtaken the owner's pulse."""
    return request.action != "stop" and any(
        (one.group, one.phase) == (request.group, "active")
        and request.target in (None, one.owner)
        and one.reported in ("stopped", "starting")
        for one in status.groups
    )


def ended(request: GroupRequest, reply: Begun, end: GroupStatus) -> Outcome:
    """What became of a request, when its group has come to rest."""
    # Held with an owner: it could not be stopped there, and may run still.
    wanted = ("held", None) if request.action == "stop" else ("active", reply.target)
    kept = (end.phase, end.owner) == wanted
    reasons = [end.reason if kept else _undone(reply, end)]
    if migration := migrations.ending(end, reply.incident):
        told = migrations.outcome(end.group, migration)
        reasons = [told] if end.phase == "active" else [told, *reasons]
        kept = kept and migration.pause is not None
    reasons += kills(end, incident=reply.incident)
    return Outcome(
        done=kept,
        changed=kept or None,
        incident=reply.incident,
        phase=end.phase,
        owner=end.owner,
        reason="; ".join(filter(None, reasons)),
        pause=migration.pause if migration else None,
    )


def _undone(reply: Begun, end: GroupStatus) -> str:
    """Of a group that is not as it was asked for: why, or where that is told; and what to do."""
    if end.phase == "held" and end.owner is not None and "fence confirm" not in end.reason:
        cure = f"it may run: switch {end.owner} off, then `holdfast fence confirm {end.owner}`"
        return "; ".join(filter(None, [end.reason, cure]))
    if end.reason or end.phase != "active":
        return end.reason
    undone = f"it did not start on {reply.target}" if reply.target else "it was cancelled"
    return f"{undone}; see `holdfast why {reply.incident}`"


async def _under_way(bus: Bus, request: GroupRequest) -> bool:
    """Whether the group starts, or runs, where it is wanted."""

    def there(status: StatusReply) -> bool:
        return any(
            (one.group, one.owner) == (request.group, request.target)
            and one.phase in ("starting", "active")
            for one in status.groups
        )

    return await status_where(bus, there, UNDER_WAY_WITHIN) is not None


def due_time(text: str, now: datetime) -> float:
    """The Unix time that `--at` means. Raises HoldfastError."""
    found = future_time(text, now)
    if found is not None and now < found <= now + FURTHEST:
        return found.timestamp()
    raise HoldfastError(
        "not a time" if found is None else f"not within the next {FURTHEST.days} days",
        place=f"--at {text}",
        cure='write 02:00, "sunday 02:00", "2026-01-31 02:00 UTC" or "in 2h"',
    )


async def store_schedule(bus: Bus, request: ScheduleRequest, timeout: float) -> Outcome:
    """Ask, and wait until the request is stored. The outcome's reason is a sentence."""
    before = await read_status(bus, brief=True)
    reply = await ask_with_retries(bus, request, timeout)
    if isinstance(reply, Refused):
        done = reply.needless and has(before, "group", request.group)
        return Outcome(done=done, changed=False, reason="refused: " * (not done) + reply.reason)
    wanted = [] if request.at is None else [reply.incident]

    def of_group(status: StatusReply) -> list[ScheduledStatus]:
        return [one for one in status.scheduled if one.group == request.group]

    def stored(status: StatusReply) -> bool:
        return [one.incident for one in of_group(status)] == wanted

    status = await status_where(bus, stored, timeout)
    if status is None:
        late = f"not seen to be stored within {timeout:.0f} s: see `holdfast status`"
        return Outcome(done=False, reason=late)
    old, new = ([(s.at, s.target, s.offline) for s in of_group(one)] for one in (before, status))
    cancelled = f"the switchover of {request.group} is cancelled"
    text = describe_switchover(of_group(status)[0]) if new else cancelled
    return Outcome(done=True, changed=old != new, incident=reply.incident, reason=text)


def show(group: str, outcome: Outcome) -> None:
    """Print the outcome for people."""
    where = f" on {outcome.owner}" if outcome.owner else ""
    state = outcome.phase and f"{group} is {outcome.phase}{where}"
    report(
        ": ".join(filter(None, [state, outcome.reason])), "green" if outcome.done else "bold red"
    )


def order(
    action: Literal["switchover", "stop", "start"], group: str, target: str | None, reason: str
) -> GroupRequest:
    """A request in the name of this user."""
    who = getpass.getuser()
    return GroupRequest(action=action, group=group, target=target, operator=who, reason=reason)
