"""Messages on the bus that are not events: pulses, lease votes, orders, administration.

They are bounded and typed; `wire` is their version, refused when it is not ours. Nothing
here is trusted because of where it comes from: every order carries epoch, boot and expiry.
"""

from holdfast.wire.leases import (
    Claim,
    FencedOff,
    FenceProof,
    Learn,
    LeaseExpired,
    LeaseReply,
    LeaseRequest,
    LeaseTerm,
    OperatorConfirmation,
    Proof,
    Release,
    Renew,
    Terms,
    Vote,
    WatchdogExpired,
)
from holdfast.wire.migrations import Migration, Transfer
from holdfast.wire.orders import (
    Acknowledged,
    Order,
    OrderReply,
    PreflightReply,
    PreflightRequest,
    Suspend,
    VolumeOrder,
    Watch,
    WatchedResource,
)
from holdfast.wire.pulses import (
    GroupReport,
    MonitorPulse,
    Pulse,
    RecoveryPulse,
    SignalSummary,
    WatchdogReport,
)
from holdfast.wire.replies import (
    MAX_SNAPSHOT_BYTES,
    Begun,
    GroupStatus,
    LossStatus,
    MarkStatus,
    NodeStatus,
    PathStatus,
    Refused,
    ScheduledStatus,
    SnapshotReply,
    StatusReply,
    Tried,
    TryReply,
)
from holdfast.wire.requests import (
    AdminRequest,
    ClearRequest,
    FenceRequest,
    GroupRequest,
    LeadRequest,
    MaintenanceRequest,
    OverrideRequest,
    ScheduleRequest,
    SnapshotRequest,
    StatusRequest,
    TryRequest,
)

MAX_MESSAGE_BYTES = 64 * 1024
"""The most JSON that is sent without compression."""
MAX_RECORD_BYTES = MAX_MESSAGE_BYTES - 256
"""The most that a bucket stores under one key, besides the headers."""
MAX_PAYLOAD_BYTES = 512 * 1024
"""The `max_payload` of nats-server. It also bounds how long a heartbeat waits behind a message."""
MAX_COMPRESSED_BYTES = MAX_PAYLOAD_BYTES - 4096
"""The rest of a payload is for its headers."""
MAX_EXPANDED_BYTES = 16 * 1024 * 1024

__all__ = [
    "MAX_COMPRESSED_BYTES",
    "MAX_EXPANDED_BYTES",
    "MAX_MESSAGE_BYTES",
    "MAX_PAYLOAD_BYTES",
    "MAX_RECORD_BYTES",
    "MAX_SNAPSHOT_BYTES",
    "Acknowledged",
    "AdminRequest",
    "Begun",
    "Claim",
    "ClearRequest",
    "FenceProof",
    "FenceRequest",
    "FencedOff",
    "GroupReport",
    "GroupRequest",
    "GroupStatus",
    "LeadRequest",
    "Learn",
    "LeaseExpired",
    "LeaseReply",
    "LeaseRequest",
    "LeaseTerm",
    "LossStatus",
    "MaintenanceRequest",
    "MarkStatus",
    "Migration",
    "MonitorPulse",
    "NodeStatus",
    "OperatorConfirmation",
    "Order",
    "OrderReply",
    "OverrideRequest",
    "PathStatus",
    "PreflightReply",
    "PreflightRequest",
    "Proof",
    "Pulse",
    "RecoveryPulse",
    "Refused",
    "Release",
    "Renew",
    "ScheduleRequest",
    "ScheduledStatus",
    "SignalSummary",
    "SnapshotReply",
    "SnapshotRequest",
    "StatusReply",
    "StatusRequest",
    "Suspend",
    "Terms",
    "Transfer",
    "Tried",
    "TryReply",
    "TryRequest",
    "VolumeOrder",
    "Vote",
    "Watch",
    "WatchdogExpired",
    "WatchdogReport",
    "WatchedResource",
]
