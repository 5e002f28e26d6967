"""A cluster's configuration on its way: from an operator to the deciders, and from them to places.

`Configuration` is also what the ownership bucket and every place keep.
"""

from typing import Annotated

import msgspec
from msgspec import Meta

from holdfast.events.fields import EventId, Name
from holdfast.wire.message import Change, Message

MAX_PACKED = 36 * 1024
"""Bytes of a compressed cluster file; some 300 KiB of text."""
MOST_SEALED = 44 * 1024
"""Bytes of a bundle that travels to a light witness."""
INSTALLED = "installed.json"
"""The file of `Installed`, in the state folder of a light witness."""
SLOTS = 16
"""Configurations that the cluster remembers: each takes the place of the one so many before."""

Digest = Annotated[str, Meta(pattern=r"^[0-9a-f]{64}$", description="SHA-256 of the text")]
Why = Annotated[str, Meta(max_length=200)]


class Configuration(msgspec.Struct, frozen=True, kw_only=True):
    """One cluster file as its author wrote it, and his signature (`holdfast.applied.signed`)."""

    cluster: Name
    number: Annotated[int, Meta(ge=1)]
    """They count up. The highest that is signed is the cluster's."""
    packed: Annotated[bytes, Meta(max_length=MAX_PACKED)]
    digest: Digest
    replaces: Digest
    """The one that its author had before him."""
    operator: Annotated[str, Meta(max_length=100)]
    reason: Why = ""
    key: Annotated[str, Meta(max_length=100, description="the operator's public nkey")]
    signed_at: Annotated[str, Meta(max_length=40)]
    signature: Annotated[str, Meta(max_length=200, description="base64")] = ""


class Applied(msgspec.Struct, frozen=True, kw_only=True):
    """A configuration without its text, for lists."""

    number: int
    digest: Digest
    operator: str
    reason: Why
    signed_at: str


class ApplyRequest(Message, frozen=True, kw_only=True, tag="apply"):
    """Make this the cluster's configuration, if nobody has changed it since."""

    configuration: Configuration


class ConfigurationRequest(Message, frozen=True, kw_only=True, tag="configuration"):
    """The text of a configuration, and which there were. 0: the one in use."""

    number: Annotated[int, Meta(ge=0)] = 0
    operators: bool = False
    """Asks for the place's list of operators in `packed` instead of a cluster file."""
    service_keys: bool = False
    """Likewise, asks for the list of the services' keys. For 1.1.0: it ignores this."""


class ConfigurationReply(Message, frozen=True, kw_only=True, tag="configuration_reply"):
    """`number` 0: the leader lives from the file of its place, which nobody applied."""

    number: int
    digest: Digest
    packed: Annotated[bytes, Meta(max_length=MAX_PACKED)]
    latest: int = 0
    """The highest number given out; the next one is above it."""
    history: Annotated[list[Applied], Meta(max_length=SLOTS)] = []
    """The newest first."""
    stopped: list[Name] = []
    """Removed groups that an operator had stopped: a new group of such a name stays stopped."""
    signed: Configuration | None = None
    """What the operator signed, but for its `packed`: two of them would not fit into a message.
    None: nobody signed this text."""
    operators: int = 0
    """The serial number of the place's list of operators."""


class AppliedReply(Message, frozen=True, kw_only=True, tag="applied"):
    """It is stored; every place takes it over now."""

    number: int
    incident: EventId


class Loaded(msgspec.Struct, frozen=True, kw_only=True):
    """What one running service has loaded."""

    instance: str
    """Different at each start of the service."""
    number: int
    """The newest configuration that the service has read."""
    pending: list[str] = []
    """The keys that take effect only when the service restarts."""
    contained: bool = False
    """No service manager supervises it, as in a container: its children may end with it."""


class Installed(msgspec.Struct, frozen=True, kw_only=True):
    """What a light witness runs with. `stamp` and `keys` are digests of its layout and keys."""

    identity: str
    version: Annotated[str, Meta(pattern=r"^[0-9A-Za-z.+]{1,40}\Z")]
    """It becomes part of a command that a person types."""
    stamp: str
    keys: str
    voter_lists: Annotated[list[list[Name]], Meta(min_length=1, max_length=2)]
    certificates: dict[str, str]
    ready: bool
    """Its nats-server has caught up with the others."""
    now: float = 0.0
    """Its wall time, in seconds since 1970."""


class PlaceRequest(Change, frozen=True, kw_only=True, tag="place"):
    """What the services of one place have loaded; its decider replies, leading or not."""

    place: Name
    check: Configuration | None = None
    """A configuration that is about to be applied, for a check of this place's devices."""
    restart: Annotated[list[Name], Meta(max_length=16)] = []
    """Services to restart, if the configuration in use needs that."""
    operator: Annotated[str, Meta(max_length=100)] = ""
    """Who asks for `restart` or `install`."""
    bundle: Annotated[bytes, Meta(max_length=MOST_SEALED)] = b""
    """A sealed bundle, which a light witness keeps in memory for `install`."""
    install: Annotated[str, Meta(max_length=64)] = ""
    """The SHA-256 of the sealed bundle that a light witness is to take."""


class PlaceReply(Message, frozen=True, kw_only=True, tag="place_reply"):
    """`problems`: why `check` or `restart` cannot be used here, each with its cure."""

    services: dict[str, Loaded]
    problems: list[str] = []
    installed: Installed | None = None
