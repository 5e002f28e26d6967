"""The events that a write to a bucket owes. They are stored beside its value (I14)."""

import msgspec

from holdfast.events.chain import Draft
from holdfast.events.ownership import GroupHeld, MoveCompleted, OwnershipChanged
from holdfast.events.policies import (
    MaintenanceBegan,
    MaintenanceEnded,
    QuarantineBegan,
    QuarantineEnded,
    SwitchoverScheduled,
    SwitchoverUnscheduled,
)
from holdfast.events.registry import event_type, event_types
from holdfast.events.storage import (
    VolumeCreated,
    VolumeLossAccepted,
    VolumeRestored,
    VolumeRestoreStarted,
    VolumeSetChanged,
)
from holdfast.events.system import ConfigurationApplied

TYPES = frozenset(
    event_type(one)
    for one in (
        OwnershipChanged, MoveCompleted, GroupHeld, MaintenanceBegan, MaintenanceEnded,
        QuarantineBegan, QuarantineEnded, SwitchoverScheduled, SwitchoverUnscheduled,
        ConfigurationApplied, VolumeCreated, VolumeSetChanged, VolumeLossAccepted,
        VolumeRestoreStarted, VolumeRestored,
    )
)  # fmt: skip


class Owed(msgspec.Struct, frozen=True, kw_only=True):
    """A draft in a form that can be stored."""

    id: str
    type: str
    entity: str
    incident: str | None
    cause: str | None
    data: dict[str, object]

    @classmethod
    def of(cls, draft: Draft) -> Owed:
        """The stored form of a draft."""
        return cls(
            id=draft.id,
            type=event_type(draft.data),
            entity=draft.entity,
            incident=draft.incident,
            cause=draft.cause,
            data=msgspec.to_builtins(draft.data),
        )

    def at(self, revision: int) -> Owed:
        """With the revision that its write got, which the writer could not know."""
        if self.data.get("revision") != 0:
            return self
        return msgspec.structs.replace(self, data=self.data | {"revision": revision})

    def draft(self) -> Draft | None:
        """None if this version cannot read the data."""
        try:
            data = msgspec.convert(self.data, event_types()[self.type])
        except KeyError, msgspec.ValidationError:
            return None
        return Draft(
            id=self.id, data=data, entity=self.entity, incident=self.incident, cause=self.cause
        )
