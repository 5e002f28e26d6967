"""Volumes as operators see them. Pure."""

import math
from collections.abc import Iterator

from msgspec import UNSET
from rich.markup import escape

from holdfast.client.tables import Table
from holdfast.codes import Code
from holdfast.events.sentences.words import number
from holdfast.wire.volumes import (
    Comparing,
    MemberPulse,
    RestorePulse,
    VolumePulse,
    VolumeStatus,
    restore_of,
    split_brain,
)

_OWNED = {"san": "only this node may write", "nas": "mounted here"}
"""The drivers that have one copy for all nodes, and what its owner has of it."""
_STALE = "it went back in time, as after the restore of a snapshot, and is compared in full"


def volumes(statuses: list[VolumeStatus]) -> Table:
    """A row for every copy."""
    table = Table("volume", "node", "role", "copy", "epoch", "state")
    for status in statuses:
        copy, seen = status.pulse, as_seen(statuses, status)
        label = state(status, seen)
        table.add_row(
            copy.volume,
            status.node,
            role(status) if status.heard else f"{role(status)}, not heard now",
            f"[{'green' if label in ('in sync', 'lagging') else 'red'}]{label}[/]",
            str(copy.epoch),
            escape("; ".join(details(copy, seen))),
        )
    return table


def role(status: VolumeStatus) -> str:
    """What a node does with a volume, in one word."""
    copy = status.pulse
    return "standby" if copy.driver in _OWNED and copy.role == "off" else copy.role


def state(status: VolumeStatus, seen: MemberPulse | None) -> str:
    """A copy in one word, the same for every driver. `seen`: by its primary."""
    copy = status.pulse
    labels = {
        "not heard": not status.heard,
        "split": copy.split,
        "restoring": copy.restore,
        "frozen": copy.frozen,
        "resyncing": seen is not None and seen.resync is not None,
        "behind": copy.standing in ("behind", "accepted"),
        "lost": copy.problem or copy.standing == "none",
        "differs": copy.differs,
        "lagging": copy.standing == "following",
    }
    return next((label for label, applies in labels.items() if applies), "in sync")


def as_seen(statuses: list[VolumeStatus], status: VolumeStatus) -> MemberPulse | None:
    """What the volume's primary, or the copy that resyncs a stopped volume, says of a copy."""
    primaries = [
        other.pulse
        for other in statuses
        if other.heard and (other.pulse.role == "primary" or other.pulse.members)
        if (other.pulse.volume, other.node != status.node) == (status.pulse.volume, True)
    ]
    latest = max(primaries, key=lambda one: one.epoch, default=None)
    members = latest.members if latest else []
    return next((member for member in members if member.node == status.node), None)


def details(copy: VolumePulse, seen: MemberPulse | None) -> Iterator[str]:
    """What there is to say of a copy beside its state. `seen`: by its primary."""
    if copy.problem:
        yield copy.problem
    if copy.restore is not None and copy.restore.progress is not None:
        yield f"restore {_progress(copy.restore.progress)}"
    if copy.frozen:
        yield f"writes wait: {copy.frozen}"
    if copy.split:
        yield split_brain(copy.volume)
    if copy.stale:
        yield _STALE
    if copy.differs:
        yield _difference(copy)
    if copy.standing == "accepted":
        yield "an operator accepted the loss"
    if copy.driver in _OWNED and not copy.problem:
        who = _OWNED[copy.driver] if copy.role == "primary" else "within reach"
        yield f"{size(copy.size)}, {who}" if copy.size else who
    elif copy.role == "primary" and copy.driver not in _OWNED:
        use = copy.socket if copy.driver == "drbd" else number(copy.clients, "client")
        yield f"{size(copy.size)}, {use}"
        if copy.attached_by:
            yield f"mounted through {copy.attached_by}"
    if seen is None:
        return
    if seen.rescue_loses is not UNSET:
        yield f"a rescue there would lose the last {math.ceil(seen.rescue_loses)} s"
    if not seen.connected:
        yield "not connected" + (f": {seen.problem}" if seen.problem else "")
    elif seen.silent:
        yield f"silent for {seen.silent:.1f} s"
    if (copy.standing == "following" and copy.driver != "drbd") or seen.lag_bytes:
        yield f"lag {size(seen.lag_bytes)}, {seen.lag_seconds:.1f} s"
    if seen.resync is not None:
        yield f"resync {_progress(seen.resync)}"
    elif seen.behind and copy.standing == "behind":
        since = f", {seen.behind_seconds:.0f} s" if seen.behind_seconds else ""
        yield f"at most {size(seen.behind)} behind{since}"
    if seen.verify is not None:
        yield f"verify {_progress(seen.verify)}"


