"""Changes of a volume's record that concern its members and size, as in `transitions`."""

from holdfast.storage_replication.core.transitions import ChangeRefused, require_primary, take_out
from holdfast.structs import replace
from holdfast.volumes import MemberRecord, VolumeRecord


def create(
    volume: str,
    uuid: str,
    size: int,
    members: list[str],
    source: str,
    *,
    overwrite: bool = False,
) -> VolumeRecord:
    """The first record: `source` has the content, the others get it from there, over what their
    files hold only with `overwrite`."""
    return VolumeRecord(
        volume=volume,
        uuid=uuid,
        size=size,
        in_sync=[source],
        verify_monthly=True,
        members={name: MemberRecord(overwrite=overwrite) for name in members},
    )


def create_blank(volume: str, uuid: str, size: int, members: list[str]) -> VolumeRecord:
    """The first record of a volume whose copies all hold nothing, and so the same."""
    return VolumeRecord(
        volume=volume,
        uuid=uuid,
        size=size,
        in_sync=members,
        verify_monthly=True,
        members={name: MemberRecord(blank=True) for name in members},
    )


def add_member(
    record: VolumeRecord, node: str, epoch: int, member: str, *, overwrite: bool = False
) -> VolumeRecord:
    """A new copy, empty so far; `overwrite` as in `create`. Raises ChangeRefused."""
    require_primary(record, node, epoch)
    if member in record.members:
        return record
    return replace(record, members={**record.members, member: MemberRecord(overwrite=overwrite)})


def remove_member(record: VolumeRecord, node: str, epoch: int, member: str) -> VolumeRecord:
    """A copy less, for good. Raises ChangeRefused."""
    if member == node:
        raise ChangeRefused(
            f"{member} is the primary",
            place=f"volume {record.volume}",
            cure="move the group elsewhere first",
        )
    without = take_out(record, node, epoch, member)
    members = {name: one for name, one in without.members.items() if name != member}
    # Added again it is another copy, of which nothing is known.
    before = [name for name in without.before if name != member]
    went_back = [name for name in without.went_back if name != member]
    return replace(without, members=members, before=before, went_back=went_back)


def renew_member(record: VolumeRecord, member: str) -> VolumeRecord:
    """A lost copy is removed and added in one step, by its own node. Raises ChangeRefused."""

    def others(names: list[str]) -> list[str]:
        return [name for name in names if name != member]

    if not others(record.in_sync):
        raise ChangeRefused(
            f"{member} had its only copy with all writes",
            place=f"volume {record.volume}",
            cure="first run `holdfast start GROUP --on NODE --accept-loss` for another copy, or "
            "`holdfast volume restore`",
        )
    led = record.primary == member
    return replace(
        record,
        primary=None if led else record.primary,
        released=record.released or led,
        in_sync=others(record.in_sync),
        following=others(record.following),
        before=[] if led else others(record.before),
        went_back=others(record.went_back),
        accepted=None if record.accepted and record.accepted.node == member else record.accepted,
        members={**record.members, member: MemberRecord()},
    )


def started(record: VolumeRecord, member: str, instance: str) -> VolumeRecord:
    """A member's files exist from now on, and are these. Raises ChangeRefused."""
    known = record.members.get(member)
    if known is None or known.instance not in ("", instance):
        raise ChangeRefused(
            f"{member} is no longer a member" if known is None else lost_files(member),
            place=f"volume {record.volume}",
            cure=f"`holdfast volume members remove {record.volume} {member}`, then add it again: "
            "it gets a fresh copy",
        )
    known = replace(known, instance=instance, keeps_mark=True)
    return replace(record, members={**record.members, member: known})


def lost_files(member: str) -> str:
    """Why a member whose files are not those of the record is not started."""
    return f"{member} has lost the files beside its data, so its copy cannot be trusted"


def resize(record: VolumeRecord, node: str, epoch: int, size: int) -> VolumeRecord:
    """It has grown. Raises ChangeRefused."""
    require_primary(record, node, epoch)
    return replace(record, size=max(size, record.size))
