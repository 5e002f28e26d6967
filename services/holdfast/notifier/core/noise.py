"""Decides whether a fault is worth a message: not if it is brief, planned, or told elsewhere."""

from holdfast.config.model import ClusterFile, VolumeResource
from holdfast.events.fields import group_entity, node_entity
from holdfast.notifier.core.troubles import Fault, Knowledge
from holdfast.probes import ProbeName

RECOVERS_WITHIN = 60.0
"""Seconds after a host's return, or a maintenance's end, in which their consequences pass."""
_OF_AN_ABSENT_HOST = (
    ProbeName.PATH,
    ProbeName.VOTE,
    ProbeName.VOTERS,
    ProbeName.MONITOR,
    ProbeName.READINESS,
    ProbeName.INSTANCE,
)


def matters(known: Knowledge, cluster: ClusterFile, fault: Fault, now: float) -> bool:
    """Whether people are to know of the fault now."""
    if fault.over is not None:
        return fault.matured
    if fault.settle is None or now < fault.since + fault.settle:
        return False
    if fault.kind in ("outage", "news", "channel"):
        return True
    if fault.kind == "copy" and fault.volume not in cluster.volumes:
        return False  # `unprotect` has taken the volume apart
    if _told_elsewhere(known, cluster, fault):
        return False
    return bool(fault.command) or not (_planned(known, fault, now) or _follows(known, fault, now))


def _told_elsewhere(known: Knowledge, cluster: ClusterFile, fault: Fault) -> bool:
    """Whether an incident's messages cover the fault."""
    if fault.kind == "host":
        return fault.node in known.absent and known.absent[fault.node].explained
    down = [one for one in known.faults() if one.kind == "outage"]
    if fault.command:
        return any(one.command == fault.command for one in down)
    return any(
        one.group == fault.group or fault.volume in _volumes(cluster, one.group) for one in down
    )


def _volumes(cluster: ClusterFile, group: str) -> list[str]:
    resources = cluster.groups[group].resources.values() if group in cluster.groups else ()
    return [one.volume for one in resources if isinstance(one, VolumeResource)]


def _planned(known: Knowledge, fault: Fault, now: float) -> bool:
    scopes = ("cluster", node_entity(fault.node), group_entity(fault.group))
    return any(known.in_maintenance(one, now) or _just_returned(known, one, now) for one in scopes)


def _follows(known: Knowledge, fault: Fault, now: float) -> bool:
    """Whether the fault only follows from a host's absence, or is being repaired."""
    if fault.kind == "copy":
        copies = known.copies.get(fault.volume)
        if copies is not None and fault.node in copies.catching_up:
            return True
    elif (ProbeName.family_of(fault.probe) or fault.probe) not in _OF_AN_ABSENT_HOST:
        return False
    return fault.node in known.absent or _just_returned(known, fault.node, now)


def _just_returned(known: Knowledge, name: str, now: float) -> bool:
    return name in known.returned and now < known.returned[name] + RECOVERS_WITHIN
