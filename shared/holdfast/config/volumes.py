"""`[volumes.<v>]`: `driver` chooses between the types."""

from typing import Annotated, ClassVar, Literal

from msgspec import UNSET, Meta, UnsetType

from holdfast.events.fields import MAX_MEMBERS, Name
from holdfast.parsing import sizes
from holdfast.sections import (
    ADDRESS,
    DURATION,
    PERIOD,
    PRIMARY,
    RATE,
    SIZE,
    Command,
    Port,
    Positive,
    Section,
)

NFS_RECOVERY = frozenset(("hard", "soft", "softerr"))
"""The mount options that say what a request does while its server is silent."""
SECTOR = 4096
"""Bytes; a volume's size is a multiple."""
MAX_SIZE = 16 << 40
"""Bytes of a replicated volume. A larger one is refused in a new file."""
MIN_VERIFY_EVERY, MAX_VERIFY_EVERY = 3600, 366 * 86_400
"""Seconds."""

StoragePath = Annotated[str, Meta(min_length=1, max_length=400)]
Address = Annotated[str, Meta(min_length=1, max_length=253, extra_json_schema=ADDRESS)]
Size = Annotated[str, Meta(max_length=40, extra_json_schema=SIZE)]
Rate = Annotated[str, Meta(max_length=40, extra_json_schema=RATE)]
VerifyPeriod = Annotated[float, Meta(ge=0, le=MAX_VERIFY_EVERY, extra_json_schema=PERIOD)]


