"""The cluster file as types: one TOML file per cluster. All durations are seconds once read."""

from enum import StrEnum
from typing import TYPE_CHECKING, Annotated, Literal, Union

import msgspec
from msgspec import UNSET, Meta, UnsetType

from holdfast.config.notifications import Channel, LogChannel, Notifications, WebhookChannel
from holdfast.config.volumes import Volume
from holdfast.config.web import Web
from holdfast.events.fields import Name
from holdfast.kinds import registry
from holdfast.kinds.command.section import CommandResource
from holdfast.kinds.process.section import ProcessResource
from holdfast.kinds.section import (
    Check,
    CommandCheck,
    HandshakeCheck,
    HttpCheck,
    LocalRecovery,
    MysqlCheck,
    PostgresqlCheck,
    ProcessCheck,
    RedisCheck,
    ResourceSection,
    TcpCheck,
)
from holdfast.kinds.volume.section import VolumeResource
from holdfast.limits import MAX_CHECKS, MAX_GROUP_RESOURCES, MAX_GROUPS, MAX_NODES, MAX_VOLUMES
from holdfast.sections import ADDRESS, DURATION, PERIOD, PRIMARY, Percent, Port, Positive, Section

MAX_REPLICAS = 5
"""How many places can keep a stream: the most that JetStream has."""

Period = Annotated[float, Meta(gt=0, le=31 * 86_400, extra_json_schema=DURATION)]
Load = Annotated[float, Meta(ge=0, le=1e12)]
Others = Annotated[list[Name], Meta(max_length=63)]
RehearsalPeriod = Annotated[float, Meta(ge=0, le=366 * 86_400, extra_json_schema=PERIOD)]
LeftOut = Annotated[str, Meta(max_length=100)]
ActiveCheck = (
    TcpCheck | HttpCheck | CommandCheck | PostgresqlCheck | MysqlCheck | RedisCheck | HandshakeCheck
)
__all__ = [
    "Address",
    "Audit",
    "Bus",
    "Channel",
    "Check",
    "Cluster",
    "ClusterFile",
    "CommandCheck",
    "CommandResource",
    "FenceDevice",
    "Group",
    "HandshakeCheck",
    "HttpCheck",
    "LocalRecovery",
    "LogChannel",
    "MysqlCheck",
    "Network",
    "Node",
    "Notifications",
    "PostgresqlCheck",
    "ProcessCheck",
    "ProcessResource",
    "Profile",
    "RedisCheck",
    "Resource",
    "TcpCheck",
    "Telemetry",
    "Thresholds",
    "VolumeResource",
    "Watchdog",
    "WebhookChannel",
    "Witness",
]
Address = Annotated[str, Meta(min_length=1, max_length=253, extra_json_schema=ADDRESS)]


