"""A D-Bus client for systemd's manager: runs jobs to their end, and reads the state of units."""

import asyncio
import contextlib
import shutil
import signal
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from dbus_fast import BusType, DBusError, Message, MessageType
from dbus_fast.aio import MessageBus

from holdfast.kinds.base import ActionFailed
from holdfast.kinds.systemd.course import Course

MANAGER, UNIT = "org.freedesktop.systemd1.Manager", "org.freedesktop.systemd1.Unit"
SERVICE = "org.freedesktop.systemd1"
ROOT = "/org/freedesktop/systemd1"
PROPERTIES = "org.freedesktop.DBus.Properties"
UNNAMED = "org.freedesktop.DBus.Error.Failed"
MAX_JOBS = 1024
ANSWER_WITHIN = 10.0
"""systemd answers within milliseconds, and now and then takes seconds when it loads all units."""


@dataclass(frozen=True, slots=True)
class Unit:
    """What systemd says of a unit."""

    loaded: str
    """`loaded`, `not-found`, `masked`, `error`, `bad-setting`."""
    active: str
    """`active`, `reloading`, `inactive`, `failed`, `activating`, `deactivating`, `maintenance`."""
    sub: str
    enabled: str
    """`enabled`, `disabled`, `static`, …"""
    invocation: str
    """Which start of it runs; "" if it never ran in this boot."""
    cgroup: str
    result: str
    job: bool
    """Whether systemd is about to start or stop it."""
    name: str = ""
    """Its own name, if it was asked for by an alias."""
    parts: tuple[str, ...] = ()
    """Units that stop with it, and units that it triggers."""
    wants: tuple[str, ...] = ()
    wanted_by: tuple[str, ...] = ()
    daemon: bool = False
    """Whether it is a service whose process stays."""
    skipped: bool = False
    """Whether a condition kept it from starting."""
    accepts: bool = False
    """Whether it is a socket that starts a service for each connection."""
    confined: bool = False
    """Whether its commands have another root, or folders that hide the host's."""
    slice: str = ""
    stop_within: float = 0.0
    """`TimeoutStopSec=`, in seconds; 0 if it has none."""
    kills: bool = True
    """Whether systemd kills its processes when that time is over."""
    commands: tuple[tuple[str, ...], ...] = ()
    directory: str = "/"
    began: float = 0.0
    """The wall time at which its last start began."""
    ran_for: float = 0.0
    """Seconds for which it was active before it last ended; 0 while it is active."""
    told_to_end: bool = False
    """Whether its last run was ended by systemd, and not by the exit of its main process."""
    restart_after: float = 0.0
    """`RestartSec=`, in seconds."""
    bound_to: tuple[str, ...] = ()
    """Units with whose end systemd stops it."""

    @property
    def up(self) -> bool:
        """Whether it runs and is through with starting. A reload changes nothing of that."""
        return self.active in ("active", "reloading")

    @property
    def down(self) -> bool:
        """Whether nothing of it runs, and nothing is about to."""
        return self.active in ("inactive", "failed") and not self.job

    def describe(self) -> str:
        """As systemctl writes it."""
        result = f", result {self.result}" if self.result not in ("", "success") else ""
        return f"{self.active} ({self.sub}){result}"