def size_in_bytes(size: str) -> int:
    """Of a `Size`, which was checked when the file was read: whole sectors, never less than said.

    Raises ValueError for what is none.
    """
    count = sizes.in_bytes(size)
    if not count:
        raise ValueError(f"`{size}` is no size")
    return -(-count // SECTOR) * SECTOR


class DirectoryVolume(Section, frozen=True, kw_only=True, tag_field="driver", tag="directory"):
    """One folder that every node reaches (NFS, or one machine)."""

    path: StoragePath
    probe_interval: Positive = 5.0
    probe_deadline: Positive = 3.0


class SanVolume(Section, frozen=True, kw_only=True, tag_field="driver", tag="san"):
    """One disk that every node reaches (iSCSI, Fibre Channel, SAS); only the owner may write."""

    device: StoragePath
    probe_interval: Positive = 5.0
    probe_deadline: Positive = 10.0

    @property
    def takes(self) -> float:
        """Seconds to activate or release it: a dead path and multipathd are waited for, too."""
        return 2 * self.probe_deadline


class NasVolume(Section, frozen=True, kw_only=True, tag_field="driver", tag="nas"):
    """An export of an NFS server, mounted on the node that owns the group."""

    export: StoragePath
    path: StoragePath
    version: float = 4.1
    port: Port = 2049
    options: Annotated[str, Meta(pattern=r"^[^\s]*$", max_length=300)] | None = None
    timeout: Annotated[float, Meta(ge=3, le=600, extra_json_schema=DURATION)] | None = None
    grant: Command | None = None
    probe_interval: Positive = 5.0
    probe_deadline: Positive = 10.0

    @property
    def server(self) -> str:
        """Its name or address; "" if `export` names none."""
        server, found, _ = self.export.partition(":/")
        return server.strip("[]") if found else ""

    @property
    def request_timeout(self) -> float:
        """Seconds of silence after which a request is given up (soft) or reported (hard)."""
        return self.timeout or 30.0

    @property
    def takes(self) -> float:
        """Seconds to activate or release it. Without its server, an unmount waits for several
        requests to fail, one after the other."""
        return 8 * self.request_timeout


NBD_CLIENT = "nbd@"
"""How the names of the certificates of `holdfast volume clients add` begin."""
CertificateName = Annotated[str, Meta(min_length=1, max_length=64)]


class MaxLag(Section, frozen=True, kw_only=True):
    """`max_lag = {...}` of an async volume: the most that a failover may lose."""

    bytes: Size = "256MiB"
    seconds: Positive = 30.0


class VolumeMember(Section, frozen=True, kw_only=True):
    """`[volumes.<v>.members.<node>]`: one node's copy, and where its data path is reached."""

    path: StoragePath
    port: Port
    network: Name = PRIMARY
    address: Address | None = None
    socket: Annotated[str, Meta(min_length=1, max_length=107)] | None = None
    nbd_port: Port | None = None


class ReplicatedVolume(Section, frozen=True, kw_only=True, tag_field="driver", tag="replicated"):
    """A block device kept on several nodes; the one that owns the group serves it over NBD."""

    size: Size
    members: Annotated[dict[Name, VolumeMember], Meta(min_length=1, max_length=MAX_MEMBERS)]
    mode: Literal["sync", "async"] = "sync"
    max_lag: MaxLag | None = None
    on_full: Literal["bitmap", "hold"] = "bitmap"
    member_timeout: Annotated[float, Meta(ge=0.5, le=60, extra_json_schema=DURATION)] | None = None
    nbd_clients: Annotated[list[CertificateName], Meta(max_length=64)] | UnsetType = UNSET
    resync_min_rate: Rate | UnsetType = UNSET
    resync_max_rate: Rate | UnsetType = UNSET
    verify_every: VerifyPeriod | UnsetType = UNSET
    """Seconds; 0: never. UNSET: the volume's record has the default."""
    distant_lag: Positive | UnsetType = UNSET

    def resync_rates(self, default_min: int, default_max: int) -> tuple[int, int]:
        """Bytes a second, at least and at most. A default yields to the key that is set."""
        low = size_in_bytes(self.resync_min_rate) if self.resync_min_rate else 0
        high = size_in_bytes(self.resync_max_rate) if self.resync_max_rate else 0
        return low or min(default_min, high or default_min), high or max(default_max, low)

    @property
    def asynchronous(self) -> bool:
        """Whether a write is acknowledged before the other copies have it."""
        return self.mode == "async"

    @property
    def allowed_loss(self) -> str:
        """What a failover may lose without an operator, in words; "": nothing."""
        lag = self.max_lag
        return f"the {lag.bytes} and {lag.seconds:g} s that `max_lag` allows" if lag else ""


class DrbdMember(Section, frozen=True, kw_only=True):
    """`members.<node> = {...}` of a drbd volume: one node's copy; empty if `resource` is set."""

    path: StoragePath | None = None
    port: Port | None = None
    network: Name = PRIMARY
    address: Address | None = None


class DrbdVolume(Section, frozen=True, kw_only=True, tag_field="driver", tag="drbd"):
    """A block device that DRBD keeps on two nodes; the one that owns the group is Primary."""

    device: StoragePath
    members: Annotated[dict[Name, DrbdMember], Meta(min_length=2, max_length=2)]
    resource: Annotated[str, Meta(pattern=r"^\w[\w.+-]*$", max_length=63)] | None = None
    protocol: Literal["A", "B", "C"] = "C"
    accept_loss: bool = False

    takes: ClassVar[float] = 45.0
    """Seconds to activate or release it."""

    @property
    def minor(self) -> str:
        """DRBD's number of the device."""
        return self.device.removeprefix("/dev/drbd")

    @property
    def asynchronous(self) -> bool:
        """Whether a write is acknowledged before the other copy has it on its disk."""
        return self.protocol != "C"

    @property
    def allowed_loss(self) -> str:
        """What a failover may lose without an operator, in words; "": nothing."""
        allowed = self.protocol == "B" or (self.protocol == "A" and self.accept_loss)
        return f"what protocol {self.protocol} leaves unwritten" if allowed else ""


ReachedVolume = SanVolume | NasVolume
"""Each node tells whether it reaches it."""
SharedVolume = DirectoryVolume | ReachedVolume
CopiedVolume = ReplicatedVolume | DrbdVolume
Volume = SharedVolume | CopiedVolume
