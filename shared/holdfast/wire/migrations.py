"""The parts of orders, replies and reports that belong to a guest's live migration."""

from typing import Annotated

import msgspec
from msgspec import Meta

from holdfast.events.fields import IntentId, NodeName


class Migration(msgspec.Struct, frozen=True, kw_only=True):
    """Names one live migration in an order. A guest is resumed only by the move that brought it."""

    move: IntentId
    peer: NodeName
    """The other end: the target in an order to the source, and the source in one to the target."""


class Transfer(msgspec.Struct, frozen=True, kw_only=True):
    """The progress of a guest's memory, in bytes. Pages that change are sent again."""

    total: Annotated[int, Meta(ge=0)]
    remaining: Annotated[int, Meta(ge=0)]
    sent: Annotated[int, Meta(ge=0)]
