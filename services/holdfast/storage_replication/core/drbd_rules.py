"""What DRBD's state means for a volume's record, and which copy may be promoted.

DRBD cannot tell a secondary that its primary went on without it. The record can: a primary that
loses its peer is frozen until it has taken the peer out of the record, and a copy that is out is
not promoted (I5). Of two nodes that lose each other, the first compare-and-set wins.
"""

import dataclasses

from holdfast.config.volumes import DrbdVolume
from holdfast.storage_replication.core import transitions
from holdfast.storage_replication.core.drbd_status import UP_TO_DATE, Status
from holdfast.storage_replication.core.transitions import ChangeRefused
from holdfast.structs import replace
from holdfast.timing import Clocks
from holdfast.volumes import VolumeRecord


def peer_of(config: DrbdVolume, node: str) -> str:
    """The other one of the two."""
    return next(name for name in config.members if name != node)


def unusable(status: Status) -> str:
    """Why not even an operator can have this copy promoted; "" if he can."""
    if not status.role:
        return "DRBD's resource is not up"
    if not status.attached:
        return "its disk has failed, or is detached"
    if status.disk not in (UP_TO_DATE, "Consistent", "Outdated"):
        return "its resync is not complete"
    return ""


def corrected(record: VolumeRecord, node: str, status: Status) -> VolumeRecord:
    """Without `node` if DRBD knows that it is behind, as after `drbdadm disconnect`."""
    return _without(record, node) if status.disk == "Outdated" else record


def promote(
    record: VolumeRecord, config: DrbdVolume, node: str, epoch: int, status: Status, *, now: Clocks
) -> VolumeRecord:
    """`node` becomes the primary at `epoch`. Raises ChangeRefused."""
    peer, place = peer_of(config, node), f"volume {record.volume}"
    if why := unusable(status):
        raise ChangeRefused(why, place=place, cure="see `holdfast volume status`")
    if status.peer_role == "Primary":
        cure = f"stop what uses {config.device} there, and run `drbdadm secondary`"
        raise ChangeRefused(f"DRBD is still Primary on {peer}", place=place, cure=cure)
    promoted = transitions.promote(
        record if epoch == record.epoch else corrected(record, node, status),
        node,
        epoch,
        {peer} if status.mirrored else set(),
        config.allowed_loss,
        asynchronous=config.protocol != "C",
        intact=status.disk == UP_TO_DATE,
        now=now,
    ).record
    return reconciled(
        promoted, config, node, dataclasses.replace(status, role="Primary"), at=now.time
    )


def reconciled(
    record: VolumeRecord, config: DrbdVolume, node: str, status: Status, *, at: str
) -> VolumeRecord:
    """The record as it must be, by what `node` sees at the wall time `at`.

    Only the last primary changes it: what another node has seen may be over when it is written.
    """
    peer, epoch = peer_of(config, node), record.epoch
    whole = status.disk == UP_TO_DATE
    if record.primary is None and whole and status.mirrored:
        return replace(record, in_sync=sorted(config.members))
    if record.primary != node:
        return record
    if not status.mirrored:
        # Without a disk of its own it writes nowhere: the peer has all there is.
        alone = status.primary and whole and record.counts(peer)
        return go_alone(record, config, node, epoch, at=at) if alone else record
    if not whole:
        wanted = {peer: False}
    else:
        lags = config.protocol != "C" and (status.primary or status.pending > 0)
        wanted = {node: False, peer: lags}
    for name, follows in wanted.items():
        if name not in (record.following if follows else record.in_sync):
            record = transitions.take_in(record, node, epoch, name, asynchronous=follows)
    return record if whole else transitions.take_out(record, node, epoch, node, at=at)


def go_alone(
    record: VolumeRecord, config: DrbdVolume, node: str, epoch: int, *, at: str
) -> VolumeRecord:
    """The primary of `epoch` writes without its peer from now on. Raises ChangeRefused."""
    if node not in record.in_sync:
        raise ChangeRefused(
            f"the copy on {node} is behind",
            place=f"volume {record.volume}",
            cure=f"run its group on {peer_of(config, node)}",
        )
    return transitions.take_out(record, node, epoch, peer_of(config, node), at=at)


def discard(record: VolumeRecord, config: DrbdVolume, node: str) -> VolumeRecord:
    """The copy on `node` is about to be overwritten by the other one. Raises ChangeRefused."""
    peer = peer_of(config, node)
    if peer not in record.in_sync:
        raise ChangeRefused(
            f"{node} alone has all acknowledged writes",
            place=f"volume {record.volume}",
            cure=f"to give them up, first run `holdfast start GROUP --on {peer} --accept-loss`",
        )
    return _without(record, node)


def _without(record: VolumeRecord, node: str) -> VolumeRecord:
    return replace(
        record,
        in_sync=[name for name in record.in_sync if name != node],
        following=[name for name in record.following if name != node],
    )
