"""What a volume's record remembers of verifies and repairs, and when the next verify is due."""

from collections.abc import Collection, Iterable, Mapping
from itertools import pairwise

from holdfast.ids import moment
from holdfast.storage_replication.engine.ports import Differences
from holdfast.structs import replace
from holdfast.timing import wall_seconds
from holdfast.volumes import VolumeRecord

Marks = dict[str, tuple[int, str]]
"""By copy: in how many ranges it differs, and from which other copy."""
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

    Where all of two or more members differ from the primary, that is the primary. So it is where it
    cannot read. Elsewhere it is each member that differs.
    """
    edges = sorted(
        (at, name, opens)
        for name, one in found.items()
        for start, length in one.ranges
        for at, opens in ((start, True), (start + length, False))
    )
    blamed: dict[str, list[Range]] = {
        primary: [r for one in found.values() for r in one.unreadable]
    }
    differing: set[str] = set()
    for (at, name, opens), (until, _, _) in pairwise(edges):
        (differing.add if opens else differing.discard)(name)
        outvoted = len(differing) == len(found) > 1
        for copy in ([primary] if outvoted else differing) if at < until else ():
            blamed.setdefault(copy, []).append((at, until - at))
    return {
        copy: (len(merged(ranges)), min(found) if copy == primary else primary)
        for copy, ranges in blamed.items()
        if ranges
    }


def note(record: VolumeRecord, compared: Collection[str], marks: Marks) -> VolumeRecord:
    """Replace what is known of differences among the `compared` copies with `marks`."""
    members = dict(record.members)
    for name, member in record.members.items():
        count, other = marks.get(name, (0, ""))
        if other in record.members:
            instance = record.members[other].instance
            members[name] = replace(member, differs=count, differs_from=instance)
        elif name in compared and known(record, name)[1] in ("", *compared):
            members[name] = replace(member, differs=0, differs_from="")
    return replace(record, members=members)


def known(record: VolumeRecord, node: str) -> tuple[int, str]:
    """As in `Marks`; (0, "") if no difference is known, or the other copy has been removed."""
    member = record.members.get(node)
    if member is not None and member.differs:
        for name, other in record.members.items():
            if other.instance == member.differs_from:
                return member.differs, name
    return 0, ""


def due(record: VolumeRecord, every: float, now: str) -> bool:
    """Whether `every` seconds have passed since the last verify, or since the volume was created.

    `now`: wall time. A last verify that far in the future was dated by a wrong clock.
    """
    created = moment(record.uuid)
    last = record.verified_at or (created.isoformat() if created else "")
    return every > 0 and (
        not last or max(wall_seconds(last, now), wall_seconds(now, last)) >= every
    )
