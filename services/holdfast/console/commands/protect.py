"""`holdfast protect`: finds the named service, shows its group, and takes it over."""

import asyncio
import os
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Annotated, Literal

from cyclopts import Parameter

from holdfast.client.arguments import Reason, Timeout, Yes
from holdfast.client.connection import DEFAULT_CLUSTER, Which, connected
from holdfast.client.terminal import Console, plain
from holdfast.console.config import verified
from holdfast.console.frame.endings import require_terminal
from holdfast.console.frame.results import framed
from holdfast.console.protect import following, port_check, routing
from holdfast.console.protect.data_plan import MoveOptions
from holdfast.console.protect.draft import Found, as_name
from holdfast.console.protect.guest.disks import Side
from holdfast.console.protect.guest.finding import find_guest
from holdfast.console.protect.guest.switching import Switch
from holdfast.console.protect.mover import LONGEST_MOVE
from holdfast.console.protect.proposal import GroupOptions
from holdfast.console.protect.running import Run
from holdfast.errors import HoldfastError
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.base import ActionFailed, Unable
from holdfast.kinds.vm.section import VmResource
from holdfast.local.paths import COPIES
from holdfast.parsing.sizes import EXAMPLES, in_bytes
lazy from holdfast.console.protect import accounting

Sort = Literal["unit", "container", "compose", "guest"]


async def find(name: str, sort: Sort | None, engine: str | None) -> Found:
    """The one unit, container, Compose project or guest of that name. Raises HoldfastError."""
    try:
        from holdfast.console.protect.containers import find_container, find_project
        from holdfast.console.protect.units import find_unit
    except ImportError as error:
        cure = "pip install 'holdfast[host]'"
        raise HoldfastError("it is not installed", place=str(error.name), cure=cure) from error
    finders = {
        "unit": lambda: find_unit(name, engine),
        "container": lambda: find_container(name, engine),
        "compose": lambda: find_project(name, engine),
        "guest": lambda: find_guest(name),
    }
    sort = sort or ("unit" if name.endswith(".service") else None)
    found, unknown = list[Found](), set[str]()
    for each in [sort] if sort else finders:
        try:
            if name and (one := await finders[each]()):
                found.append(one)
        except Unable:
            pass  # no engine is installed
        except ActionFailed as error:
            unknown.add(str(error))
    found = [one for one in found if one.running] or found  # a guest may be shut off
    if len(found) > 1:
        problem = f"it could mean {' or '.join(one.title for one in found)}"
        cure = "add --kind unit, container, compose or guest"
        raise HoldfastError(problem, place=name, cure=cure)
    if not found:
        raise HoldfastError(
            "; ".join(["nothing of that name is found running on this host", *sorted(unknown)]),
            place=name,
            cure="run this as root on the node where it runs, with the name that `systemctl`, "
            "`docker ps`, `docker compose ls` or `virsh list` shows; start it first if it waits "
            "for its socket",
        )
    return found[0]


