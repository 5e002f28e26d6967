"""The leader compares how a group's services are set up on its nodes.

A password can be guessed from the digest of its file, so these messages are neither journalled nor
logged. They are sent only to a recovery whose report has `GroupReport.differs`.
"""

import shlex
from collections.abc import Sequence
from typing import Annotated, Self

import msgspec
from msgspec import Meta

from holdfast.codes import Code
from holdfast.events.fields import BootId, GroupName, Name, Reason
from holdfast.wire.behaviour import Behaviour
from holdfast.wire.message import Message

PACKAGE, LINK = "the package ", "the link "
"""How the names of these two kinds of setting begin. The name of a file is its path."""
OF_DOMAIN, ELEMENT = " of the domain ", "<"
"""Joins a guest's setting and its domain's name; and how the name of a part of its XML begins."""
READ = "the file "
"""How the name of a file begins that is compared only because a service was seen to read it."""
RIGHTS = "the permissions of "
"""How the name of a folder's setting begins, and that of a difference in owner, mode or ACL."""
HOSTS_OWN = "own"
"""The `Setting.common` of a file that has nothing that the nodes should share."""
MOST_READ = 48
MOST_FILES, LONGEST_PATH = 400, 200
"""Of the differing files that are named for one standby."""
MOST_PARTS = 64
Parts = Annotated[list[str], Meta(max_length=MOST_PARTS)]
MOST_ACCEPTED = 1500
SETTINGS_BYTES = 40_000
"""With MOST_ACCEPTED, a `Described` fits into one message."""
Accepted = Annotated[list[Annotated[str, Meta(max_length=8)]], Meta(max_length=MOST_ACCEPTED)]
"""A short digest of each difference that is not reported. Every node of the group keeps them."""


def cure_of(group: str, differs: str) -> str:
    """What to do about a standby that differs."""
    guest = Code.DOMAIN_DIFFERS.phrase.search(differs)
    alike = (
        f"run `holdfast protect {shlex.quote(guest['guest'])}` on the owner"
        if guest
        else f"make them alike, which `holdfast group sync {group}` does for files"
    )
    return f"{alike}, or accept that with `holdfast group clear {group}`"


def with_cure(group: str, differs: str) -> str:
    """The sentence for people about a standby that differs."""
    return f"{differs}: {cure_of(group, differs)}"


class Setting(msgspec.Struct, frozen=True, array_like=True):
    """A version, an id, or the digest of a file."""

    value: str
    lines: int = 0
    """Of a file, the sum of its lines' digests: one edit changes that alike on every node."""
    rights: str = ""
    """The digest of a file's owner, mode and ACL. For 1.1.0: it sends neither this nor `common`."""
    common: str = ""
    """The digest of a file without comments, secrets, and the names and addresses of hosts."""


class Settings(msgspec.Struct, frozen=True):
    """Of one resource on one node. Unless `complete`, some were left out for their number."""

    named: dict[str, Setting]
    complete: bool = True
    anywhere: bool = False
    """For 1.1.0: the node runs it, and has certificates in `named`."""
    further: dict[str, Setting] | None = None
    """Certificates, keys, certbot's files and folders. Since 2.0.0, which finds more of them than
    1.1.0: a leader of that version would report them as missing on a node of its own."""


class Replicas(msgspec.Struct, frozen=True, kw_only=True):
    """Asks a node whether it has the same files. `holdfast.local.replicas` explains the fields."""

    digests: Annotated[dict[str, str], Meta(max_length=MOST_PARTS)]
    skip: Annotated[list[str], Meta(max_length=MOST_PARTS)]
    of_root: bool

    @classmethod
    def of(cls, digests: dict[str, str], skip: Sequence[str], *, of_root: bool) -> Self:
        """Return the question, with only those paths of `skip` that matter to it."""
        inner = {path for path in skip if path.startswith(tuple(digests))}
        fitting = (one for one in inner if one.isprintable() and len(one.encode()) <= 400)
        return cls(digests=digests, skip=sorted(fitting)[:MOST_PARTS], of_root=of_root)


class Describe(Message, frozen=True, kw_only=True, tag="describe"):
    """From the leader to recovery on each node of the group."""

    group: GroupName
    boot: BootId
    read: Annotated[list[str], Meta(max_length=MOST_READ)] = []
    """The configuration that the group was seen to read on any node."""
    behaviour: bool = False
    """Asks the owner for `Described.behaviour` instead of its settings."""
    older: bool = False
    """Asks the owner for `Described.replicas` instead."""
    replicas: Replicas | None = None
    """Asks a standby for `Described.equal` instead."""


class Described(Message, frozen=True, kw_only=True, tag="described"):
    """A resource whose settings could not be read is left out."""

    resources: dict[Name, Settings] = {}
    accepted: Accepted = []
    read: list[str] | None = None
    """The configuration that the group was seen to read here. None: that is not known."""
    behaviour: dict[Name, Behaviour] = {}
    has_older: bool = False
    """The owner has found files of the group's users, which may be programs or data."""
    replicas: Replicas | None = None
    equal: Parts | None = None
    """The parts of `Describe.replicas` that the node has too. None: that is not known."""


class Compared(Message, frozen=True, kw_only=True, tag="compared"):
    """The leader's result for one node, which reports it from then on. Answer: `Acknowledged`."""

    group: GroupName
    boot: BootId
    accepted: Accepted
    differs: Reason | None
    """How the node differs from the owner. None: that is not known, and the last result stands."""
    unequal: Parts | None = None
    """For the owner, the parts of its `Described.replicas` that a standby lacks."""
