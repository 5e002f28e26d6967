"""The messages of `holdfast group sync`, on `ha.admin.recovery-<node>`.

A step may be larger than a message. So it is sent ahead in pieces, as MessagePack, and a signed
`CommandRequest` names its digest. Its result is fetched in pieces. That request is one that earlier
versions can audit.
"""

from typing import Annotated

import msgspec
from msgspec import Meta

from holdfast.events.fields import NodeName, Reason
from holdfast.wire.message import Message

COMMAND = "holdfast group sync"
PIECE_BYTES, MOST_BYTES = 45_000, 40 << 20
STEP_WITHIN = 240.0
"""Seconds for a step. If it is late, its node takes as long again at most to undo it."""
Digest = Annotated[str, Meta(max_length=64)]


class Piece(Message, frozen=True, kw_only=True, tag="sync_piece"):
    """A part of the step with this digest, or of its result. Answer: `Acknowledged`."""

    digest: Digest
    offset: Annotated[int, Meta(ge=0, le=MOST_BYTES)]
    content: Annotated[bytes, Meta(max_length=PIECE_BYTES)]


class Fetch(Message, frozen=True, kw_only=True, tag="sync_fetch"):
    """Asks for a `Piece` of a step's result. A piece that is not full is the last."""

    digest: Digest
    offset: Annotated[int, Meta(ge=0, le=MOST_BYTES)]


class Failed(Message, frozen=True, kw_only=True, tag="sync_failed"):
    """The answer to a step that has no result."""

    problem: Reason
    cure: Reason


class _Step(msgspec.Struct, frozen=True, kw_only=True):
    """`nonce` is new for each command, so that no earlier result can be passed off as a new one."""

    group: str
    nonce: str

    @property
    def name(self) -> str:
        """The step's name in the event log."""
        return str(self.__struct_config__.tag)

    def purpose(self, cluster: str, step: str, *nodes: str) -> list[str]:
        """Return what the result of one of this command's steps is signed for."""
        return [cluster, self.group, self.nonce, step, *nodes]


class GiveKey(_Step, frozen=True, kw_only=True, tag="key"):
    """Asks the target for the public key with which files are encrypted for it."""


class Pack(_Step, frozen=True, kw_only=True, tag="pack"):
    """Asks the source for files and what belongs to them, encrypted for the target."""

    target: NodeName
    key: bytes
    """The result of the target's `GiveKey`."""
    files: list[str]
    named: list[str]
    """The paths that the operator has typed."""
    spared: list[str]
    """The files of which each node has its own version."""


class Plan(_Step, frozen=True, kw_only=True, tag="plan"):
    """Asks the target what it would do. The result is an `Outcome`, encrypted for `reader`."""

    source: NodeName
    parcel: bytes
    """The result of the source's `Pack`; empty if no file differs."""
    reader: bytes
    content: bool
    """Whether the changed lines are wanted."""


class Replace(Plan, frozen=True, kw_only=True, tag="replace"):
    """Asks the target to carry out the plan that had this `Outcome.digest`."""

    digest: str


Step = GiveKey | Pack | Plan | Replace


class Outcome(msgspec.Struct, frozen=True, kw_only=True):
    """What a target would do, or has done."""

    lines: list[str] = []
    """For people; empty if there is nothing to do."""
    problems: list[str] = []
    """Why it changes nothing, each with its remedy."""
    warnings: list[str] = []
    newer: list[str] = []
    """The certificates that would be replaced by ones that end earlier."""
    digest: str = ""
