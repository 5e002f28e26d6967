"""A service as found on this host, and its group as text for the cluster file. Pure.

The operator's file keeps its comments and order.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import msgspec
import tomlkit
from tomlkit.exceptions import TOMLKitError
from tomlkit.items import InlineTable

from holdfast.checks.servers import Speaks
from holdfast.config.load import understood
from holdfast.console.config.validation import New
from holdfast.errors import HoldfastError
from holdfast.kinds.address.section import AddressResource
from holdfast.kinds.container.section import ContainerResource
from holdfast.kinds.filesystem.section import FilesystemResource
from holdfast.kinds.folders.section import FoldersResource
from holdfast.kinds.section import Check, TcpCheck
from holdfast.kinds.systemd.section import SystemdResource
from holdfast.kinds.vm.section import VmResource
from holdfast.local.listeners import ANY, Listener
from holdfast.local.written import Nature
from holdfast.parsing.text import decoded_loosely
from holdfast.structs import replace

Service = SystemdResource | ContainerResource | VmResource
NAME = "the new cluster file"
KEEP = "surrogateescape"
"""A comment may be in a Windows code page: its bytes stay as they are."""
_WHILE_MOVING = {"start_timeout": 3600, "recovery": {"attempts": 6}}
"""Keys of the folders during their move: each last pass is a restart, and may be a long one."""


class Extra(NamedTuple):
    """A file that the service writes outside its known data, and the path to decide on."""

    path: str
    nature: Nature
    file: str
    container: str = ""
    """The container whose own layer has the file."""


class Inside(NamedTuple):
    """Where a published port leads: a container's first process, and its own port."""

    pid: int
    port: int


@dataclass(frozen=True, kw_only=True)
class Found:
    """`running` names this run of it, as `Adoptable.running` does."""

    title: str
    name: str
    service: Service
    running: list[str]
    listeners: list[Listener]
    written: list[str]
    """Paths where it keeps data."""
    read: list[str]
    """Paths that it needs and does not change."""
    data_unknown: bool = False
    """It runs a container whose mounts no engine has told."""
    pids: list[int] = field(default_factory=list)
    """A process in each of its control groups."""
    cgroup: str = ""
    """A unit's control group, which outlasts a restart."""
    contained: bool = False
    """It runs in containers, in which a link leads elsewhere than on the host."""
    restart_takes: float = 2.0
    """Estimated seconds."""
    extras: list[Extra] = field(default_factory=list)
    named: list[str] = field(default_factory=list)
    """The paths in its settings."""
    idle: list[str] = field(default_factory=list)
    """Further folders that it may write."""
    may_write: list[str] = field(default_factory=list)
    """A service that runs as root names these folders, so any file in them may be its data."""
    for_people: bool = False
    """The service acts under its users' accounts, so their files may be its data."""
    unsearched: str = ""
    """The folder in which the search of the disks has run out of time."""
    dependents: list[str] = field(default_factory=list)
    """Other services that stop with it."""
    named_after_host: str = ""
    """The data for which it keeps this host's name."""
    uids: frozenset[int] = frozenset()
    """The users that it runs as, without root."""
    notes: list[str] = field(default_factory=list)
    """Sentences about what could not be found out."""
    companions: list[Found] = field(default_factory=list)
    """Further units of the service."""
    published: dict[tuple[int, str], Inside] = field(default_factory=dict)
    """The ports that lead into its containers, by number and transport protocol."""
    speaks: dict[tuple[int, str], Speaks] = field(default_factory=dict)
    """Each of these ports is known to speak this protocol. Any other port is sent nothing."""
    http: frozenset[int] = frozenset()
    """The ports that the operator has named with --http."""
    dry_run: bool = False
    """No port is sent anything."""

    @property
    def members(self) -> list[Found]:
        """All of its units, in the order of their start."""
        return sorted([*self.companions, self], key=lambda one: one.title.endswith(".timer"))


class Owners(NamedTuple):
    """The id that each name has on this host."""

    users: dict[str, int]
    groups: dict[str, int]


@dataclass(frozen=True, kw_only=True)
class Data:
    """The resources that bring the data of a service, as they are during its move."""

    filesystem: FilesystemResource
    folders: FoldersResource

    def resources(self, *, moving: bool) -> dict[str, Any]:
        """Their keys, by name."""
        given = self.folders
        folders = FoldersResource(
            store=given.store, paths=given.paths, users=given.users, groups=given.groups
        )
        if moving:
            folders = replace(folders, moving_from=given.moving_from, move_id=given.move_id)
        return {
            "volume": {"kind": "volume", "volume": self.filesystem.volume},
            "filesystem": _keys(self.filesystem),
            "folders": _keys(folders) | (_WHILE_MOVING if moving else {}),
        }


