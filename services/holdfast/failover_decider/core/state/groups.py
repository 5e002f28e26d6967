"""What a decider knows of a group: its ownership record, and the move that is under way."""

import msgspec

from holdfast.failover_decider.core.state.cause import Cause
from holdfast.failover_decider.core.state.nodes import NodeView
from holdfast.ownership import OwnershipRecord


class Preflight(msgspec.Struct, frozen=True, omit_defaults=True):
    """A node's recovery was asked whether it could run a group, or stop it."""

    boot: str
    at: float
    answered: bool = False
    unable: str = ""
    held: str = ""
    not_live: str = ""


PREFLIGHT_LASTS = 10.0
"""Seconds for which an answer counts."""


class Discard(msgspec.Struct, frozen=True):
    """A node is being ordered to discard a migration's arrival, or to stop as a former owner."""

    node: str
    move: str
    order: Cause
    """The order_sent event."""
    ordered_at: float


class GroupView(msgspec.Struct, frozen=True):
    """One group: its record, and what this leader is doing about it."""

    group: str
    record: OwnershipRecord
    revision: int = 0
    writing: OwnershipRecord | None = None
    """The record that must be stored next; nothing else is done meanwhile."""
    writing_since: float = 0.0
    in_flight: bool = False
    """Whether its compare-and-set is under way; if not, it is repeated at `retry_at`."""
    retry_at: float = 0.0
    confirmed: bool = False
    """This leader stored the record itself, so no later one exists."""
    spoiled: bool = False
    """The bucket holds nonsense at `revision`; `record` is what stood before it."""
    phase_since: float = 0.0
    deciding_since: float = 0.0
    """When the need for the decision now being stored arose."""
    decide_took: float = 0.0
    """Seconds from there until it was stored: the phase `decide` of the account of time."""
    store_took: float = 0.0
    """Seconds that storing a later phase took; they count as part of that phase."""
    ordered_at: float = 0.0
    order: Cause | None = None
    """The order_sent event of the current phase."""
    takes: float = 0.0
    """How long recovery says that it may take."""
    not_taken: str = ""
    """Why recovery did not take it, when it answered last."""
    changed: Cause | None = None
    """The ownership_changed event that began the current phase."""
    done: Cause | None = None
    """The event that ended the current phase: recovery's confirmation, or a failure."""
    failing: tuple[str, ...] = ()
    """What did not come up in the start that recovery confirmed."""
    refused: tuple[str, str] = ("", "")
    """Rule and reason of the last refusal, which is said once."""
    moved_at: tuple[float, ...] = ()
    down_since: float = 0.0
    """Since when its owner says that it failed, or cannot tell; 0: it does not say so."""
    preflights: dict[str, Preflight] = msgspec.field(name="glances", default_factory=dict)
    """By node."""
    discard: Discard | msgspec.UnsetType = msgspec.UNSET
    target_awaited_since: float | msgspec.UnsetType = msgspec.UNSET
    """When this leader first found that the target could not resume the guest that has arrived."""

    def preflight(self, node: NodeView, now: float) -> Preflight | None:
        """The preflight of the node's present boot, if it is recent."""
        known = self.preflights.get(node.node)
        fresh = known is not None and known.boot == node.boot and now - known.at < PREFLIGHT_LASTS
        return known if fresh else None
