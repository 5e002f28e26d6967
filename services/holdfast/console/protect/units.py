"""Finding a systemd service on this host."""

from typing import Any

from msgspec import UNSET

from holdfast.clock import monotonic
from holdfast.console.protect import containers, processes
from holdfast.console.protect.draft import Found
from holdfast.errors import HoldfastError
from holdfast.kinds.systemd.manager import booted, manager
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.local import cgroup

LONGEST_TIMEOUT = 600
"""Seconds, for units that would wait longer, or for ever."""
COMES_BACK_WITHIN = 30.0
"""Seconds for which a unit is awaited that starts, or that restarts itself."""
BY_HAND = "write its group with `holdfast config edit`"


async def find_unit(name: str, engine: str | None = None) -> Found | None:
    """None if no such unit runs. Raises HoldfastError if it cannot be taken over; ActionFailed."""
    wanted = SystemdResource(unit=name)
    if wanted.name.startswith(("holdfast@", "holdfast-")):
        raise HoldfastError("it is a part of Holdfast", place=name, cure="name a service of yours")
    if not booted() or any(wanted.faults()):
        return None
    async with manager(watch=wanted.name) as systemd:
        unit, deadline = await systemd.unit(wanted.name), monotonic() + COMES_BACK_WITHIN
        while unit.active == "activating" and monotonic() < deadline:
            await systemd.changed(deadline - monotonic())
            unit = await systemd.unit(wanted.name)
        if not unit.up:
            return None
        properties = await systemd.properties(wanted.name)
        triggers = [one for one in properties["TriggeredBy"] if (await systemd.unit(one)).up]
        above = [
            await systemd.unit(one) for one in properties["RequiredBy"] + properties["BoundBy"]
        ]
    name = properties["Id"]  # not an alias
    if name.endswith((".socket", ".path")) and not properties.get("Accept"):
        return await find_unit(properties["Triggers"][0], engine)
    if name.endswith(".timer"):
        return Found(
            title=name,
            name=name,
            service=SystemdResource(unit=name, stop_holds=True),
            running=[unit.invocation],
            listeners=[],
            written=[],
            read=[],
            restart_takes=0.0,
        )
    pids = cgroup.named(unit.cgroup).pids()
    _check(name, properties, pids)
    folders, extras = processes.folders(pids)
    runners = processes.container_runners(pids)
    contained = await containers.of_unit(name, runners, engine)
    inner = [one for _, one in contained]
    written, read = containers.data(inner)
    if inner:  # what else its processes have open is the engine's, or within the container
        folders = written
    declared = [f"/var/lib/{folder}" for folder in properties.get("StateDirectory", [])]
    found = Found(
        title=name,
        name=name.removesuffix(".service"),
        service=SystemdResource(
            unit=name,
            start_timeout=_seconds(properties["TimeoutStartUSec"]),
            stop_timeout=_seconds(properties["TimeoutStopUSec"]),
            triggers=sorted(triggers) or UNSET,
            stop_holds=True,
        ),
        running=[unit.invocation],
        listeners=processes.listeners(pids),
        written=processes.outermost([*folders, *declared]),
        read=read,
        extras=extras,
        dependents=[
            one.name for one in above if one.up and one.daemon and one.name not in unit.parts
        ],
        data_unknown=bool(runners) and not inner,
        pids=[*pids, *(one.state.pid for one in inner)],
        cgroup=unit.cgroup,
        contained=bool(runners),
        restart_takes=1.0 + _start_took(properties),
    )
    return await containers.with_layers(found, contained) if contained else found


def _check(name: str, properties: dict[str, Any], pids: set[int]) -> None:
    if not name.endswith(".service"):
        raise HoldfastError("it is not a service", place=name, cure=BY_HAND)
    if not pids:
        parts = ", ".join(properties["ConsistsOf"])
        cure = f"name the unit that does the work: {parts}" if parts else BY_HAND
        raise HoldfastError("no process of it is found", place=name, cure=cure)


def _start_took(properties: dict[str, Any]) -> float:
    """Seconds, of its last start."""
    began, ended = (properties[f"{at}TimestampMonotonic"] for at in ("InactiveExit", "ActiveEnter"))
    return max(0.0, float(ended - began) / 1e6)


def _seconds(microseconds: int) -> int:
    return min(max(1, microseconds // 1_000_000), LONGEST_TIMEOUT)
