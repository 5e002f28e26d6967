"""The replicated store: the event stream and the ownership records.

Ownership is never read to decide anything, only compared-and-set; `watch` keeps a picture that may
be late. JetStream API used (a bus user needs these and no others):
  ensure_streams       $JS.API.STREAM.{INFO,CREATE,UPDATE}.{HA_EVENTS,KV_ha_ownership,KV_ha_volumes}
  compare_and_set      $KV.ha_ownership.<group>; set_overrides: $KV.ha_ownership._standing
  set_configuration    $KV.ha_ownership._configuration-<slot>
  watch                $JS.API.CONSUMER.CREATE.KV_ha_ownership.*
  move_stream_leaders  $JS.API.STREAM.{INFO,LEADER.STEPDOWN} of the same
The records of volumes are in `holdfast.volumes`.
"""

from collections.abc import Callable, Sequence

import msgspec

from holdfast.bus.bus import Bus
from holdfast.bus.debts import Debts
from holdfast.bus.decoding import Bad, decode
from holdfast.bus.streams import OWNERSHIP_STREAM, ensure_streams, move_stream_leaders
from holdfast.bus.subjects import OWNERSHIP_BUCKET
from holdfast.bus.watch import Watch
from holdfast.events import Draft
from holdfast.overrides import OVERRIDES_KEY, Overrides
from holdfast.ownership import OwnershipRecord
from holdfast.wire.configurations import SLOTS, Configuration

__all__ = ["OWNERSHIP_STREAM", "OwnershipStore", "ensure_streams", "move_stream_leaders"]

_PREFIX = f"$KV.{OWNERSHIP_BUCKET}."
_CONFIGURATION = "_configuration-"
"""No name of a group begins with an underscore."""


class OwnershipStore:
    """The bucket `ha_ownership`: one record per group, and the overrides."""

    def __init__(self, bus: Bus, debts: Debts | None = None) -> None:
        self._bus, self._debts = bus, debts or Debts()
        self._decoder = msgspec.json.Decoder(OwnershipRecord)
        self._overrides_decoder = msgspec.json.Decoder(Overrides)
        self._configuration_decoder = msgspec.json.Decoder(Configuration)

    async def compare_and_set(
        self, record: OwnershipRecord, revision: int, *, timeout: float, owes: Sequence[Draft] = ()
    ) -> int:
        """Write the record if its group still stands at `revision` (0: it must not exist yet).

        Returns the new revision. Raises Conflict, StoreRefused or BusUnavailable (not written), or
        BusTimeout: it may have been written, and only the watch or a later Conflict tells.
        `timeout` in seconds. `owes`: the events that are due once it is written.
        """
        return await self._set(record.group, record, revision, timeout, owes)

    async def set_overrides(
        self, overrides: Overrides, revision: int, *, timeout: float, owes: Sequence[Draft] = ()
    ) -> int:
        """Write the overrides if they still stand at `revision`; as `compare_and_set`."""
        return await self._set(OVERRIDES_KEY, overrides, revision, timeout, owes)

    async def set_configuration(
        self,
        configuration: Configuration,
        revision: int,
        *,
        timeout: float,
        owes: Sequence[Draft] = (),
    ) -> int:
        """Write a configuration into its slot if that still stands at `revision`: only one can
        have a number. As `compare_and_set`."""
        key = f"{_CONFIGURATION}{configuration.number % SLOTS}"
        return await self._set(key, configuration, revision, timeout, owes)

    async def _set(
        self,
        key: str,
        value: OwnershipRecord | Overrides | Configuration,
        revision: int,
        timeout: float,
        owes: Sequence[Draft],
    ) -> int:
        return await self._debts.write(self._bus, _PREFIX + key, value, revision, timeout, owes)

    async def watch(
        self,
        handler: Callable[[OwnershipRecord, int], None],
        loaded: Callable[[], None],
        spoiled: Callable[[str, int], None] = lambda _group, _revision: None,
        overrides: Callable[[Overrides | None, int], None] = lambda _overrides, _revision: None,
        configuration: Callable[
            [int, Configuration | None, int], None
        ] = lambda _slot, _one, _revision: None,
    ) -> None:
        """Call `handler(record, revision)` for every current record, then for every change.

        `spoiled(group, revision)` is called for what is no record of its group, once rejected.
        `overrides` takes the overrides, or None for what is none in their place;
        `configuration` each one that was applied, whoever signed it, with its slot.
        `loaded` is called whenever there is nothing more to show for now, so also the first time.

        Runs until cancelled. Revisions only rise; after a reconnect it goes on where it stood.
        """

        def receive(key: str, value: bytes, revision: int) -> None:
            self._debts.seen(key, value, revision)
            if key == OVERRIDES_KEY:
                orders = decode(value, self._overrides_decoder)
                overrides(None if isinstance(orders, Bad) else orders, revision)
                return
            if key.startswith(_CONFIGURATION):
                applied = decode(value, self._configuration_decoder)
                if isinstance(applied, Bad):
                    self._bus.reject(_PREFIX + key, applied.kind, applied.reason)
                    configuration(_slot(key), None, revision)
                else:
                    configuration(_slot(key), applied, revision)
                return
            record = decode(value, self._decoder)
            if isinstance(record, Bad):
                self._bus.reject(_PREFIX + key, record.kind, record.reason)
                spoiled(key, revision)
            elif record.group != key:
                self._bus.reject(_PREFIX + key, "forged", f"the record is of {record.group}")
                spoiled(key, revision)
            else:
                handler(record, revision)

        def deleted(key: str, revision: int) -> None:
            if key == OVERRIDES_KEY:
                overrides(None, revision)
            elif key.startswith(_CONFIGURATION):
                configuration(_slot(key), None, revision)
            else:
                spoiled(key, revision)

        await Watch(self._bus, OWNERSHIP_BUCKET, receive, loaded, deleted).run()


def _slot(key: str) -> int:
    """That of a configuration's key; -1 for a key that has none."""
    number = key.removeprefix(_CONFIGURATION)
    return int(number) if number.isdecimal() else -1
