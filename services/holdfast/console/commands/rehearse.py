"""`holdfast rehearse`: start a group on a standby, in isolation, while production runs."""

import asyncio

import msgspec
from rich.text import Text

from holdfast.bus.bus import Bus
from holdfast.client import configurations
from holdfast.client.arguments import Timeout
from holdfast.client.connection import DEFAULT_CLUSTER, Which, connected
from holdfast.client.leader import read_status
from holdfast.client.terminal import Console, print_json
from holdfast.config.model import ClusterFile
from holdfast.config.problem import did_you_mean
from holdfast.console import rehearsing
from holdfast.console.frame.results import framed
from holdfast.errors import HoldfastError
from holdfast.wire import StatusReply
from holdfast.wire.rehearsals import LONGEST_COMMAND, Result

_STYLES = ("green", "bold red", "yellow")
"""By exit code."""


@framed
async def rehearse(
    group: str,
    /,
    *,
    on: str | None = None,
    run: str | None = None,
    json: bool = False,
    timeout: Timeout = 3600.0,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Start a group on a standby, without a network and on a temporary view of its data.

    The group's checks run there, and then everything is removed. Production is not touched. A real
    failover or Ctrl-C ends the rehearsal.

    The command exits with 0 if the rehearsal passes, 1 if it fails, and 2 if it is impossible,
    times out or is interrupted by the cluster.

    Parameters
    ----------
    group
        The group to rehearse.
    on
        The standby to use. The default is the first one in the group's `nodes` that is alive.
    run
        A shell command to run as root beside the group once its checks pass, such as a query. The
        event log keeps the command, but not its output.
    json
        Print the result as JSON.
    timeout
        Cancel the rehearsal if it has no result after this time, such as 90s or 2m.
    """
    if run is not None:
        _check_command(run)
    target = which.find()
    async with connected(target) as bus:
        try:
            async with asyncio.timeout(timeout):
                rehearsed = await _rehearse(bus, target.cluster, group, on, run or "")
        except TimeoutError:
            reason = f"no result within {timeout:g} s"
            late = Result(outcome="interrupted", reason=reason, cure="raise --timeout")
            rehearsed = rehearsing.Rehearsed(group=group, node=on or "", result=late)
    console, code = Console(soft_wrap=True), rehearsed.exit_code
    if json:
        about = msgspec.to_builtins(rehearsed)
        print_json(about.pop("result") | about | {"exit_code": code})
    else:
        verdict, *rest = rehearsing.lines(rehearsed)
        console.print(Text(verdict, _STYLES[code]), *map(Text, rest), sep="\n")
    return code


def _check_command(command: str) -> None:
    """Raises HoldfastError."""
    cure = "give one short command, or the path of a script that the standby has"
    try:
        size = len(msgspec.json.encode(command)) - 2
    except UnicodeError as error:
        raise HoldfastError("it is not UTF-8", place="--run", cure=cure) from error
    if not command.strip():
        raise HoldfastError("it is empty", place="--run", cure=cure)
    if size > LONGEST_COMMAND:
        raise HoldfastError(f"it is longer than {LONGEST_COMMAND} bytes", place="--run", cure=cure)


async def _rehearse(
    bus: Bus, own: ClusterFile, group: str, on: str | None, run: str
) -> rehearsing.Rehearsed:
    status = await read_status(bus)
    cluster = await configurations.newest(bus, own, status.configuration)
    node = _standby(cluster, status, group, on)
    if isinstance(node, Result):
        return rehearsing.Rehearsed(group=group, node=on or "", result=node)
    progress = Console(stderr=True, soft_wrap=True)
    return await rehearsing.rehearse(
        bus, group, node, run, lambda step: progress.print(Text(f"{node}: {step}", "dim"))
    )


def _standby(cluster: ClusterFile, status: StatusReply, group: str, on: str | None) -> str | Result:
    """The node that is to rehearse, or why there is none. Raises HoldfastError for a wrong name."""
    if group not in cluster.groups:
        cure = did_you_mean(group, set(cluster.groups))
        raise HoldfastError("there is no such group", place=f"group {group}", cure=cure)
    nodes = cluster.groups[group].nodes
    if on is not None and on not in nodes:
        cure = did_you_mean(on, set(nodes))
        raise HoldfastError(f"it is not a node of {group}", place=f"--on {on}", cure=cure)
    owner = next((one.owner for one in status.groups if one.group == group), None)
    alive = {one.node for one in status.nodes if one.state == "alive"}
    if on is not None and on == owner:
        return Result(outcome="cannot", reason=f"{group} runs on {on}", cure="name a standby")
    standbys = [node for node in ([on] if on else nodes) if node != owner and node in alive]
    if not standbys:
        reason = f"{on} is not alive" if on else f"{group} has no living standby"
        return Result(outcome="cannot", reason=reason, cure="see `holdfast status`")
    return standbys[0]