class Manager:
    """One connection to systemd."""

    def __init__(self, bus: MessageBus) -> None:
        self._bus = bus
        self._changed = asyncio.Event()
        self._jobs: dict[str, str] = {}
        """How jobs ended, by their path: what ends before its number is known is not missed."""
        self._paths: dict[str, str] = {}
        """Of the units that are watched, by name."""
        self._courses = defaultdict[str, Course](Course)
        """By the unit's path."""
        bus.add_message_handler(self._hear)
        # One for the connection's whole life: to give up waiting for its end would end it.
        self._lost = asyncio.ensure_future(bus.wait_for_disconnect())  # type: ignore[no-untyped-call]

    async def unit(self, name: str) -> Unit:
        """What it is now. Loads it if it is not."""
        values = await self.properties(name)
        ran = values["ActiveExitTimestampMonotonic"] - values["ActiveEnterTimestampMonotonic"]
        return Unit(
            loaded=values["LoadState"],
            active=values["ActiveState"],
            sub=values["SubState"],
            enabled=values["UnitFileState"],
            invocation=bytes(values["InvocationID"]).hex(),
            cgroup=values.get("ControlGroup", ""),
            result=values.get("Result", ""),
            job=values["Job"][0] != 0,
            name=values["Id"],
            parts=_names(values, "ConsistsOf", "PropagatesStopTo", "Triggers"),
            wants=_names(values, "Wants", "Requires", "BindsTo", "Upholds"),
            wanted_by=_names(values, "WantedBy", "RequiredBy", "BoundBy", "UpheldBy"),
            daemon=values["Id"].endswith(".service") and values.get("Type") != "oneshot",
            # With a job queued, the result is that of an earlier start, as on the standby.
            skipped=bool(values["ConditionTimestamp"])
            and not (values["ConditionResult"] or values["Job"][0]),
            accepts=values.get("Accept", False),
            confined=any(map(values.get, ("RootDirectory", "RootImage", "TemporaryFileSystem"))),
            slice=values.get("Slice", ""),
            stop_within=values.get("TimeoutStopUSec", 0) / 1e6,
            kills=values.get("SendSIGKILL", True) and values.get("KillMode") != "none",
            commands=tuple(tuple(one[1]) for one in values.get("ExecStart", ())),
            directory=values.get("WorkingDirectory", "").lstrip("!") or "/",
            began=values["InactiveExitTimestamp"] / 1e6,
            ran_for=max(0.0, ran / 1e6),
            told_to_end=_told_to_end(values),
            restart_after=values.get("RestartUSec", 0) / 1e6,
            bound_to=_names(values, "BindsTo"),
        )

    async def properties(self, name: str) -> dict[str, Any]:
        """All that `systemctl show` says of it."""
        (path,) = await self._ask(ROOT, MANAGER, "LoadUnit", "s", name)
        (found,) = await self._ask(path, PROPERTIES, "GetAll", "s", UNIT)
        with contextlib.suppress(DBusError):  # a target has none of its own
            (more,) = await self._ask(path, PROPERTIES, "GetAll", "s", _interface(name))
            found = more | found
        return {key: one.value for key, one in found.items()}

    async def shuts_down(self) -> bool:
        """Return whether the machine is going down."""
        (state,) = await self._ask(ROOT, PROPERTIES, "Get", "ss", MANAGER, "SystemState")
        return bool(state.value == "stopping")

    async def loaded(self, pattern: str) -> list[str]:
        """The names of the loaded units that match a pattern such as `*.timer`."""
        (units,) = await self._ask(ROOT, MANAGER, "ListUnitsByPatterns", "asas", [], [pattern])
        return [unit[0] for unit in units]

    async def start(self, name: str) -> str:
        """Start it; how the job ended: `done`, `failed`, `canceled`, `timeout`, …"""
        (job,) = await self._ask(ROOT, MANAGER, "StartUnit", "ss", name, "replace")
        while job not in self._jobs:
            await self.changed()
        return self._jobs.pop(job)

    async def stop_all(self, names: list[str]) -> None:
        """Stop units in the order of their dependencies, and wait for the jobs to end."""
        pending = set[str]()
        for name in names:
            try:
                pending.update(await self._ask(ROOT, MANAGER, "StopUnit", "ss", name, "replace"))
            except DBusError:
                # It may be gone by now, or have `RefuseManualStop=` and stop with another one.
                if not pending and not (await self.unit(name)).down:
                    raise
        while pending := pending - self._jobs.keys():
            await self.changed()

    async def listen(self, name: str) -> None:
        """Hear of jobs, and of the unit `name`, if it is one."""
        await self._match(f"interface='{MANAGER}',member='JobRemoved'")
        await self.watch(*filter(None, [name]))
        await self._ask(ROOT, MANAGER, "Subscribe", "")

    async def watch(self, *names: str) -> bool:
        """Hear of every change of these units, too. Whether one of them was not watched yet."""
        new = [name for name in names if name not in self._paths]
        for name in new:
            (self._paths[name],) = await self._ask(ROOT, MANAGER, "LoadUnit", "s", name)
            await self._match(f"path='{self._paths[name]}'")
        return bool(new)

    def course(self, name: str) -> Course:
        """Return what the signals have said of a watched unit."""
        return self._courses[self._paths[name]]

    async def kill(self, name: str) -> None:
        """SIGKILL to all of its processes."""
        with contextlib.suppress(DBusError):  # it has none any more
            await self._ask(ROOT, MANAGER, "KillUnit", "ssi", name, "all", int(signal.SIGKILL))

    async def reload(self) -> None:
        """Read the unit files again."""
        await self._ask(ROOT, MANAGER, "Reload", "", timeout=60.0)

    async def enable(self, names: list[str]) -> None:
        """As `systemctl enable`, without the reload."""
        await self._ask(ROOT, MANAGER, "EnableUnitFiles", "asbb", names, False, False)

    async def disable(self, names: list[str]) -> None:
        """As `systemctl disable`, without the reload."""
        await self._ask(ROOT, MANAGER, "DisableUnitFiles", "asb", names, False)

    async def reset_failed(self, name: str) -> None:
        """Forget failures, which else would keep it from being started too often."""
        with contextlib.suppress(DBusError):
            await self._ask(ROOT, MANAGER, "ResetFailedUnit", "s", name)

    async def changed(self, timeout: float | None = None) -> None:
        """Wait until systemd has said since the last time that something changed; or `timeout`."""
        changed = asyncio.ensure_future(self._changed.wait())
        try:
            await asyncio.wait(
                {self._lost, changed}, timeout=timeout, return_when=asyncio.FIRST_COMPLETED
            )
        finally:
            changed.cancel()
        if self._lost.done():
            raise ConnectionError("it ended, or was restarted")
        self._changed.clear()

    def _hear(self, message: Message) -> None:
        if message.message_type is not MessageType.SIGNAL:
            return
        if message.member == "JobRemoved":
            self._jobs[message.body[1]] = message.body[3]
            while len(self._jobs) > MAX_JOBS:
                del self._jobs[next(iter(self._jobs))]
        elif message.member == "PropertiesChanged":
            changed = {key: variant.value for key, variant in message.body[1].items()}
            self._courses[message.path or ""].hear(changed)
        self._changed.set()

    async def _match(self, rule: str) -> None:
        message = Message(
            destination="org.freedesktop.DBus",
            path="/org/freedesktop/DBus",
            interface="org.freedesktop.DBus",
            member="AddMatch",
            signature="s",
            body=[f"type='signal',sender='{SERVICE}',{rule}"],
        )
        async with asyncio.timeout(ANSWER_WITHIN):
            await self._bus.call(message)

    async def _ask(
        self,
        path: str,
        interface: str,
        member: str,
        signature: str,
        *body: Any,
        timeout: float = ANSWER_WITHIN,
    ) -> list[Any]:
        message = Message(
            destination=SERVICE,
            path=path,
            interface=interface,
            member=member,
            signature=signature,
            body=list(body),
        )
        async with asyncio.timeout(timeout):
            reply = await self._bus.call(message)
        assert reply is not None
        if reply.message_type is MessageType.ERROR:
            raise DBusError(
                reply.error_name or "org.freedesktop.DBus.Error.Failed", str(reply.body[0]), reply
            )
        return reply.body