async def find_whole(service: str, which: Selection) -> Found:
    """The service with its further units, and all that it writes. Raises HoldfastError."""
    engine = str(Path.cwd() / which.engine) if which.engine else None
    found = await find(service, which.kind, engine)
    if isinstance(found.service, VmResource):
        return found
    if found.title.endswith(".timer"):
        cure = "name the service that it belongs to, and give the timer with --with"
        raise HoldfastError("it is not a service", place=found.title, cure=cure)
    more = {(one := await find(unit, "unit", engine)).title: one for unit in which.units}
    for title in (found.title, *(getattr(found.service, "triggers", None) or ())):
        more.pop(title, None)
    found = replace(found, companions=list(more.values()))
    if more and any(one.contained for one in found.members):
        cure = "write the group with `holdfast config edit`"
        raise HoldfastError("it joins only units without containers", place="--with", cure=cure)
    try:
        return await accounting.completed(found, which.left())
    except ActionFailed as error:
        raise HoldfastError(str(error), place=found.title, cure="correct that first") from error


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class Selection:
    """The options that say what belongs to the service."""

    units: Annotated[tuple[str, ...], Parameter(name="--with", negative=())] = ()
    """A further unit of the service, or one of its timers. You can repeat this flag."""
    kind: Sort | None = None
    """The kind of service, if the name matches several."""
    engine: Path | None = None
    """The socket of the container engine. The default is Docker's, or else Podman's."""
    leave: Annotated[tuple[Path, ...], Parameter(negative=())] = ()
    """A path that does not move, so that each node has its own, or the file of a job that may run
    on a standby. You can repeat this flag."""
    local_data: bool = False
    """Accept that data on a local disk does not move, so that each node has its own."""
    any_host_name: bool = False
    """Confirm that the service finds its data on any host, although files are named after this
    one."""
    any_firewall: bool = False
    """Confirm that clients reach the service on every node, although the cluster's machines do
    not."""
    http: Annotated[tuple[int, ...], Parameter(negative=())] = ()
    """A port that speaks HTTP or HTTPS, and is to get an HTTP check. It is needed only if the
    command cannot find that out. You can repeat this flag."""

    def left(self) -> list[str]:
        """The paths of --leave, absolute."""
        return sorted({os.path.abspath(path) for path in self.leave})


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class Moving:
    """The options for the data of the service."""

    move_data: bool = False
    """Move the local data onto replicated volumes. This restarts a service, but not a guest."""
    data: Annotated[tuple[Path, ...], Parameter(negative=())] = ()
    """A data folder that --move-data does not find automatically. You can repeat this flag."""
    size: str | None = None
    """The size of the volume, such as 20GiB. The default is about twice the size of the data."""
    volume_folder: Path = Path(COPIES)
    """The folder for each node's copy of the volume."""
    filesystem: Literal["ext4", "xfs"] = "ext4"
    """The file system of the volume."""
    max_downtime: Timeout = 600.0
    """If the final copy takes longer than this, start the service on its original data again."""
    newer: Side | None = None
    """The side that has a guest's latest writes. Give this only if the command asks for it after a
    loss of power."""

    def checked(self) -> MoveOptions | None:
        """None without --move-data. Raises HoldfastError."""
        if not self.move_data:
            if self != STAYING:
                problem = "an option for moving the data is given without it"
                raise HoldfastError(problem, place="--move-data", cure="add it")
            return None
        if self.size is not None and not in_bytes(self.size):
            raise HoldfastError("not a size", place=f"--size {self.size}", cure=f"write {EXAMPLES}")
        if not 0 < self.max_downtime <= LONGEST_MOVE:
            cure = f"give at most {LONGEST_MOVE / 60:.0f}m"
            raise HoldfastError("nothing, or too long", place="--max-downtime", cure=cure)
        for path in self.data:
            if not path.is_dir():
                cure = "name a folder; a single file can only stay, with --leave"
                raise HoldfastError("not a folder", place=f"--data {path}", cure=cure)
        return MoveOptions(
            more=[str(path.absolute()) for path in self.data],
            size=self.size,
            folder=str(self.volume_folder.absolute()),
            filesystem=self.filesystem,
        )


STAYING, WHOLE = Moving(), Selection()


