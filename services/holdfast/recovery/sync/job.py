"""Defines the MessagePack messages between recovery and the program `steps`.

Recovery imports nothing else of this package, so that it starts quickly.
"""

from pathlib import Path

import msgspec

from holdfast.config.model import Followed
from holdfast.kinds.setup import Service
from holdfast.local import image

KEPT = "/var/lib/holdfast-replaced"


class Job(msgspec.Struct, frozen=True, kw_only=True):
    """One signed step, and what this node knows of its group."""

    step: bytes
    name: str
    group: str
    """With `name`, what the event log says of the step."""
    cluster: str
    node: str
    nodes: list[str]
    secrets: str
    secret: bytes
    """The private key for which parcels are encrypted."""
    services: dict[str, Service]
    follows: Followed | None
    is_owner: bool
    read: list[str]
    """Further configuration that the group was seen to read."""
    moving: list[str]
    own: list[str]
    addresses: list[str]
    """The group's own."""


class Done(msgspec.Struct, frozen=True, tag=True):
    """A step's result. The other answer is `holdfast.wire.file_sync.Failed`."""

    content: bytes = b""


def journal_file() -> Path:
    """Return the file that exists while a change is unfinished."""
    return Path(image.host_root() + KEPT, "unfinished")
