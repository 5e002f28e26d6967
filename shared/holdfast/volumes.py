"""The record of a volume, and the bucket that keeps it.

Like ownership it is never read to decide anything, only compared-and-set: who promotes a member, or
takes one out, writes that first, and a newer record makes the write fail. `watch` keeps a picture
that may be late. JetStream API used: $KV.ha_volumes.<volume> and
$JS.API.CONSUMER.CREATE.KV_ha_volumes.*
"""

from collections.abc import Callable, Sequence
from typing import Annotated

import msgspec
from msgspec import Meta

from holdfast.bus.bus import Bus
from holdfast.bus.debts import Debts
from holdfast.bus.decoding import Bad, decode
from holdfast.bus.subjects import VOLUMES_BUCKET
from holdfast.bus.watch import Watch
from holdfast.events import Draft
from holdfast.events.fields import MAX_MEMBERS, Epoch, NodeName, VolumeName
from holdfast.prose import Bounded, prose
from holdfast.timing import Clocks

_PREFIX = f"$KV.{VOLUMES_BUCKET}."
Members = Annotated[list[NodeName], Meta(max_length=MAX_MEMBERS)]
LOSS_VALID_FOR = 600.0
"""Seconds for which an accepted loss counts. What it says was true when it was said: a primary that
still serves, or comes back, goes on acknowledging, and then more is lost than was accepted."""


class MemberRecord(msgspec.Struct, frozen=True, kw_only=True):
    """One copy."""

    instance: Annotated[str, Meta(max_length=36)] = ""
    """The id that the member's own files carry; empty until it first starts. A member whose files
    carry another one, or none, has lost what it knew, and must be added anew."""
    overwrite: bool = False
    """At its first start it may overwrite a file or device that holds something: an operator said
    so."""
    blank: bool = False
    """It counts from the beginning, because its file or device holds nothing: so it must still at
    its first start."""
    in_step: Annotated[str, Meta(max_length=40)] = ""
    """Wall time (RFC 3339) up to which it had every write, of one that counts no more; empty: it
    counts, or never did, or nobody knows. For display only."""
    counted: bool = False
    """It counted once, and counts no more: what its resync began from is a state of the volume, and
    not whatever a disk held that was added."""
    generation: Annotated[int, Meta(ge=0)] = 0
    """A copy with a lower one has gone back in time. 0: not known."""
    stale: bool = False
    """The copy has reported that it went back in time, and has not been resynced since."""
    differs: Annotated[int, Meta(ge=0)] = 0
    """Ranges in which a verify found it to differ from the copy whose `instance` is `differs_from`.
    That means nothing once that copy is removed."""
    differs_from: Annotated[str, Meta(max_length=36)] = ""
    keeps_mark: bool = False
    """For 1.1.0: always stored as true, or its service refuses a restore."""
    unrestored: bool = False
    """It was not in sync at the end of a restore, nor since. It may hold a part of the image."""
    restore_epoch: Epoch = 0
    """Of a restore during which its undo log may have begun; 0: it has dropped that log since."""


class Restoring(msgspec.Struct, frozen=True, kw_only=True):
    """The mark of a restore that has begun and not ended. Only that restore promotes a copy."""

    id: Annotated[str, Meta(max_length=36)]
    node: NodeName
    """The node that writes."""
    command: Annotated[str, Meta(max_length=300)]
    """The command that repeats the restore."""


class AcceptedLoss(Bounded, frozen=True, kw_only=True):
    """An operator's word: this member may be promoted although it lacks acknowledged writes."""

    node: NodeName
    operator: Annotated[str, Meta(max_length=100)]
    stated: Annotated[str, prose()]
    """What the operator was told would be lost."""
    at: Annotated[str, Meta(max_length=40)] = ""
    """Wall time (RFC 3339) of its node, which alone may go by it: it holds `LOSS_VALID_FOR`."""
    clocks: Clocks | msgspec.UnsetType = msgspec.UNSET
    """The node's clocks at the time `at`. A stored record may lack them."""