@framed
async def protect(
    service: str,
    /,
    *,
    address: str | None = None,
    routed_by: str | None = None,
    group: str | None = None,
    nodes: str = "",
    follow: bool = False,
    selection: Selection = WHOLE,
    moving: Moving = STAYING,
    dry_run: bool = False,
    verbose: bool = False,
    yes: Yes = False,
    reason: Reason = "",
    timeout: Timeout = 30.0,
    which: Which = DEFAULT_CLUSTER,
) -> int:
    """Take over a service or guest that runs on this host, and move its data if you ask.

    The command finds the service's ports and data, checks the other nodes, and asks you to confirm.
    Only --move-data restarts a service, and a guest is never restarted. Run the command again after
    an interruption, to copy a guest's definition to the other nodes, or to add units with --with
    and paths with --data or --leave. At the end, each standby rehearses the group.

    The command exits with 0 if nothing is known that would defeat a failover. It exits with 1 if it
    refuses, you decline, a rehearsal fails or a standby is not ready, and with 2 after an error.

    Parameters
    ----------
    service
        A systemd service, a container, a libvirt guest, or a Compose project's name, folder or
        file.
    address
        A free address that moves with the service, such as 10.0.0.10/24.
    routed_by
        In a cloud, the command that has the provider route the address: aws-route, aws-elastic or
        hetzner with its options, or your own program. `holdfast manual cloud` has the details.
    group
        The name of the group. The default is the name of the service.
    nodes
        The nodes that may run the group, separated by commas. The default is all, with this one
        first.
    follow
        Leave the unit running on every node, and move only the address, to a node where it works.
    dry_run
        Show the group, and change nothing.
    verbose
        Also show the group's keys, each configuration, and the steps of the rehearsal.
    reason
        Why you do this. It is kept in the event log, and `config history` shows it.
    timeout
        How long to wait for each step, such as 90s or 2m.
    """
    options = _options(
        group, nodes, routing.address_of(address, routed_by), moving.checked(), selection
    )
    require_terminal(unless=yes or dry_run)
    console = plain()
    details = console if verbose else Console(quiet=True, markup=False)
    where = which.find()
    found = await find_whole(service, selection)
    _check_options(found, address, selection, moving)
    found = await asyncio.to_thread(
        port_check.with_protocols, found, selection.http, dry_run=dry_run
    )
    if follow:
        following.check_options(found, options)
    async with connected(where) as bus:
        now = await verified.fetch(bus, where)
        run = Run(
            bus=bus,
            where=where,
            console=console,
            details=details,
            now=now,
            dry_run=dry_run,
            yes=yes,
            reason=reason,
            timeout=timeout,
            max_downtime=moving.max_downtime,
        )
        if follow:
            return await following.protect(run, found, options)
        following.refuse_takeover(now.cluster(), found)
        if isinstance(found.service, VmResource):
            return await run.guest(found, options, Switch(found.name, moving.newer))
        return await run.service(found, options)


def _options(
    group: str | None,
    nodes: str,
    address: AddressResource | None,
    move: MoveOptions | None,
    selection: Selection,
) -> GroupOptions:
    if group is not None and group != as_name(group):
        raise HoldfastError("not a name", place=f"--group {group}", cure=f"try {as_name(group)}")
    names = list(dict.fromkeys(nodes.replace(",", " ").split()))
    return GroupOptions(
        group=group,
        nodes=names,
        address=address,
        local_data=selection.local_data,
        move=move,
        leave=selection.left(),
        any_host_name=selection.any_host_name,
        any_firewall=selection.any_firewall,
    )


def _check_options(found: Found, address: str | None, selection: Selection, moving: Moving) -> None:
    """Raises HoldfastError for an option that does not apply to what was found."""
    given: dict[str, object]
    if not isinstance(found.service, VmResource):
        given, what = {"--newer": moving.newer}, "guests"
    else:
        what = "units and containers"
        given = {
            "--address": address,
            "--with": selection.units,
            "--leave": selection.leave,
            "--local-data": selection.local_data,
            "--any-host-name": selection.any_host_name,
            "--any-firewall": selection.any_firewall,
            "--http": selection.http,
            "--data": moving.data,
            "--size": moving.size,
            "--filesystem": moving.filesystem != STAYING.filesystem,
            "--max-downtime": moving.max_downtime != STAYING.max_downtime,
        }
    for option in filter(given.get, given):
        raise HoldfastError(f"it is only for {what}", place=option, cure="leave it out")