def _difference(copy: VolumePulse) -> str:
    ranges = number(copy.differs, "range")
    return (
        f"it differs from the copy on {copy.differs_from} in {ranges}; "
        f"see `holdfast volume repair {copy.volume}`"
    )


def _progress(work: Comparing) -> str:
    share = 100 * work.done // work.total if work.total else 100
    left = f", {_duration(work.eta)} left" if work.eta is not None else ""
    return f"{share} % of {size(work.total)}{left}"


def _duration(seconds: float) -> str:
    if seconds < 90:
        return f"{seconds:.0f} s"
    return f"{seconds / 60:.0f} min" if seconds < 90 * 60 else f"{seconds / 3600:.1f} h"


def size(count: int) -> str:
    """Bytes for people."""
    value = float(count)
    for unit in ("B", "KiB", "MiB", "GiB"):
        if value < 1024:
            return f"{value:.0f} {unit}" if value >= 10 or unit == "B" else f"{value:.1f} {unit}"
        value /= 1024
    return f"{value:.1f} TiB"


def restores(statuses: list[VolumeStatus]) -> dict[str, RestorePulse]:
    """The unfinished restores, by volume."""
    found = {}
    for volume in sorted({one.pulse.volume for one in statuses if one.pulse.restore}):
        heard = {
            one.node: one.pulse for one in statuses if one.heard and one.pulse.volume == volume
        }
        if (restore := restore_of(heard)) is not None:
            found[volume] = restore
    return found


def complaints(statuses: list[VolumeStatus]) -> Iterator[tuple[str, str]]:
    """Everything about volumes that is not as it should be: of which node, and a sentence."""
    for volume, node in unreported(statuses):
        yield node, f"volume {volume} on {node} is not heard: it has not reported yet"
    restoring = restores(statuses)
    for volume, one in restoring.items():
        how = f"was interrupted: run `{one.command}`"
        how = f"is at {_progress(one.progress)}" if one.progress else how
        yield one.node, f"volume {volume} cannot be used yet; its restore on {one.node} {how}"
    for status in statuses:
        copy, node = status.pulse, status.node
        where = f"volume {copy.volume} on {node}"
        if not status.heard:
            yield node, f"{where} is not heard: the state of that copy is unknown"
            continue
        if copy.restore is not None and copy.volume in restoring:
            continue
        if copy.problem:
            log = f"; see storage_replication/{copy.volume}/data_path.log in its state folder"
            logged = Code.DATA_PATH_FAILS.phrase.search(copy.problem)
            yield node, f"{where}: {copy.problem}{log if logged else ''}"
        elif copy.stale:
            yield node, f"{where} is behind: {_STALE}"
        elif copy.standing not in ("in_sync", "following"):
            yield node, f"{where} is {copy.standing}: it does not have all writes"
        elif (seen := as_seen(statuses, status)) and seen.resync:  # one report is the older
            yield node, f"{where} is being resynced, as its primary reports"
        if copy.differs:
            yield node, f"{where}: {_difference(copy)}"
        if copy.split:
            yield node, f"{where}: {split_brain(copy.volume)}"
        if copy.frozen:
            yield node, f"{where}: writes wait: {copy.frozen}"


def switchover_warnings(
    statuses: list[VolumeStatus], volumes: list[str], target: str | None
) -> Iterator[str]:
    """Of the copies of these volumes that differ, and that a switchover may make the primary."""
    for status in statuses:
        copy = status.pulse
        meant = copy.volume in volumes and target in (None, status.node)
        if meant and copy.differs and copy.role != "primary":
            where = f"volume {copy.volume} on {status.node}"
            yield f"{where}: {_difference(copy)}; a group that moves there may read damaged data"


def degraded(statuses: list[VolumeStatus]) -> Iterator[str]:
    """The sentences alone."""
    return (text for _, text in complaints(statuses))


def unreported(statuses: list[VolumeStatus]) -> list[tuple[str, str]]:
    """Volume and node of the members that a primary names, and the leading decider never heard."""
    named = {(one.pulse.volume, member.node) for one in statuses for member in one.pulse.members}
    return sorted(named - {(one.pulse.volume, one.node) for one in statuses})