@asynccontextmanager
async def manager(watch: str = "") -> AsyncIterator[Manager]:
    """Connected for as long as needed. With `watch` it hears of every change of that unit.

    Raises ActionFailed if systemd cannot be asked: nothing is known then.
    """
    try:
        async with asyncio.timeout(ANSWER_WITHIN):
            bus = await MessageBus(bus_type=BusType.SYSTEM).connect()
    except FileNotFoundError as error:
        cure = "run `apt-get install dbus` or `dnf install dbus`"
        if shutil.which("dbus-daemon") or shutil.which("dbus-broker"):
            cure = "see `systemctl status dbus`, and whether recovery can see /run/dbus"
        raise ActionFailed(f"systemd cannot be asked over D-Bus: {error}; {cure}") from error
    except (OSError, TimeoutError, EOFError) as error:
        raise ActionFailed(f"systemd cannot be asked over D-Bus: {error}") from error
    try:
        found = Manager(bus)
        await found.listen(watch)
        yield found
    except DBusError as error:
        raise ActionFailed(f"systemd: {error.text}") from error
    except (OSError, EOFError, TimeoutError) as error:
        raise ActionFailed(f"D-Bus was lost: {error}") from error
    finally:
        bus.disconnect()


def booted() -> bool:
    """Whether this machine is run by systemd at all."""
    return Path("/run/systemd/system").is_dir()


def _told_to_end(values: dict[str, Any]) -> bool:
    began, up, ending, exited = (
        values.get(f"{moment}TimestampMonotonic", 0)
        for moment in ("InactiveExit", "ActiveEnter", "ActiveExit", "ExecMainExit")
    )
    of_a_stop = values.get("Result") in ("exit-code", "signal", "timeout")
    return bool(of_a_stop and 0 < began <= up < ending < exited)


def _names(values: dict[str, Any], *relations: str) -> tuple[str, ...]:
    return tuple(name for relation in relations for name in values.get(relation, ()))


def _interface(name: str) -> str:
    kind = name.rpartition(".")[2]
    return f"{SERVICE}.{kind.capitalize()}"