@dataclass(frozen=True, kw_only=True)
class Draft:
    """A group for a service. It runs on the first of `nodes`."""

    group: str
    nodes: list[str]
    found: Found
    address: AddressResource | None
    checks: dict[str, list[Check]] = field(default_factory=dict)
    """By the title of a member."""
    data: Data | None = None
    local_data: bool | list[str] = False
    """As the key of that name."""
    volumes: dict[str, str] = field(default_factory=dict)
    """Of a guest, by resource."""
    client_ports: list[int] | None = None
    """The value for the group's key `client_ports`; None leaves the key out."""

    @property
    def steps(self) -> int:
        """How many the takeover has."""
        return 5 if self.data else 4 if self.volumes else 3

    def section(self, *, alone: bool = False, managed: bool = True) -> str:
        """As TOML. `alone`: as a step of the takeover, with only the node where it runs."""
        resources = {"address": _keys(self.address)} if self.address else {}
        resources |= self.data.resources(moving=alone) if self.data else {}
        resources |= {key: {"kind": "volume", "volume": one} for key, one in self.volumes.items()}
        for member in self.found.members:
            keys = _member_keys(member, self.checks.get(member.title, []))
            if not managed:
                keys["managed"] = False
            if self.local_data and not alone:
                keys["local_data"] = self.local_data
            resources[_free_name(member, resources)] = keys
        head: dict[str, Any] = {"nodes": self.nodes}
        if self.client_ports is not None:
            head["client_ports"] = self.client_ports
        if alone:
            head = {"nodes": self.nodes[:1], "redundant": False}
        return tomlkit.dumps({"groups": {self.group: {**head, "resources": resources}}})


def as_name(text: str) -> str:
    """A name that the cluster file takes: `postgresql@15-main` is `postgresql-15-main`."""
    return re.sub(r"[^A-Za-z0-9_-]+", "-", text).strip("-_")[:64] or "service"


def local_checks(listeners: list[Listener]) -> list[TcpCheck]:
    """Checks that mean the same on every node, the best first: public ports, then low ones."""
    return [
        TcpCheck(host=one.loopback, port=one.port)
        for one in sorted(listeners, key=lambda one: (one.host not in ANY, one))
        if one.protocol == "tcp" and one.loopback
    ]


def as_new(text: bytes) -> New:
    """Checked. Raises HoldfastError."""
    return New(name=NAME, text=text, cluster=understood(text, NAME).cluster)


def appended(file: bytes, section: str) -> New:
    """The file with a group at its end. Raises HoldfastError."""
    return as_new(f"{_text(file).rstrip()}\n\n{section}".encode(errors=KEEP))


def without(file: bytes, group: str) -> bytes:
    """The file without a group. Raises HoldfastError."""
    try:
        document: Any = tomlkit.parse(_text(file))
        del document["groups"][group]
    except TOMLKitError as error:
        cure = "finish or remove the group with `holdfast config edit`"
        raise HoldfastError(str(error), place=f"groups.{group}", cure=cure) from error
    return tomlkit.dumps(document).encode(errors=KEEP)


def with_keys(file: bytes, group: str, keys: Mapping[str, Any], resource: str = "") -> New:
    """The file with these keys in a group, or in one of its resources. Raises HoldfastError."""
    try:
        document: Any = tomlkit.parse(_text(file))
        table = document["groups"][group]
        table = table["resources"][resource] if resource else table
        for key, value in keys.items():
            if value and table.get(key) != value:
                table[key] = _inline(value) if isinstance(value, dict) else value
    except TOMLKitError as error:
        cure = "write the group's keys in one place, with `holdfast config edit`"
        raise HoldfastError(str(error), place=f"groups.{group}", cure=cure) from error
    return as_new(tomlkit.dumps(document).encode(errors=KEEP))


def with_members(
    file: bytes, group: str, checks: Sequence[tuple[Found, list[Check]]], leave: Sequence[str]
) -> New:
    """Return the file with these units and their checks at a group's end. Raises HoldfastError."""
    known = dict[str, Any](as_new(file).cluster.groups[group].resources)
    try:
        document: Any = tomlkit.parse(_text(file))
        resources = document["groups"][group]["resources"]
        for member, its in checks:
            name = _free_name(member, known)
            staying = {"local_data": list(leave)} if leave else {}
            known[name] = resources[name] = _member_keys(member, its) | staying
    except TOMLKitError as error:
        cure = "add the unit with `holdfast config edit`"
        raise HoldfastError(str(error), place=f"groups.{group}", cure=cure) from error
    return as_new(tomlkit.dumps(document).encode(errors=KEEP))


def _member_keys(member: Found, checks: Sequence[Check]) -> dict[str, Any]:
    keys = _keys(member.service)
    if checks:
        keys["checks"] = tomlkit.array()
        keys["checks"].extend(_inline(_keys(check)) for check in checks)
    return keys


def _free_name(member: Found, taken: Mapping[str, Any]) -> str:
    names = (as_name(member.name), "service", *(f"service-{n}" for n in range(2, 99)))
    return next(name for name in names if name not in taken)


def _text(file: bytes) -> str:
    return decoded_loosely(file, NAME)[0]


def inline_keys(section: msgspec.Struct) -> InlineTable:
    """Return the keys of a section that differ from their defaults."""
    return _inline(_keys(section))


def _inline(keys: dict[str, Any]) -> InlineTable:
    table = tomlkit.inline_table()
    table.update(keys)
    return table


def _keys(section: msgspec.Struct) -> dict[str, Any]:
    """Its kind, and every key that does not have its default; time-outs last."""
    given = {
        key.name: _inline(value) if isinstance(value, dict) else value
        for key in sorted(msgspec.structs.fields(section), key=lambda f: "timeout" in f.name)
        if ((value := getattr(section, key.name)) or value is False) and value != key.default
    }
    return {"kind": section.__struct_config__.tag, **given}
