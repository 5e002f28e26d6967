"""Follows the faults that are no outage: of hosts, of probes and of volumes."""

import math

from holdfast.events import Health, Layer
from holdfast.events.fields import CHECK_PROBES
from holdfast.events.health import HealthSignal
from holdfast.events.severity import severity
from holdfast.events.standings import GroupState, NodeState, VolumeState
from holdfast.notifier.core.faults import OF_A_STANDBY, TOGETHER, Step
from holdfast.notifier.core.notifications import notable
from holdfast.notifier.core.troubles import Absence, Copies, Fault
from holdfast.probes import ProbeName, effect_of

# Seconds for which a fault must last before people hear of it.
HARDWARE = 5.0
HOST = 20.0
"""Longer than the incident of the host's groups takes to open, which then tells of the host."""
COPY = REQUEST = 30.0
UNSURE = 120.0
"""A probe that cannot tell, which passes while a group is set up."""
REBOOT = 600.0
"""A host or a service that was stopped in order."""
_OF_A_GROUP_ON_A_NODE = (
    *OF_A_STANDBY,
    ProbeName.LOCAL_DATA,
    ProbeName.JOBS,
    ProbeName.SERVER_ERRORS,
)


def host(step: Step, data: NodeState) -> None:
    """A host is heard, or is not."""
    known, name = step.known, f"host/{data.node}"
    if data.state == "alive":
        step.end(name, f"{data.node} is back")
        if known.absent.pop(data.node, None) is not None:
            known.returned[data.node] = step.at
        return
    outages = (fault.outage for fault in known.faults() if fault.outage is not None)
    explained = any(data.node in (one.source, one.target) for one in outages)
    known.absent.setdefault(data.node, Absence(explained=explained))
    if known.fault(name) is not None:
        return
    text, settle = f"{data.node} is lost", HOST
    if data.reason:
        text, settle = f"{data.node} was shut down, and has not come back", REBOOT
    elif data.state == "off":
        text, settle = f"{data.node} is not heard", REBOOT
    fault = Fault(
        name=name, kind="host", text=text, since=step.at, settle=settle, news=name, node=data.node
    )
    step.begin(fault, "host", together=HOST)


def signal(step: Step, data: HealthSignal) -> None:
    """A probe's view has changed."""
    if data.probe == ProbeName.FAILURES:  # the quarantine's own events tell of it
        return
    entity, family = step.envelope.subject, ProbeName.family_of(data.probe) or data.probe
    observer = data.observer if family == ProbeName.PATH else ""
    name = f"{entity}/{data.probe}/{data.node}/{observer}"
    kind, _, rest = entity.partition("/")
    about = data.node if kind in ("node", "service") else f"{rest} on {data.node}"
    text = f"{about} ({data.probe}): {data.reason or data.state}"
    check = data.probe.startswith(CHECK_PROBES)
    if data.state is Health.OK or (check and data.state is not Health.UNKNOWN):
        step.end(name, f"{about} ({data.probe}) is {data.state} again")
        return
    if not notable(data, None):
        if kind == "resource" and data.layer is Layer.APPLICATION and data.state is Health.FAILED:
            step.end(name, f"{about} ({data.probe}) has failed")  # the incident tells of that
        if (fault := step.known.fault(name)) is not None:
            fault.doubted = None
        return
    shared = data.layer is not Layer.HARDWARE and family not in _OF_A_GROUP_ON_A_NODE
    news = f"{data.probe if shared else name} {data.state}"
    if family == ProbeName.CERTIFICATES and (kind == "resource" or rest.endswith("/files")):
        news = f"{name} {data.instance}"  # each has a cure of its own, and each step is told
    fault = Fault(
        name=name,
        kind="signal",
        text=text,
        since=step.at,
        settle=_settle(step, data),
        news=data.command or news,
        node=data.node,
        group=rest.partition("/")[0] if kind in ("group", "resource") else "",
        volume=rest if kind == "volume" else "",
        probe=data.probe,
        critical=severity(data) == "critical",
        command=data.command,
        reporter=step.envelope.source,
    )
    step.alert(name)
    # Each host looks at its certificates once an hour, and one command renews all.
    together = math.inf if data.probe == ProbeName.CERTIFICATES else TOGETHER
    step.begin(fault, str(family), together=together)


def _settle(step: Step, data: HealthSignal) -> float | None:
    if data.probe == ProbeName.REDUNDANCY and not data.command:
        return None  # its causes are told, and a new volume or a drained node is none
    effect = effect_of(data.probe, data.layer)
    least = (data.state is Health.FAILED and effect.failed_after) or effect.notified_after
    if step.envelope.subject in step.known.stopped:
        return max(least, REBOOT)
    return max(least, UNSURE) if data.state is Health.UNKNOWN else least


