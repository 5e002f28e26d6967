"""The sentences of the messages to people."""

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from uuid import NAMESPACE_URL, uuid5

from holdfast.channels.notice import Stage
from holdfast.config.model import ClusterFile
from holdfast.diagnosis import Cause
from holdfast.events.notices import MAX_COVERED, NoticeIssued
from holdfast.notifier.core.troubles import Fault, Outage, Trouble

MOST_NAMED = 3
MOST_LINES = 12
LONGEST_TITLE = 300
LONGEST_LINE = 1000
_CAUSES = {cause.value: cause.sentence for cause in Cause}


@dataclass(frozen=True, slots=True)
class Verdict:
    """Why one more loss would not be survived; no reasons: it would be."""

    reasons: list[str]
    certain: bool
    """The leader's next review cannot change it."""


def begun(
    cluster: ClusterFile, trouble: Trouble, faults: list[Fault], verdict: Verdict
) -> NoticeIssued:
    """The first message of a trouble, or a later one while it lasts."""
    kind = faults[0].kind
    stage: Stage = "waiting" if trouble.told else "single" if kind == "news" else "opened"
    waiting = [fault for fault in faults if fault.critical and fault.over is None]
    command = next((fault.command for fault in waiting if fault.command), "")
    details, hints = _details(faults), [f"More: {_why(trouble)}"] if command else []
    if waiting:
        ack = f"holdfast ack {trouble.key} --for 2h --reason TEXT"
        hints.append(f"This message repeats while a person is needed. To pause it: {ack}")
    if kind in ("host", "copy") and verdict.reasons:
        details += _some(["One more loss would not be survived", *verdict.reasons])
    lines = [*details[:2], *hints, *details[2:]]  # channels cut off the last lines
    return NoticeIssued(
        notice=notice_id(trouble.key, trouble.told, stage),
        key=trouble.key,
        stage=stage,
        severity="critical" if waiting else "warning",
        title=title(faults),
        lines=[line[:LONGEST_LINE] for line in lines],
        advice=command or _why(trouble),
        link=_link(cluster, faults),
        covers=_covered(trouble, faults),
        not_to=[fault.channel for fault in faults if fault.channel],
    )


def ended(
    cluster: ClusterFile, trouble: Trouble, faults: list[Fault], verdict: Verdict
) -> NoticeIssued:
    """The last message of a trouble."""
    if outages := _outages(faults):
        survived = "would not be survived" if verdict.reasons else "would be survived"
        heading = f"{_outcomes(outages)}; one more loss {survived}"
        lines = [*_causes(outages), *_listed(outages), *_some(verdict.reasons)]
    else:
        heading = _and_more([fault.ending for fault in faults])
        lasted = max((fault.over or fault.since) - fault.since for fault in faults)
        lines = [*_some(f"Was: {fault.text}" for fault in faults), f"It lasted {duration(lasted)}"]
    return NoticeIssued(
        notice=notice_id(trouble.key, trouble.told, "ended"),
        key=trouble.key,
        stage="ended",
        severity="info",
        title=_cut(heading),
        lines=[line[:LONGEST_LINE] for line in lines],
        advice=_why(trouble),
        link=_link(cluster, faults),
        covers=_covered(trouble, faults),
        not_to=[fault.channel for fault in faults if fault.channel],
    )


def notice_id(key: str, number: int, stage: str) -> str:
    """The same at every notifier that writes this message."""
    return str(uuid5(NAMESPACE_URL, f"holdfast:{key}:{number}:{stage}"))


def title(faults: list[Fault]) -> str:
    """What is wrong, in one sentence."""
    outages = _outages(faults)
    if not outages:
        return _cut(_and_more([fault.text for fault in faults]))
    lost = [one.source for _, one in outages if one.cause == Cause.HOST_LOST and one.source]
    groups: dict[tuple[str, str], list[str]] = defaultdict(list)
    for fault, outage in outages:
        groups[_action(fault, outage)].append(fault.group)
    if lost:
        lead = _says(lost, ("is lost", "are lost"), "hosts")
    elif hosts := [outage.source for _, outage in outages if outage.source]:
        failed = _says([fault.group for fault, _ in outages], ("has failed", "have failed"))
        lead = f"{failed} on {_names(hosts, 'hosts')}"
        if len(groups) == 1:
            one, many = next(iter(groups))
            return _cut(f"{lead} and {one if len(outages) == 1 else many}")
    else:
        lead = ""
    actions = ", ".join(_says(names, action) for action, names in groups.items())
    return _cut(f"{lead}; {actions}" if lead else actions)


def duration(seconds: float) -> str:
    """A duration for people."""
    if seconds < 120:
        return f"{seconds:.1f} s"
    return f"{seconds / 60:.0f} min" if seconds < 7200 else f"{seconds / 3600:.1f} h"


