"""Opens and ends faults, gathers them into troubles, and forgets what is no longer needed."""

from dataclasses import dataclass

import msgspec

from holdfast import checks
from holdfast.config.model import ClusterFile
from holdfast.events import Envelope
from holdfast.events.fields import CHECK_PROBES
from holdfast.notifier.core.noise import matters
from holdfast.notifier.core.troubles import Fault, Knowledge, Trouble
from holdfast.probes import ProbeName

TOGETHER = 300.0
"""Seconds after a trouble's beginning in which a fault of its topic joins it."""
REPEATED_WITHIN = 120.0
"""Seconds in which a reporter that began anew reports again what is still wrong."""
LINGERS = 600.0
"""Seconds for which a brief fault is kept: a message about it may be on its way to the record."""
TOO_OLD = 24 * 3600.0
"""Seconds after its end at which a trouble that nobody has heard of is no longer told."""
MOST_TROUBLES = 1000
MOST_ISSUED = 4000
OF_A_STANDBY = (
    ProbeName.READINESS,
    ProbeName.INSTANCE,
    ProbeName.SETUP,
    ProbeName.REHEARSAL,
    ProbeName.IDS,
)


@dataclass(frozen=True, slots=True)
class Step:
    """One event, applied to what is known.

    `stamp` is its time by its producer's clock, and `at` is its time by this machine's.
    """

    known: Knowledge
    cluster: ClusterFile
    envelope: Envelope
    stamp: float
    at: float

    def begin(self, fault: Fault, topic: str, *, together: float = TOGETHER) -> None:
        """Open the fault, or bring it up to date."""
        for trouble in self.known.troubles.values():
            if (before := trouble.faults.get(fault.name)) is not None:
                goes_on = before.over is None or before.matured or before.news in trouble.covered
                if goes_on and before.settle is not None:
                    fault.since, fault.note = before.since, before.note
                trouble.faults[fault.name] = fault
                return
        alike = (
            one
            for one in self.known.troubles.values()
            if one.topic == topic and one.open() and self.at - one.since < together
        )
        trouble = next(alike, None) or self.new_trouble(self.envelope.id, topic)
        trouble.faults[fault.name] = fault

    def new_trouble(self, key: str, topic: str) -> Trouble:
        """A trouble that this event opens."""
        troubles, envelope = self.known.troubles, self.envelope
        if len(troubles) >= MOST_TROUBLES:
            del troubles[min(troubles.values(), key=lambda one: bool(one.open())).key]
        troubles[key] = Trouble(
            key=key,
            topic=topic,
            entity=envelope.subject,
            incident=envelope.correlationid,
            since=self.at,
        )
        return troubles[key]

    def alert(self, name: str) -> None:
        """This event is repeated to Alertmanager while the fault of that name lasts."""
        self.known.alerts[name] = self.envelope

    def end(self, name: str, ending: str) -> None:
        """End the fault of this name, if there is one."""
        if (fault := self.known.fault(name)) is not None:
            end(self.known, self.cluster, fault, ending, self.at)


def end(known: Knowledge, cluster: ClusterFile, fault: Fault, ending: str, at: float) -> None:
    """End a fault. Whether it mattered is noted, in case no notifier has run meanwhile."""
    always = fault.kind in ("outage", "news")
    fault.matured = at >= known.began and (always or matters(known, cluster, fault, at))
    fault.over, fault.ending = at, ending
    known.alerts.pop(fault.name, None)


def close(known: Knowledge, trouble: Trouble, successor: str, at: float) -> None:
    """People have heard of the trouble's end. What is still open goes on under another key."""
    del known.troubles[trouble.key]
    left = {
        name: fault
        for name, fault in trouble.faults.items()
        if fault.over is None or (fault.matured and fault.news not in trouble.covered)
    }
    if left:
        known.troubles[successor] = msgspec.structs.replace(
            trouble, key=successor, since=at, faults=left, told=0, covered=[], acknowledged=None
        )


def expire(known: Knowledge, cluster: ClusterFile, now: float) -> None:
    """End the faults that their reporter has not repeated, and forget what nobody will hear of."""
    for fault in list(known.faults()):
        if fault.doubted is not None and now >= fault.doubted + REPEATED_WITHIN:
            ending = f"no longer reported: {fault.text}"
            end(known, cluster, fault, ending, fault.doubted + REPEATED_WITHIN)
    for trouble in list(known.troubles.values()):
        for fault in list(trouble.faults.values()):
            kept = TOO_OLD if fault.matured else LINGERS
            if not trouble.told and fault.over is not None and now >= fault.over + kept:
                del trouble.faults[fault.name]
        if not trouble.faults:
            del known.troubles[trouble.key]
    while known.issued:
        event, oldest = next(iter(known.issued.items()))
        if len(known.issued) <= MOST_ISSUED and now < oldest.at + 2 * TOO_OLD:
            break
        del known.issued[event]


def end_removed(known: Knowledge, cluster: ClusterFile, now: float) -> None:
    """End the faults of what the configuration no longer has. A new fault is left alone: its
    configuration may not have arrived here yet."""
    for fault in list(known.faults()):
        named = (
            (fault.node, cluster.places()),
            (fault.group, cluster.groups),
            (fault.volume, cluster.volumes),
            (fault.channel, cluster.notifications.channels),
        )
        gone = next((name for name, present in named if name and name not in present), None)
        standby = gone is None and fault.probe in OF_A_STANDBY
        if standby and fault.group and fault.node not in cluster.groups[fault.group].nodes:
            gone = f"{fault.group} on {fault.node}"
        gone = gone or _removed_part(fault, cluster)
        if gone is not None and now >= fault.since + REPEATED_WITHIN:
            end(known, cluster, fault, f"{gone} is no longer in the configuration", now)
            fault.matured = False  # only those who heard of it hear of its end
            known.absent.pop(gone, None)


def _removed_part(fault: Fault, cluster: ClusterFile) -> str | None:
    """Return the resource or check of a signal, if its group no longer has it."""
    if not fault.name.startswith("resource/"):
        return None
    name = fault.name.split("/")[2]
    resource = cluster.groups[fault.group].resources.get(name)
    if resource is None:
        return f"{fault.group}/{name}"
    check = fault.probe.replace(ProbeName.SERVER_ERRORS.prefix, ProbeName.HTTP.prefix)
    if check.startswith(CHECK_PROBES) and check not in checks.active(resource):
        return f"the check {check} of {fault.group}/{name}"
    return None


def forget_ended(known: Knowledge) -> None:
    """Without a channel for people, what has ended is not kept for one that is added later."""
    known.troubles = {key: one for key, one in known.troubles.items() if one.open()}