def group(step: Step, data: GroupState) -> None:
    """What was found about a group on one node ends when that node's role changes. A group may
    also need a person without being down."""
    if data.state in ("active", "stopped", "down"):
        step.known.moves.pop(data.group, None)
    serves_on = data.node if data.state == "active" else None
    for fault in list(step.known.faults()):
        if fault.kind != "signal" or fault.group != data.group or fault.probe == ProbeName.JOBS:
            continue
        if fault.probe == ProbeName.IDS:  # a failover makes that worse
            continue
        if fault.probe == ProbeName.LOCAL_DATA:
            continue  # the data stays on that node, which reports when that is settled
        if fault.probe not in OF_A_STANDBY and fault.node != data.node:
            step.end(fault.name, f"{data.group} no longer runs on {fault.node}")
        elif fault.probe in OF_A_STANDBY and fault.node == serves_on:
            step.end(fault.name, f"{data.group} runs on {fault.node}")
    name = f"request/{data.group}"
    if data.command and data.state in ("active", "stopped"):
        text = f"{data.group} waits for a person: {data.reason}"
        request(step, name, text, data.command, group=data.group)
    else:
        step.end(name, f"{data.group} no longer waits for a person")


def request(
    step: Step, name: str, text: str, command: str, *, group: str = "", node: str = ""
) -> None:
    """Something stays as it is until a person types the command, or until it expires."""
    fault = Fault(
        name=name,
        kind="request",
        text=text,
        since=step.at,
        settle=REQUEST,
        news=command or name,
        group=group,
        node=node,
        critical=bool(command),
        command=command,
    )
    step.begin(fault, command or name, together=math.inf)


def volume(step: Step, data: VolumeState) -> None:
    """Copies fall behind and catch up. One that was never in sync is new, and is not missed."""
    if data.state == "unknown":
        return
    copies = step.known.copies.setdefault(data.volume, Copies())
    for node in copies.were_in_sync:
        name, about = f"copy/{data.volume}/{node}", f"the copy of {data.volume} on {node}"
        if node not in data.behind:
            if step.known.fault(name) is not None:
                copies.reasons.pop(node, None)
            step.end(name, f"{about} is {'in sync again' if node in data.in_sync else 'removed'}")
        elif step.known.fault(name) is None:
            fault = Fault(
                name=name,
                kind="copy",
                text=f"{about} is lost",
                since=step.at,
                settle=COPY,
                news=name,
                node=node,
                volume=data.volume,
                note=copies.reasons.get(node, ""),
            )
            step.begin(fault, f"copy/{node}")
    still = [node for node in copies.were_in_sync if node in data.behind]
    copies.were_in_sync = [*data.in_sync, *still]
    copies.catching_up = [node for node in copies.catching_up if node in data.behind]
    _blocked(step, data)


def _blocked(step: Step, data: VolumeState) -> None:
    name = f"blocked/{data.volume}"
    if not data.blocked:
        step.end(name, f"{data.volume} takes writes again")
        return
    fault = Fault(
        name=name,
        kind="blocked",
        text=f"writes to {data.volume} are blocked",
        since=step.at,
        settle=HARDWARE,
        news=name,
        volume=data.volume,
        critical=True,
        note="`holdfast status` says what it waits for",
    )
    step.alert(name)
    step.begin(fault, "blocked")


def copy_failed(step: Step, volume: str, node: str, reason: str) -> None:
    """Why a copy is, or is about to be, behind."""
    copies = step.known.copies.setdefault(volume, Copies())
    copies.reasons[node], name = reason, f"copy/{volume}/{node}"
    step.alert(name)
    copies.catching_up = [one for one in copies.catching_up if one != node]
    if (fault := step.known.fault(name)) is not None:
        fault.note = reason


def copy_catches_up(step: Step, volume: str, node: str) -> None:
    """A resync has begun, which needs nobody."""
    copies = step.known.copies.setdefault(volume, Copies())
    copies.catching_up = [*{*copies.catching_up, node}]


def released(step: Step, volume: str, node: str) -> None:
    """A node that no longer uses a volume does not report that it takes writes again."""
    for fault in list(step.known.faults()):
        if (fault.probe, fault.volume, fault.node) == (ProbeName.VOLUME, volume, node):
            step.end(fault.name, f"{volume} is no longer used on {node}")
