"""How a restore changes a volume's record, as in `transitions`.

The mark is stored before the first write, and removed after the last flush. While it stands, and
afterwards on each copy that missed the end, only a restore promotes.
"""

from holdfast.storage_replication.core.transitions import ChangeRefused, require_primary, take_out
from holdfast.structs import replace
from holdfast.volumes import Restoring, VolumeRecord


def require_possible(record: VolumeRecord, size: int) -> None:
    """Raises ChangeRefused unless the volume can take an image of `size` bytes."""
    place = f"volume {record.volume}"
    if size > record.size:
        raise ChangeRefused(
            f"it has {record.size} bytes, and the image {size}",
            place=place,
            cure=f"set its `size` to at least {size} with `holdfast config edit`; then start its "
            "group once, even if that start fails",
        )


def mark(record: VolumeRecord, restoring: Restoring, epoch: int, size: int) -> VolumeRecord:
    """A restore begins, and replaces any other. Raises ChangeRefused.

    `epoch`: the record's when the group was seen to be stopped. `size`: the image's.
    """
    require_possible(record, size)
    if record.epoch != epoch:
        raise ChangeRefused(
            f"{record.primary} was promoted at epoch {record.epoch} since its group was stopped",
            place=f"volume {record.volume}",
            cure="repeat the restore",
        )
    return replace(record, restoring=restoring, accepted=None)


def choose_copy(record: VolumeRecord, node: str, epoch: int, restore: str) -> VolumeRecord:
    """The record on which a restore promotes its copy at `epoch`. Raises ChangeRefused.

    All content is replaced, so a copy that lacks writes will do. The other copies are compared with
    it in full: no write would reach their damaged blocks where this copy is sound.
    """
    _require_marked(record, restore)
    if record.epoch >= epoch:
        return record
    return replace(record, primary=None, in_sync=[node], following=[], before=[])


def finish(record: VolumeRecord, node: str, epoch: int, restore: str) -> VolumeRecord:
    """The image is durable on the copies that are in sync. Raises ChangeRefused."""
    require_primary(record, node, epoch)
    if record.restoring is None:
        return record
    _require_marked(record, restore)
    for name in record.following:  # a prefix of the restore's writes is no state of the volume
        record = take_out(record, node, epoch, name)
    members = {
        name: replace(
            one,
            unrestored=name not in record.in_sync,
            restore_epoch=0 if name == node else epoch,
            differs=0,
            differs_from="",
        )
        for name, one in record.members.items()
    }
    return replace(record, restoring=None, members=members)


def _require_marked(record: VolumeRecord, restore: str) -> None:
    if record.restoring is None or record.restoring.id != restore:
        raise ChangeRefused(
            "another restore has replaced this one",
            place=f"volume {record.volume}",
            cure="see `holdfast status`",
        )
