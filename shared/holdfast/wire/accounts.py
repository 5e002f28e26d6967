"""The leader has a group's standbys check who would get the files that the owner has found.

These messages are sent only to a recovery whose heartbeat has `RecoveryPulse.accounts`.
"""

from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from holdfast.events.fields import BootId, GroupName, Name, NodeName
from holdfast.limits import MAX_NODES
from holdfast.wire.message import Message

PAGE_SIZE, MOST_PAGES = 100, 200
LONGEST_NAME, LONGEST_EXAMPLE = 64, 100
IdKind = Literal["user", "group"]
Page = Annotated[int, Meta(ge=0, le=MOST_PAGES)]


class FileOwner(msgspec.Struct, frozen=True, array_like=True):
    """An id that owns a file of the group, or that an ACL there names."""

    resource: Name
    kind: IdKind
    number: int
    """The id as the file system stores it, before any translation."""
    example: Annotated[str, Meta(max_length=LONGEST_EXAMPLE)]
    """The path of one such file."""
    name: Annotated[str, Meta(max_length=LONGEST_NAME)] = ""
    """Whom the id means on the node that runs the group. Empty if no account has it."""


class ListOwners(Message, frozen=True, kw_only=True, tag="list_owners"):
    """From the leader to the node that runs the group. Answer: `Owners`."""

    group: GroupName
    boot: BootId
    page: Page
    accounts: Annotated[dict[NodeName, str], Meta(max_length=MAX_NODES)]
    """The digest of the accounts of each node that takes part."""
    disputed: bool
    """A node reports a conflict, so somebody may be waiting for the next search."""


class Owners(Message, frozen=True, kw_only=True, tag="owners"):
    """One page of the owners. `pages` is 0 while they are not known."""

    page: Page = 0
    pages: Page = 0
    owners: Annotated[list[FileOwner], Meta(max_length=PAGE_SIZE)] = []


class CheckOwners(Message, frozen=True, kw_only=True, tag="check_owners"):
    """From the leader to a standby, which reports its conflicts. Answer: `Acknowledged`."""

    group: GroupName
    boot: BootId
    source: NodeName
    found: Owners
    accounts: str
    """The digest of the standby's accounts. While that stays, it need not look them up again."""
