"""What a running unit does, so that its rehearsal can be compared with production.

A standby cannot ask the owner. So the leader does when the standby's pulse shows a rehearsal.
"""

from datetime import datetime

import msgspec

from holdfast.events.fields import BootId, GroupName, Name
from holdfast.wire.message import Message


class Opening(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What a port has answered, without anything that differs between connections or hosts."""

    tls: bool = False
    greeting: str | None = None
    """The status code with which the server speaks first; empty if its greeting has none."""
    status: int = 0
    """Of HTTP, for the page `/`."""

    def __str__(self) -> str:
        parts = ["TLS"] * self.tls + [f"HTTP status {self.status}"] * bool(self.status)
        if self.greeting is not None:
            parts.append(f"the greeting {self.greeting}" if self.greeting else "a greeting")
        return " and ".join(parts) or "nothing"


class Certificate(msgspec.Struct, frozen=True, kw_only=True):
    """What a rehearsal compares of a server's certificate."""

    ends: datetime
    names: list[str] = []
    """The host names for which an authority has signed it; none if it is self-signed."""
    of_the_host: bool = False
    """The certificate is made out to the node alone, so each node has its own."""


class Served(msgspec.Struct, frozen=True, kw_only=True):
    """One port."""

    port: int
    protocol: str
    public: bool
    """Whether the port is open at the group's address."""
    opening: Opening = Opening()
    certificate: Certificate | None = None


class Behaviour(msgspec.Struct, frozen=True, kw_only=True):
    """Of one resource. The paths lie in the folders that follow the group."""

    ports: list[Served] = []
    held: list[str] = []
    """Some of the files that the resource has open for writing."""
    named: list[str] = []
    """The files and folders that its configuration names."""
    host_name: str = ""


class Production(Message, frozen=True, kw_only=True, tag="production"):
    """From the leader to the node that rehearses. Answer: `Acknowledged`."""

    group: GroupName
    boot: BootId
    resources: dict[Name, Behaviour]
    """Empty if the group runs nowhere, or its owner has not told."""
