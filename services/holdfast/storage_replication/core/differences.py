"""What a volume's record remembers of verifies and repairs, and when the next verify is due."""

from collections.abc import Collection, Iterable, Mapping
from itertools import pairwise

from msgspec import UnsetType

from holdfast.ids import moment
from holdfast.storage_replication.engine.ports import Differences
from holdfast.structs import replace
from holdfast.timing import wall_seconds
from holdfast.volumes import VolumeRecord

MONTH = 30 * 86_400.0

Mark = tuple[int, str]
"""In how many ranges a copy differs, and from which other copy."""
Marks = dict[str, Mark]
Range = tuple[int, int]


def merged(ranges: Iterable[Range]) -> list[Range]:
    """The union of ranges, each an offset and a length."""
    union: list[Range] = []
    for start, length in sorted(ranges):
        if union and start <= sum(union[-1]):
            first, before = union.pop()
            union.append((first, max(before, start + length - first)))
        else:
            union.append((start, length))
    return union


def suspects(primary: str, found: Mapping[str, Differences]) -> Marks:
    """The copies to distrust after these members were compared with the primary.

    Where a majority of the copies differs from the primary, those are the primary and the members
    that agree with it. Elsewhere they are the members that differ, and a primary that cannot read.
    """
    edges = sorted(
        (at, name, opens)
        for name, one in found.items()
        for start, length in one.ranges
        for at, opens in ((start, True), (start + length, False))
    )
    unreadable = [block for one in found.values() for block in one.unreadable]
    blamed: dict[str, list[Range]] = {primary: unreadable}
    other = {primary: min(found)}
    differing: set[str] = set()
    for (at, name, opens), (until, _, _) in pairwise(edges):
        (differing.add if opens else differing.discard)(name)
        if at == until:
            continue
        outvoted = 2 * len(differing) > len(found) + 1
        for copy in {primary, *found} - differing if outvoted else differing:
            blamed.setdefault(copy, []).append((at, until - at))
            other[copy] = min(differing) if outvoted else primary
    return {copy: (len(merged(ranges)), other[copy]) for copy, ranges in blamed.items() if ranges}


def note(record: VolumeRecord, compared: Collection[str], marks: Marks) -> VolumeRecord:
    """Replace what is known of differences among the `compared` copies with `marks`."""
    if len(compared) < len(record.members):
        # Two copies cannot overrule a majority that blamed the other one of them.
        marks = dict(_as_blamed(record, name, *one) for name, one in marks.items())
    equal = () if repairing(record) else compared
    cleared = {name: (0, "") for name in equal if known(record, name)[1] in ("", *compared)}
    return mark(record, cleared | marks)


def mark(record: VolumeRecord, marks: Marks) -> VolumeRecord:
    """Store these marks. One that names no member is cleared."""
    members = dict(record.members)
    for name in marks.keys() & members.keys():
        count, other = marks[name]
        count, instance = (count, members[other].instance) if other in members else (0, "")
        members[name] = replace(members[name], differs=count, differs_from=instance)
    return replace(record, members=members)


def _as_blamed(record: VolumeRecord, name: str, count: int, other: str) -> tuple[str, Mark]:
    blames_other = known(record, other)[1] and not known(record, name)[1]
    return (other, (count, name)) if blames_other else (name, (count, other))


def known(record: VolumeRecord, node: str) -> Mark:
    """The mark of a copy; (0, "") if no difference is known, or the other copy has been removed."""
    member = record.members.get(node)
    if member is not None and member.differs:
        for name, other in record.members.items():
            if other.instance == member.differs_from:
                return member.differs, name
    return 0, ""


def repairing(record: VolumeRecord) -> str:
    """The member on which a repair has begun and not ended; empty: none."""
    copies = record.members.items() if record.repairing else ()
    return next((name for name, member in copies if member.instance == record.repairing), "")


def set_repairing(record: VolumeRecord, node: str, *, unfinished: bool) -> VolumeRecord:
    """Note whether this member keeps a repair that has not ended."""
    if unfinished and node in record.members:
        return replace(record, repairing=record.members[node].instance)
    return replace(record, repairing="") if repairing(record) in ("", node) else record


def period(configured: float | UnsetType) -> float:
    """Seconds between two scheduled verifies; 0: there are none."""
    return MONTH if isinstance(configured, UnsetType) else configured


def due(record: VolumeRecord, every: float, now: str) -> bool:
    """Whether `every` seconds have passed since the last verify, or since the volume was created.

    `now`: wall time. A last verify that far in the future was dated by a wrong clock.
    """
    created = moment(record.uuid)
    last = record.verified_at or (created.isoformat() if created else "")
    return every > 0 and (
        not last or max(wall_seconds(last, now), wall_seconds(now, last)) >= every
    )