class VolumeRecord(msgspec.Struct, frozen=True, kw_only=True):
    """The value stored under the volume's name in `ha_volumes`."""

    volume: VolumeName
    uuid: Annotated[str, Meta(max_length=36)]
    size: Annotated[int, Meta(gt=0)]
    """Bytes."""
    epoch: Epoch = 0
    """At which it was promoted last; 0: never."""
    primary: NodeName | None = None
    """Who was promoted then. Whether it still serves the volume is its group's matter. None: nobody
    yet."""
    released: bool = False
    """The primary serves no clients, so another copy may lead a resync in its place."""
    in_sync: Members
    """Has every acknowledged write; the primary of that epoch always is."""
    following: Members = []
    """Async members that lack no more than `max_lag`."""
    before: Members = []
    """On whom the record counted that the promotion at this epoch replaced, if it counted on the
    primary, too: they differ from it only where an activity log of the two says so (V5)."""
    members: Annotated[dict[NodeName, MemberRecord], Meta(max_length=MAX_MEMBERS)]
    loss: Annotated[str, Meta(max_length=1200)] = ""
    """What the promotion at this epoch lost, as was accepted; empty: nothing."""
    accepted: AcceptedLoss | None = None
    """Until the next promotion, and until that member has everything again."""
    went_back: Members = []
    """Copies that went back to an earlier state at this epoch: what was asked for to take one in
    may be of before, so none of them is taken in until the next promotion."""
    verified_at: Annotated[str, Meta(max_length=40)] = ""
    """Wall time (RFC 3339) at which all copies that were in sync had last been compared."""
    verify_monthly: bool = False
    """For 1.1.0: always stored as true, or it does not verify the volume monthly."""
    repairing: Annotated[str, Meta(max_length=36)] = ""
    """The `instance` of the copy on whose node a repair has begun and not ended. Equal copies prove
    nothing meanwhile, because a crash in a repair may spread the damage."""
    restoring: Restoring | None = None
    folder: bool = False
    """Of driver `directory`, whose folder bears a mark, or `san`. The rest means nothing then."""
    disk: Annotated[str, Meta(max_length=300)] = ""
    """Of driver `san`: the number that its storage gave it."""

    def counts(self, node: str) -> bool:
        """Whether the primary must not go on without that member before the record says so."""
        return node in self.in_sync or node in self.following

    def trusted_by(self, node: str) -> list[str]:
        """The in-sync set without the other copies that have reported going back in time."""
        return [name for name in self.in_sync if name == node or not self.members[name].stale]


class VolumeStore:
    """The bucket `ha_volumes`: one record per volume."""

    def __init__(self, bus: Bus, debts: Debts | None = None) -> None:
        self._bus, self._debts = bus, debts or Debts()
        self._decoder = msgspec.json.Decoder(VolumeRecord)

    async def compare_and_set(
        self, record: VolumeRecord, revision: int, *, timeout: float, owes: Sequence[Draft] = ()
    ) -> int:
        """Write the record if its volume still stands at `revision` (0: it must not exist yet).

        Returns the new revision. Raises Conflict, StoreRefused or BusUnavailable (not written), or
        BusTimeout: it may have been written. `timeout` in seconds. `owes` has the events that are
        due once it is written.
        """
        subject = _PREFIX + record.volume
        return await self._debts.write(self._bus, subject, record, revision, timeout, owes)

    def owes(self, event: str) -> bool:
        """Return whether a stored record has the event of this id, and it is still to be told."""
        return any(owed.id == event for owed in self._debts.due())

    async def watch(
        self, handler: Callable[[VolumeRecord, int], None], loaded: Callable[[], None]
    ) -> None:
        """Call `handler(record, revision)` for every current record, then for every change.

        What is no record of its volume is rejected. `loaded` is called whenever there is nothing
        more to show for now. Runs until cancelled.
        """

        def receive(key: str, value: bytes, revision: int) -> None:
            self._debts.seen(key, value, revision)
            record = decode(value, self._decoder)
            if isinstance(record, Bad):
                self._bus.reject(_PREFIX + key, record.kind, record.reason)
            elif record.volume != key:
                self._bus.reject(_PREFIX + key, "forged", f"the record is of {record.volume}")
            else:
                handler(record, revision)

        await Watch(self._bus, VOLUMES_BUCKET, receive, loaded, lambda _key, _revision: None).run()