class GroupPolicy(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """What a group needs of nodes and of other groups, when it moves back, and how often it may."""

    load: Load = 0.0
    redundant: bool = True
    requires: Others = []
    together_with: Others = []
    prefer_together_with: Others = []
    apart_from: Others = []
    prefer_apart_from: Others = []
    failback: Literal["manual", "automatic"] = "manual"
    failback_after: Period = 300.0
    failback_window: Annotated[str, Meta(min_length=1, max_length=80)] | None = None
    max_moves: Annotated[int, Meta(ge=1, le=100)] = 5
    moves_window: Positive = 600.0
    quarantine: Period | None = None
    on_role_change: Annotated[list[str], Meta(max_length=64)] = []


class Profile(StrEnum):
    """Timing profiles, see `holdfast.timing`."""

    FAST = "fast"
    STANDARD = "standard"
    TOLERANT = "tolerant"


class Cluster(Section, frozen=True, kw_only=True):
    """`[cluster]`: identity, voters, timing and fencing policy."""

    name: Name
    voters: Annotated[list[Name], Meta(min_length=3, max_length=MAX_NODES)]
    profile: Profile = Profile.STANDARD
    fencing: Literal["required", "lease-only"] = "required"
    time_zone: Annotated[str, Meta(min_length=1, max_length=64)] = "UTC"
    fence_limit: Annotated[int, Meta(ge=1, le=15)] | None = None
    fence_window: Positive = 60.0
    admission: Literal["warn", "enforce"] = "warn"
    group_port: Port | None = None
    next_voters: Annotated[list[Name], Meta(min_length=3, max_length=MAX_NODES)] | UnsetType = UNSET
    early_elections: bool | UnsetType = UNSET
    migration_port: Port | UnsetType = UNSET

    def port_of_migrations(self) -> int:
        """The TCP port at which a node awaits a live migration."""
        return self.migration_port or 8475

    def voter_lists(self) -> list[list[str]]:
        """A lease needs a majority of each: one list, or two while the voters change."""
        return [self.voters] if self.next_voters is UNSET else [self.voters, self.next_voters]

    def all_voters(self) -> list[str]:
        """Every place that is asked for its vote."""
        return list(dict.fromkeys(self.voters + (self.next_voters or [])))


class FenceDevice(Section, frozen=True, kw_only=True):
    """`[[nodes.<n>.fence]]`: one fence agent that can cut this node's power.

    `options` go to the agent on standard input; `secret_file` holds further `key=value` lines.
    """

    agent: Annotated[str, Meta(min_length=1, max_length=200)]
    level: Annotated[int, Meta(ge=1, le=9)] | None = None
    plug: Annotated[str, Meta(max_length=200)] | None = None
    options: dict[str, str] = {}
    secret_file: str | None = None
    timeout: Positive = 20.0
    accept_unproven_off: bool | UnsetType = UNSET


class Watchdog(Section, frozen=True, kw_only=True):
    """`[nodes.<n>.watchdog]`: resets this node when recovery does not renew its lease in time.

    `device` is a character device of Linux' watchdog interface, or the socket of a simulated one.
    """

    device: Annotated[str, Meta(min_length=1, max_length=200)] = "/dev/watchdog"
    timeout: Annotated[int, Meta(ge=1, le=60, extra_json_schema=DURATION)] | None = None


class Bus(Section, frozen=True, kw_only=True):
    """`[nodes.<n>.bus]`: where this place's nats-server listens."""

    client_port: Port = 4222
    route_port: Port = 6222
    monitor_port: Port = 8222


class Network(Section, frozen=True, kw_only=True):
    """`[networks.<n>]`: one more network that joins all places, beside that of `address`.

    It has no keys: each place gives its address in it under `addresses`.
    """


class _Place(Section, frozen=True, kw_only=True):
    """What nodes and witnesses have."""

    address: Address
    addresses: dict[Name, Address] = {}
    bus: Bus = Bus()
    machine: Name | UnsetType = UNSET

    def address_in(self, network: str) -> str:
        """Where it is reached in one of `ClusterFile.network_names`."""
        return self.address if network == PRIMARY else self.addresses[network]

    def all_addresses(self) -> list[str]:
        """Its addresses, the one of the primary network first."""
        return [self.address, *self.addresses.values()]


class Node(_Place, frozen=True, kw_only=True):
    """`[nodes.<n>]`: a host that runs workloads."""

    fence: Annotated[list[FenceDevice], Meta(max_length=8)] = []
    watchdog: Watchdog | None = None
    capacity: Load | None = None
    max_failures: Annotated[int, Meta(ge=1, le=100)] = 5
    failures_window: Period = 3600.0
    quarantine: Period | None = None
    never_paused: bool | UnsetType = UNSET
    distant: bool | UnsetType = UNSET

    def fence_levels(self) -> list[list[FenceDevice]]:
        """The devices in the order of their use: those of a level only prove something together.

        Without `level` each is a level of its own.
        """
        levels: dict[int, list[FenceDevice]] = {}
        for index, device in enumerate(self.fence):
            levels.setdefault(device.level or index + 1, []).append(device)
        return [levels[level] for level in sorted(levels)]


class Witness(_Place, frozen=True, kw_only=True):
    """`[witnesses.<n>]`: a place with a vote and no workload."""

    runs_as: Literal["container", "user"] | UnsetType = UNSET
    rescue_port: Port | UnsetType = UNSET


if TYPE_CHECKING:
    Resource = ResourceSection
else:
    Resource = Union[registry.sections()]  # noqa: UP007 (the members are found, not written)


class Followed(Section, frozen=True, kw_only=True):
    """`[groups.<g>.follows]`: a service that runs on every node. The group goes where it works."""

    unit: Annotated[str, Meta(min_length=1, max_length=255)] | None = None
    process: Annotated[str, Meta(pattern=r"^[ -~]+$", max_length=15)] | None = None
    checks: Annotated[list[ActiveCheck], Meta(max_length=MAX_CHECKS)] = []


class Group(GroupPolicy, Section, frozen=True, kw_only=True):
    """`[groups.<g>]`: resources that run on one node and move together."""

    nodes: Annotated[list[Name], Meta(min_length=1, max_length=MAX_NODES)]
    resources: Annotated[dict[Name, Resource], Meta(min_length=1, max_length=MAX_GROUP_RESOURCES)]
    enabled: bool = True
    rehearse_every: RehearsalPeriod | UnsetType = UNSET
    rehearse_without: Annotated[list[LeftOut], Meta(max_length=32)] | UnsetType = UNSET
    client_ports: Annotated[list[Port], Meta(max_length=64)] | UnsetType = UNSET
    follows: Followed | UnsetType = UNSET

    def migrates_live(self) -> bool:
        """Whether its guest keeps running in an orderly move."""
        return any(one.migrates_live() for one in self.resources.values())


class Unprotected(Section, frozen=True, kw_only=True):
    """`[unprotected.<g>]`: written by `holdfast unprotect`, until every node has released it."""

    nodes: Annotated[list[Name], Meta(max_length=MAX_NODES)]
    resources: Annotated[dict[Name, Resource], Meta(max_length=MAX_GROUP_RESOURCES)]


class Thresholds(Section, frozen=True, kw_only=True):
    """`[monitor]`: when a host counts as degraded. Thresholds are in percent."""

    interval: Positive = 2.0
    pressure_degraded: Percent = 40.0
    memory_available_degraded: Percent = 5.0
    disk_free_degraded: Percent = 5.0
    load_per_core_degraded: Annotated[float, Meta(gt=0, le=86_400)] = 8.0
    report_only: Annotated[list[Name], Meta(max_length=64)] | UnsetType = UNSET
    neighbour_move_after: Positive | UnsetType = UNSET
    slow_restart_after: Positive | UnsetType = UNSET

    def causes_to_report(self) -> list[str]:
        """The causes of `holdfast.diagnosis` about which nothing is done."""
        return self.report_only or []

    def neighbour_lasts(self) -> float:
        """Seconds for which a neighbour must make checks fail before the group moves."""
        return self.neighbour_move_after or self.slowness_lasts()

    def slowness_lasts(self) -> float:
        """Seconds for which a resource's checks may fail before any cause allows its restart."""
        return self.slow_restart_after or 60.0

    def slow_disk_lasts(self) -> float:
        """The same while the resource waits for storage that completes requests."""
        return self.slow_restart_after or 900.0


class Telemetry(Section, frozen=True, kw_only=True):
    """`[telemetry]`: OTLP over HTTP; off unless an endpoint is given."""

    endpoint: Annotated[str, Meta(pattern=r"^https?://", max_length=400)] | None = None
    trace_url: Annotated[str, Meta(pattern=r"^https?://\S+$", max_length=400)] | UnsetType = UNSET

    def link(self, trace_id: str) -> str | None:
        """The address of a trace in the operator's backend; None without `trace_url`."""
        if self.trace_url is UNSET:
            return None
        if "{trace_id}" in self.trace_url:
            return self.trace_url.replace("{trace_id}", trace_id)
        return f"{self.trace_url.rstrip('/')}/{trace_id}"


class Audit(Section, frozen=True, kw_only=True):
    """`[audit]`: what every decider keeps for `holdfast audit replay`."""

    inputs_megabytes: Annotated[int, Meta(ge=0, le=65_536)] = 256


class ClusterFile(Section, frozen=True, kw_only=True):
    """The top-level tables of the cluster file."""

    cluster: Cluster
    networks: Annotated[dict[Name, Network], Meta(max_length=3)] = {}
    nodes: Annotated[dict[Name, Node], Meta(min_length=2, max_length=MAX_NODES)]
    witnesses: Annotated[dict[Name, Witness], Meta(max_length=MAX_NODES)] = {}
    volumes: Annotated[dict[Name, Volume], Meta(max_length=MAX_VOLUMES)] = {}
    groups: Annotated[dict[Name, Group], Meta(max_length=MAX_GROUPS)] = {}
    monitor: Thresholds = Thresholds()
    notifications: Notifications = Notifications()
    telemetry: Telemetry = Telemetry()
    audit: Audit = Audit()
    web: Web | UnsetType = UNSET
    unprotected: Annotated[dict[Name, Unprotected], Meta(max_length=64)] | UnsetType = UNSET

    def places(self) -> dict[str, Node | Witness]:
        """Every place with a nats-server, hosts first, in the file's order."""
        return {**self.nodes, **self.witnesses}

    def full_voters(self) -> list[str]:
        """The voters other than light witnesses, which serve no web page."""
        light = {name for name, witness in self.witnesses.items() if witness.runs_as}
        return [name for name in self.cluster.voters if name not in light]

    def own_rescue_port(self, place: str) -> int | None:
        """The port at which a place tells of rescues, if that is not the usual one."""
        return (self.witnesses[place].rescue_port or None) if place in self.witnesses else None

    def distant(self) -> list[str]:
        """The hosts at another site."""
        return [name for name, node in self.nodes.items() if node.distant]

    def distant_from(self, place: str) -> list[str]:
        """The hosts that `place` reaches only over a link between sites."""
        distant = self.distant()
        return [name for name in self.nodes if name != place] if place in distant else distant

    def network_names(self) -> list[str]:
        """Every network between the places, the primary first; most clusters have only that."""
        return [PRIMARY, *self.networks]
