"""What every kind of resource has in its section of the cluster file, and the checks."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Annotated, ClassVar, Literal, Self

from msgspec import UNSET, Meta, UnsetType, field

from holdfast.events.fields import Name
from holdfast.limits import MAX_CHECKS
from holdfast.sections import DURATION, Command, Port, Positive, Section
lazy from holdfast.kinds.command.section import CommandResource

_Status = Annotated[int, Meta(ge=100, le=599)]
_Statuses = Annotated[str, Meta(pattern=r"^[1-5][0-9]{2}(-[1-5][0-9]{2})?$", max_length=7)]
SERVER_ERRORS = "501-599"
"""As an entry of an HTTP check's `status`, these errors cause no restart, but are reported."""


class KindSection(Section, frozen=True, kw_only=True, tag_field="kind"):
    """Base of every section whose `kind` chooses between types."""


@dataclass(frozen=True, slots=True)
class Fault:
    """What the type of a section cannot say about it: a key, what is wrong, and the cure."""

    key: str
    problem: str
    cure: str


ClaimType = Literal[
    "address",
    "container",
    "device",
    "domain",
    "file",
    "mountpoint",
    "project",
    "unit",
    "volume",
    "volume_group",
]


@dataclass(frozen=True, slots=True)
class Claim:
    """A thing that a resource starts and stops, and that no other resource may have.

    `name` is in normal form (`holdfast.kinds.claiming`); `key` is the section's key that names it.
    """

    type: ClaimType
    name: str
    key: str
    provides: bool = False
    """The resource only makes the device available: another one of its group may mount it."""
    part: str = ""
    """The btrfs subvolume: one group may mount several of one device."""
    shared: bool = False
    """Several hosts may mount the device at once: read-only, or with a cluster file system."""


class ProcessCheck(KindSection, frozen=True, kw_only=True, tag="process"):
    """The process is running. Its exit is noticed at once, through a pidfd."""


class TcpCheck(KindSection, frozen=True, kw_only=True, tag="tcp"):
    """A TCP connection opens."""

    host: str
    port: Port
    interval: Positive = 1.0
    deadline: Positive = 2.0
    failures: Annotated[int, Meta(ge=1, le=100)] = 2


_Account = Annotated[str, Meta(pattern=r"^[^\x00-\x1f]+$", max_length=63)]


class PostgresqlCheck(TcpCheck, frozen=True, kw_only=True, tag="postgresql"):
    """PostgreSQL accepts connections: it lets the check in, or asks it for a password."""

    port: Port = 5432
    user: _Account = "postgres"
    database: _Account = "postgres"
    interval: Positive = 5.0
    deadline: Positive = 5.0


class MysqlCheck(TcpCheck, frozen=True, kw_only=True, tag="mysql"):
    """MySQL or MariaDB lets an account without a password log in, and answers its ping."""

    port: Port = 3306
    user: _Account = "holdfast"
    interval: Positive = 5.0
    deadline: Positive = 5.0


class RedisCheck(TcpCheck, frozen=True, kw_only=True, tag="redis"):
    """Redis or Valkey answers PING, after a login if it asks for one."""

    port: Port = 6379
    user: _Account | UnsetType = UNSET
    password_file: Annotated[str, Meta(pattern=r"^/[^\x00]*$", max_length=400)] | UnsetType = UNSET
    interval: Positive = 5.0
    deadline: Positive = 5.0


class HandshakeCheck(TcpCheck, frozen=True, kw_only=True, tag="handshake"):
    """A server sends its greeting, as in SMTP or FTP, or completes a TLS handshake, or both."""

    tls: bool = False
    greeting: bool = True
    interval: Positive = 10.0
    deadline: Positive = 10.0


