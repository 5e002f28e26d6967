"""Field types shared by many events; each brings its bounds and description into the schemas."""

from enum import StrEnum
from typing import Annotated

from msgspec import Meta

from holdfast.probes import ProbeName
from holdfast.prose import prose

MAX_MEMBERS = 5
"""Copies of one volume."""
PATH_PROBE = ProbeName.PATH.prefix
CHECK_PROBES = (
    ProbeName.TCP.prefix,
    ProbeName.HTTP.prefix,
    ProbeName.COMMAND.prefix,
    ProbeName.POSTGRESQL.prefix,
    ProbeName.MYSQL.prefix,
    ProbeName.REDIS.prefix,
    ProbeName.HANDSHAKE.prefix,
)
"""How the probe names of a resource's configured checks begin."""

Name = Annotated[str, Meta(max_length=64, pattern=r"^[A-Za-z0-9][A-Za-z0-9_-]*$")]
NodeName = Annotated[Name, Meta(description="name of a host, as in the configuration")]
GroupName = Annotated[Name, Meta(description="name of a protected group")]
ResourceName = Annotated[Name, Meta(description="name of a resource within its group")]
VolumeName = Annotated[Name, Meta(description="name of a volume")]
ServiceName = Annotated[Name, Meta(description="name of a Holdfast service")]
BootId = Annotated[str, Meta(max_length=100, description="identity of one boot of a node")]
Epoch = Annotated[int, Meta(ge=0, description="ownership epoch of the group; it only rises")]
Term = Annotated[int, Meta(ge=0, description="epoch of a lease; it only rises")]
EventId = Annotated[
    str,
    Meta(max_length=36, description="id of another event", extra_json_schema={"format": "uuid"}),
]
IntentId = Annotated[
    str,
    Meta(
        max_length=36,
        description="stored intent; idempotency key",
        extra_json_schema={"format": "uuid"},
    ),
]
WallTime = Annotated[
    str,
    Meta(
        max_length=40,
        description="RFC 3339, for display",
        extra_json_schema={"format": "date-time"},
    ),
]
MAX_FLUSH_PROBLEM = 250
FlushProblem = Annotated[
    str, prose(MAX_FLUSH_PROBLEM, "why the image may lack the latest writes; empty if it has them")
]
Reason = Annotated[str, prose(description="human-readable reason")]
ObjectName = Annotated[
    str, Meta(max_length=300, description="what is at fault, e.g. a disk or a neighbour's cgroup")
]
Command = Annotated[
    str,
    Meta(max_length=300, description="what a person has to type; empty: nobody is needed"),
]
Seconds = Annotated[float, Meta(ge=0, description="duration in seconds, monotonic clock")]


class Layer(StrEnum):
    """Where a signal comes from, bottom up. The lowest failing layer explains those above."""

    HARDWARE = "hardware"
    HYPERVISOR = "hypervisor"
    HOST_OS = "host_os"
    NETWORK = "network"
    STORAGE = "storage"
    GUEST_OS = "guest_os"
    APPLICATION = "application"


class Health(StrEnum):
    """State of one entity as one probe sees it."""

    OK = "ok"
    DEGRADED = "degraded"
    FAILED = "failed"
    UNKNOWN = "unknown"


def cluster_entity(cluster: str) -> str:
    """The `subject` of events about the whole cluster."""
    return f"cluster/{cluster}"


def node_entity(node: str) -> str:
    """The `subject` of events about a node."""
    return f"node/{node}"


def path_probe(network: str) -> str:
    """The probe of signals about the path to a place over one network."""
    return f"{PATH_PROBE}{network}"


def group_entity(group: str) -> str:
    """The `subject` of events about a group."""
    return f"group/{group}"


def resource_entity(group: str, resource: str) -> str:
    """The `subject` of events about a resource."""
    return f"resource/{group}/{resource}"


def volume_entity(volume: str) -> str:
    """The `subject` of events about a volume."""
    return f"volume/{volume}"


def service_entity(place: str, service: str) -> str:
    """The `subject` of events about a Holdfast service itself."""
    return f"service/{place}/{service}"
