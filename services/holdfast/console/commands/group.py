"""`holdfast switchover`, `stop`, `start`: move, stop or start a group, and wait for the result."""

import getpass
from datetime import UTC, datetime

import msgspec

from holdfast.bus.bus import Bus
from holdfast.client import groups
from holdfast.client.arguments import Reason, Timeout
from holdfast.client.configurations import newest
from holdfast.client.connection import DEFAULT_CLUSTER, Which, connected
from holdfast.client.groups import UNDER_WAY_WITHIN, Outcome, request_and_wait
from holdfast.client.leader import read_status, status_where
from holdfast.client.terminal import print_json, warn
from holdfast.client.volume_view import switchover_warnings
from holdfast.client.volumes import accept_loss_on, volumes_of
from holdfast.console.frame.results import framed
from holdfast.errors import HoldfastError
from holdfast.kinds.adoptable import stays_behind
from holdfast.structs import replace
from holdfast.wire import GroupRequest, ScheduleRequest
from holdfast.wire.comparisons import with_cure


@framed
async def switchover(
    group: str,
    /,
    *,
    to: str | None = None,
    at: str | None = None,
    cancel: bool = False,
    offline: bool = False,
    force: bool = False,
    reason: Reason = "",
    timeout: Timeout = 120.0,
    json: bool = False,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Stop a group cleanly and start it on another node. If that fails, the group moves back.

    Both nodes are checked before anything is stopped. A move into a known failure is refused, as
    when data would stay behind, a unit was stopped with systemctl, or the target's last rehearsal
    failed. A guest with `live_migration` migrates while it runs; if it cannot migrate, it stays on
    its host.

    The command exits with 0 if the group runs on the requested node, even if it already did. With
    --at or --cancel, 0 means that the request is stored. The command exits with 1 if the move is
    refused, cancelled, rolled back or not finished in time, if a migrating guest had to boot, or if
    a host was switched off because the group did not stop there.

    Parameters
    ----------
    group
        The group to move.
    to
        The node to move the group to. The default is the best of the other nodes.
    at
        Schedule the switchover for a local time, such as 02:00, "sunday 02:00" or "in 2h".
    cancel
        Cancel the switchover that --at has scheduled.
    offline
        Shut the guest down and boot it on the other node, instead of migrating it live.
    force
        Move the group even into a known failure. The event log records that.
    reason
        Why you do this. `status`, `why` and `events --group` show it from the event log.
    timeout
        How long to wait for the result, such as 90s or 2m. A live migration may take longer as long
        as it makes progress.
    json
        Print the outcome as JSON: done, changed, incident, phase, owner, reason and pause.
    """
    way, anyway = offline or msgspec.UNSET, force or msgspec.UNSET
    if at is None and not cancel:
        request = replace(groups.order("switchover", group, to, reason), offline=way, anyway=anyway)
        async with connected(which) as bus:
            await _warn(bus, which, group, to, force=force)
            return await _carry_out(bus, request, timeout, json=json)
    if cancel and (at is not None or to is not None or offline or force):
        cure = "give it alone; a new --at replaces the earlier one by itself"
        raise HoldfastError("it takes no time and no node", place="--cancel", cure=cure)
    due = None if at is None else groups.due_time(at, datetime.now(UTC))
    later = ScheduleRequest(
        group=group, at=due, target=to, operator=getpass.getuser(), reason=reason
    )
    later = replace(later, offline=way, anyway=anyway)
    async with connected(which) as bus:
        if not cancel:
            await _warn(bus, which, group, to, force=force)
        return _print(group, await groups.store_schedule(bus, later, timeout), json=json)


async def _warn(bus: Bus, which: Which, group: str, target: str | None, *, force: bool) -> None:
    """Warn of data that a switchover leaves behind, and of nodes and copies that differ."""
    status = await status_where(bus, lambda _: True, UNDER_WAY_WITHIN)
    if status is None:
        return
    found = [one for one in status.groups if one.group == group]
    texts = [
        stays_behind(group, resource, data)
        for one in found
        if force or not one.blocked  # else the leader's refusal says it
        for resource, data in one.local_data.items()
        if resource not in one.stranded
    ]
    differing = (node_and_text for known in found for node_and_text in known.differing.items())
    texts += [with_cure(group, text) for node, text in differing if target in (None, node)]
    if any(one.pulse.differs for one in status.volumes):
        cluster = await newest(bus, which.find().cluster, status.configuration)
        texts += switchover_warnings(status.volumes, volumes_of(cluster, group), target)
    for text in texts:
        warn(f"! {text}")


@framed
async def stop(
    group: str,
    /,
    *,
    force: bool = False,
    reason: Reason = "",
    timeout: Timeout = 120.0,
    json: bool = False,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Stop a group and keep it stopped, whatever happens, until `holdfast start`.

    This also keeps a held group from starting by itself, and tries a failed stop once more. The
    cluster refuses if a file system of the group is in use and could not be released.

    The command exits with 0 if the group is stopped, even if it already was. It exits with 1 if the
    stop is refused, fails or does not finish in time. The group may then still be running.

    Parameters
    ----------
    group
        The group to stop.
    force
        Stop even if a file system is in use. If the stop then fails, the host may be fenced.
    reason
        Why you do this. `status`, `why` and `events --group` show it from the event log.
    timeout
        How long to wait for the result, such as 90s or 2m.
    json
        Print the outcome as JSON: done, changed, incident, phase, owner and reason.
    """
    request = replace(groups.order("stop", group, None, reason), force=force)
    async with connected(which) as bus:
        return await _carry_out(bus, request, timeout, json=json)


@framed
async def start(
    group: str,
    /,
    *,
    on: str | None = None,
    accept_loss: bool = False,
    force: bool = False,
    reason: Reason = "",
    timeout: Timeout = 120.0,
    json: bool = False,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Start a group that is held, has failed, or was stopped by an operator.

    Starting a stopped group on another node is a move, and is refused like a switchover if data
    would stay behind, or if that node's last rehearsal failed.

    The command exits with 0 if the group runs, even if it already did, and 1 if the start is
    refused, fails or does not finish in time.

    Parameters
    ----------
    group
        The group to start.
    on
        The node to start the group on. The default is the best node.
    accept_loss
        With `--on`, start the group even if that node's copies lack acknowledged writes. The loss
        is shown and recorded. This implies `--force`.
    force
        Start the group even into a known failure. The event log records that.
    reason
        Why you do this. `status`, `why` and `events --group` show it from the event log.
    timeout
        How long to wait for the result, such as 90s or 2m.
    json
        Print the outcome as JSON: done, changed, incident, phase, owner and reason.
    """
    # No refusal may follow once a loss has been accepted.
    anyway = force or accept_loss or msgspec.UNSET
    request = replace(groups.order("start", group, on, reason), anyway=anyway)
    async with connected(which) as bus:
        status = await read_status(bus, brief=True)
        if accepts := accept_loss and not (on and groups.as_requested(status, request)):
            cluster = await newest(bus, which.find().cluster, status.configuration)
            if refusal := await accept_loss_on(bus, cluster, group, on):
                return _print(group, Outcome(done=False, reason=refusal), json=json)
        return await _carry_out(bus, request, timeout, json=json, itself=accepts)


async def _carry_out(
    bus: Bus, request: GroupRequest, timeout: float, *, json: bool, itself: bool = False
) -> int:
    """Ask, and follow the group until it is where the request wants it, or settles elsewhere."""
    outcome = await request_and_wait(bus, request, timeout, quiet=json, itself=itself)
    return _print(request.group, outcome, json=json)


def _print(group: str, outcome: Outcome, *, json: bool) -> int:
    if json:
        print_json(outcome)
    else:
        groups.show(group, outcome)
    return 0 if outcome.done else 1