class HttpCheck(KindSection, frozen=True, kw_only=True, tag="http"):
    """A GET answers with an accepted status, and with the expected content if there is one."""

    url: Annotated[str, Meta(pattern=r"^https?://", max_length=400)]
    status: Annotated[list[_Status | _Statuses], Meta(min_length=1, max_length=32)] = field(
        default_factory=lambda: ["200-399"]
    )
    contains: Annotated[str, Meta(min_length=1, max_length=400)] | None = None
    ca_file: Annotated[str, Meta(pattern=r"^/", max_length=400)] | None = None
    verify: bool = True
    interval: Positive = 1.0
    deadline: Positive = 2.0
    failures: Annotated[int, Meta(ge=1, le=100)] = 2

    @property
    def verifies(self) -> bool:
        """Whether there is a certificate to verify."""
        return self.verify and self.url.startswith("https:")

    def accepts(self, status: int) -> bool:
        """Whether `status` lists this code, or a range with it."""
        return bool(self._entries_with(status))

    def reports(self, status: int) -> bool:
        """Return whether the code is accepted only as a server error that no restart cures."""
        return self._entries_with(status) == {SERVER_ERRORS}

    def _entries_with(self, status: int) -> set[str]:
        return {one for one in map(str, self.status) if int(one[:3]) <= status <= int(one[-3:])}


class CommandCheck(KindSection, frozen=True, kw_only=True, tag="command"):
    """A program exits with 0."""

    command: Command
    interval: Positive = 5.0
    deadline: Positive = 5.0
    failures: Annotated[int, Meta(ge=1, le=100)] = 2


Check = (
    ProcessCheck
    | TcpCheck
    | HttpCheck
    | CommandCheck
    | PostgresqlCheck
    | MysqlCheck
    | RedisCheck
    | HandshakeCheck
)


class LocalRecovery(Section, frozen=True, kw_only=True):
    """`recovery = {...}` of a resource: restarts on the same node, before the group moves."""

    attempts: Annotated[int, Meta(ge=0, le=100)] = 3
    window: Positive = 300.0
    backoff: Annotated[float, Meta(ge=0, le=600, extra_json_schema=DURATION)] = 0.0
    backoff_factor: Annotated[float, Meta(ge=1, le=10)] = 2.0


class ResourceSection(KindSection, frozen=True, kw_only=True):
    """What every kind of resource has. `after` names resources that must be started before it."""

    brings_data: ClassVar[bool] = False
    """Whether what starts later in the group lies on it, and restarts with it."""
    is_guest: ClassVar[bool] = False
    """Whether other resources of the group can run inside it."""
    in_guest: ClassVar[bool] = False
    """Whether it runs inside a guest of its group, and ends with that guest."""
    after: Annotated[list[Name], Meta(max_length=32)] = []
    start_timeout: Positive = 20.0
    stop_timeout: Positive = 10.0
    checks: Annotated[list[Check], Meta(max_length=MAX_CHECKS)] = []
    recovery: LocalRecovery = LocalRecovery()

    def faults(self) -> Iterator[Fault]:
        """What is wrong with it, beyond types; none when it can be used."""
        return iter(())

    def files(self) -> list[str]:
        """What it runs, as names or paths: the packages of these are compared between nodes."""
        return []

    def listens(self) -> list[tuple[str, int]]:
        """Addresses and TCP ports of the node that it needs for itself; "" is every address."""
        return []

    def claims(self) -> list[Claim]:
        """What the resource needs for itself alone. Call `on_node` first."""
        return []

    def commands(self) -> CommandResource | None:
        """The commands that start, stop and probe it, if it is of a kind that consists of them."""
        return None

    def published(self, output: bytes) -> str:
        """Return the words in the output of one of its `commands` that are meant for publication.

        Events and notifications quote them. All else may hold secrets, and stays in the log.
        """
        return ""

    def carries_state(self) -> bool:
        """Whether its stop needs `RunAction.handover`, to leave something for the next start."""
        return False

    def migrates_live(self) -> bool:
        """Whether it is a guest that keeps running while its group moves in order."""
        return False

    def as_started(self) -> Self:
        """The section without the keys that count at once, also while the resource runs."""
        return self

    def on_node(self, node: str) -> Self:
        """As it is there, if what it names differs from node to node."""
        return self

    def ending(self) -> object:
        """What decides how it is stopped, and seen to be: if that is changed in the file while it
        runs, it is stopped as it was started."""
        return self


MEANINGS: dict[str, str] = {
    "after": "resources of the group that start before it and stop after it; without it they start "
    "in the order of the file",
    "start_timeout": "time limit for a start; extended while it is alive and no node is better",
    "stop_timeout": "time limit for a stop; a process is killed then",
    "checks": "how the monitor sees that it works; also run after each start, before it counts",
    "recovery": "restarts on the same node before the group moves",
}
"""Of the keys that every resource has, for the reference page."""
