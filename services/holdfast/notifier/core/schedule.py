"""Decides which messages are due, and what a person is shown of the open troubles."""

from collections.abc import Iterator

from msgspec import UNSET

from holdfast.config.model import ClusterFile
from holdfast.events.audit.tree import MIN_PREFIX
from holdfast.events.notices import NoticeIssued
from holdfast.notifier.core import wording
from holdfast.notifier.core.learning import GATHER_NEWS
from holdfast.notifier.core.noise import matters
from holdfast.notifier.core.troubles import Fault, Knowledge, Trouble, seconds_of, time_of
from holdfast.notifier.core.wording import Verdict
from holdfast.probes import ProbeName
from holdfast.wire.notifier import OpenTrouble

REMIND_EVERY = 1800.0
NEEDED_FOR = 2.0
"""Seconds for which a person must have been needed: some refusals pass at once."""
STAYS_AWAY = 30.0
"""Seconds for which a probe's finding must have been gone: one that flaps is one trouble."""
REVIEWED_WITHIN = 15.0
"""Seconds after an incident's end by which the leader has reported lost redundancy."""


def due(known: Knowledge, cluster: ClusterFile, now: float) -> Iterator[NoticeIssued]:
    """The next message of each trouble. It stays due until the record has it."""
    for trouble in known.troubles.values():
        if (notice := _next(known, cluster, trouble, now)) is not None:
            yield notice


def _next(
    known: Knowledge, cluster: ClusterFile, trouble: Trouble, now: float
) -> NoticeIssued | None:
    faults = _faults(known, cluster, trouble, now)
    if not trouble.told:
        if not faults:
            return None
        if faults[0].kind == "news" and now < trouble.since + GATHER_NEWS:
            return None
        return wording.begun(cluster, trouble, faults, _verdict(known, cluster))
    if still := [fault for fault in faults if fault.over is None]:
        again = _has_news(trouble, still, now) or _reminds(cluster, trouble, still, now)
        return wording.begun(cluster, trouble, still, _verdict(known, cluster)) if again else None
    faults = faults or [fault for fault in trouble.faults.values() if fault.over is not None]
    verdict = _verdict(known, cluster)
    if faults and now >= max((fault.over or now) + _hold(fault, verdict) for fault in faults):
        return wording.ended(cluster, trouble, faults, verdict)
    return None


def _faults(known: Knowledge, cluster: ClusterFile, trouble: Trouble, now: float) -> list[Fault]:
    """The faults that messages are about. One that matters brings along the younger ones that say
    the same: the other groups of a host, or the same finding of other hosts."""
    every = list(trouble.faults.values())
    found = [
        one for one in every if one.news in trouble.covered or matters(known, cluster, one, now)
    ]
    if not found:
        return []
    return [
        one
        for one in every
        if one in found or matters(known, cluster, one, max(now, one.since + _early(one, found)))
    ]


def _early(fault: Fault, found: list[Fault]) -> float:
    """Seconds by which a fault may be told before its time."""
    return (fault.settle or 0.0) if any(one.settle == fault.settle for one in found) else 0.0


def _has_news(trouble: Trouble, faults: list[Fault], now: float) -> bool:
    return any(
        fault.news not in trouble.covered
        and (fault.critical or fault.outage is None)
        and now >= fault.critical_since + NEEDED_FOR
        for fault in faults
    )


def _reminds(cluster: ClusterFile, trouble: Trouble, faults: list[Fault], now: float) -> bool:
    every = cluster.notifications.remind_every
    at = trouble.told_at + (REMIND_EVERY if every is UNSET else every)
    if trouble.acknowledged is not None:
        until = seconds_of(trouble.acknowledged.until, 0.0)
        at = until if until > trouble.told_at else at
    return now >= at and any(fault.critical for fault in faults)


def _hold(fault: Fault, verdict: Verdict) -> float:
    """Seconds after a fault's end at which that end is told."""
    if fault.outage is not None:
        moved = fault.outage.decided or fault.outage.target != fault.outage.source
        return REVIEWED_WITHIN if moved and not verdict.certain else 0.0
    return STAYS_AWAY if fault.kind in ("signal", "copy") else 0.0


def _verdict(known: Knowledge, cluster: ClusterFile) -> Verdict:
    """Whether the cluster would survive the loss of any one more place."""
    silent = {fault.node for fault in known.faults() if fault.probe == ProbeName.VOTE}
    for voters in cluster.cluster.voter_lists():
        left = [one for one in voters if one not in silent and one not in known.absent]
        if len(left) - 1 <= len(voters) // 2:
            reason = f"{len(left)} of {len(voters)} voters are left, and a majority is needed"
            return Verdict([reason], certain=True)
    lost = [fault.text for fault in known.faults() if fault.probe == ProbeName.REDUNDANCY]
    return Verdict(lost, certain=False)


def open_troubles(known: Knowledge, cluster: ClusterFile, now: float) -> list[OpenTrouble]:
    """What has not ended, those that wait for a person first."""
    found = []
    for trouble in known.troubles.values():
        faults = [one for one in _faults(known, cluster, trouble, now) if one.over is None]
        if not faults:
            continue
        waits, acknowledged = any(fault.critical for fault in faults), trouble.acknowledged
        in_force = acknowledged is not None and now < seconds_of(acknowledged.until, 0.0)
        found.append(
            OpenTrouble(
                key=trouble.key,
                title=wording.title(faults),
                severity="critical" if waits else "warning",
                since=time_of(min(fault.since for fault in faults)),
                groups=[fault.group for fault in faults if fault.outage is not None],
                waits=waits,
                command=next((fault.command for fault in faults if fault.command), ""),
                acknowledged=acknowledged if in_force else None,
            )
        )
    return sorted(found, key=lambda one: (not one.waits, one.since))


def meant(known: Knowledge, among: list[OpenTrouble], wanted: str) -> list[OpenTrouble]:
    """The troubles that a person may mean by a group's name, or by the beginning of an id."""

    def has_id(trouble: Trouble) -> bool:
        ids = (trouble.key, trouble.incident, *trouble.incidents)
        return len(wanted) >= MIN_PREFIX and any(one.startswith(wanted.lower()) for one in ids)

    def waits_for_group(trouble: Trouble) -> bool:
        return any(fault.group == wanted and fault.critical for fault in trouble.open())

    return (
        [one for one in among if wanted == one.key or wanted in one.groups]
        or [one for one in among if waits_for_group(known.troubles[one.key])]
        or [one for one in among if has_id(known.troubles[one.key])]
    )