def _action(fault: Fault, outage: Outage) -> tuple[str, str]:
    """What happens to a group, said of one and of several."""
    if fault.critical and fault.over is None:
        return "waits for a person", "wait for a person"
    if outage.target and outage.target != outage.source:
        return f"moves to {outage.target}", f"move to {outage.target}"
    if outage.target or outage.state == "recovering":
        return "is restarted there", "are restarted there"
    return "is down", "are down"


def _outcomes(outages: list[tuple[Fault, Outage]]) -> str:
    serving = [(fault.group, one) for fault, one in outages if _serves(fault, one)]
    stopped = [
        fault.group for fault, one in outages if not fault.ending and not _serves(fault, one)
    ]
    parts = []
    if serving:
        answers = _says([group for group, _ in serving], ("answers", "answer"))
        hosts = _names([outage.target for _, outage in serving], "hosts")
        lasted = duration(max(outage.lasted for _, outage in serving))
        parts.append(f"{answers} on {hosts} after {lasted}")
    if stopped:
        parts.append(_says(stopped, ("is stopped, as ordered", "are stopped, as ordered")))
    if removed := [fault.ending for fault, _ in outages if fault.ending]:
        parts.append(_and_more(removed))
    return ", ".join(parts)


def _serves(fault: Fault, outage: Outage) -> bool:
    return not fault.ending and outage.state != "stopped"


def _details(faults: list[Fault]) -> list[str]:
    outages = _outages(faults)
    if not outages:
        whole = len(faults) > 1 or len(faults[0].text) > LONGEST_TITLE
        texts = [fault.text for fault in faults] if whole else []
        return _some([*texts, *(fault.note for fault in faults if fault.note)])
    reasons: dict[str, list[str]] = defaultdict(list)
    for fault in sorted(faults, key=lambda one: not one.critical):
        if fault.text:
            reasons[fault.text].append(fault.group)
    said = _some(f"{_names(groups)}: {reason}" for reason, groups in reasons.items())
    return [*_causes(outages), *said, *_listed(outages)]


def _causes(outages: list[tuple[Fault, Outage]]) -> list[str]:
    hosts: dict[str, list[str]] = defaultdict(list)
    for _, outage in outages:
        if outage.cause:
            hosts[outage.cause] += filter(None, [outage.source])
    lines = []
    for cause, where in hosts.items():
        named = f"{cause} on {_names(where, 'hosts')}" if where else cause
        lines.append(f"Cause: {_CAUSES.get(cause, cause)} ({named})")
    return lines[:MOST_NAMED]


def _listed(outages: list[tuple[Fault, Outage]]) -> list[str]:
    """The groups that the title only counts."""
    names = [fault.group for fault, _ in outages]
    return [f"Groups: {', '.join(names)}"] if len(names) > MOST_NAMED else []


def _outages(faults: list[Fault]) -> list[tuple[Fault, Outage]]:
    return [(fault, fault.outage) for fault in faults if fault.outage is not None]


def _covered(trouble: Trouble, faults: list[Fault]) -> list[str]:
    """Return the news that the event has room for. The next message covers what is left."""
    told = set(trouble.covered)
    untold_first = sorted({fault.news for fault in faults}, key=lambda news: (news in told, news))
    return sorted(untold_first[:MAX_COVERED])


def _link(cluster: ClusterFile, faults: list[Fault]) -> str:
    trace = next((outage.trace for _, outage in _outages(faults) if outage.trace), None)
    return (cluster.telemetry.link(trace) if trace else None) or ""


def _why(trouble: Trouble) -> str:
    return f"holdfast why {trouble.incident}"


def _names(names: Iterable[str], plural: str = "groups") -> str:
    *others, last = sorted(set(names)) or [""]
    if len(others) >= MOST_NAMED:
        return f"{len(others) + 1} {plural}"
    return f"{', '.join(others)} and {last}" if others else last


def _says(names: list[str], verb: tuple[str, str], plural: str = "groups") -> str:
    return f"{_names(names, plural)} {verb[len(set(names)) > 1]}"


def _and_more(texts: list[str]) -> str:
    more = f" (and {len(texts) - 1} more)" if len(texts) > 1 else ""
    return f"{_cut(texts[0], LONGEST_TITLE - len(more))}{more}"


def _some(lines: Iterable[str]) -> list[str]:
    every = list(dict.fromkeys(lines))
    left = len(every) - MOST_LINES
    return [*every[:MOST_LINES], f"… and {left} more"] if left > 0 else every


def _cut(text: str, longest: int = LONGEST_TITLE) -> str:
    return text if len(text) <= longest else f"{text[: longest - 1]}…"
