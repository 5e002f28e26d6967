"""The table of the volumes' copies, in the words of `holdfast volume status`."""

import msgspec

from holdfast.client import volume_view
from holdfast.web.core.verdict import Tone
from holdfast.wire.volumes import VolumePulse, VolumeStatus

_TONES: dict[str, Tone] = {"in sync": "ok", "lagging": "ok", "resyncing": "note"}
"""Every other state is a warning."""


class Copy(msgspec.Struct, frozen=True, kw_only=True):
    """One node's copy of a volume."""

    volume: str
    node: str
    role: str
    state: str
    tone: Tone
    behind: str
    """The most that the copy lacks; empty if that is nothing, or unknown."""
    details: list[str]
    share: float | None
    """How much of a running resync or verify is done, from 0 to 1."""


def copies(statuses: list[VolumeStatus]) -> list[Copy]:
    """By volume and node. Volumes with a copy that needs attention come first."""
    unreported = (
        VolumeStatus(node=node, heard=False, pulse=_unknown(volume))
        for volume, node in volume_view.unreported(statuses)
    )
    rows = [_copy(statuses, one) for one in (*statuses, *unreported)]
    troubled = {row.volume for row in rows if row.tone != "ok"}
    return sorted(rows, key=lambda row: (row.volume not in troubled, row.volume, row.node))


def _copy(statuses: list[VolumeStatus], status: VolumeStatus) -> Copy:
    seen = volume_view.as_seen(statuses, status)
    state = volume_view.state(status, seen)
    work = (seen.resync or seen.verify) if seen else None
    behind = max(seen.behind, seen.lag_bytes) if seen else 0
    # What a node said before it was lost, such as its number of clients, is no longer true.
    pulse = status.pulse if status.heard else _unknown(status.pulse.volume)
    return Copy(
        volume=pulse.volume,
        node=status.node,
        role=volume_view.role(status) if status.heard else "unknown",
        state=state,
        tone=_TONES.get(state, "warn"),
        behind=volume_view.size(behind) if behind else "",
        details=list(volume_view.details(pulse, seen)),
        share=None if work is None else round(work.done / work.total, 3) if work.total else 1.0,
    )


def _unknown(volume: str) -> VolumePulse:
    return VolumePulse(volume=volume, standing="none", role="off", epoch=0, size=0)
