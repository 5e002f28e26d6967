"""The sentence at the top of the page, made of the findings of `holdfast status`."""

from collections.abc import Mapping
from typing import Literal

import msgspec

from holdfast.client import migrations
from holdfast.client.findings import Finding, life
from holdfast.config.model import ClusterFile
from holdfast.events.sentences.words import number
from holdfast.wire import GroupStatus, StatusReply

Tone = Literal["ok", "note", "warn", "critical", "unknown"]
"""`ok` and `note`: `holdfast status` exits with 0. `warn` and `critical`: with 1."""
MOST_NAMED = 3
_UNDER_WAY = {
    "starting": "it is being started on {}",
    "stopping": "it is being stopped on {}",
    "fencing": "{} is being switched off",
}


class Verdict(msgspec.Struct, frozen=True, kw_only=True):
    """Reads `text` since `since`: `detail`. The browser writes the time in its own zone."""

    tone: Tone
    text: str
    since: str = ""
    detail: str = ""
    command: str = ""


def stopped(group: GroupStatus) -> bool:
    """Whether the group is down because an operator wants it so."""
    at_rest = group.phase == "held" and group.owner is None
    return group.stopped_by_operator and at_rest and not group.command


def why_unserved(group: GroupStatus, status: StatusReply) -> str:
    """Empty if the group serves. The last report of an owner that is silent does not count."""
    owner = next((node for node in status.nodes if node.node == group.owner), None)
    if group.phase != "active" and not group.migration:
        under_way = _UNDER_WAY.get(group.phase, "").format(group.owner)
        return "; ".join(filter(None, [under_way, group.reason])) or f"it is {group.phase}"
    if owner is not None and owner.state != "alive":
        return f"its host {owner.node} is {life(owner)}"
    if group.reported != "active" and not group.migration:
        report = f"reports it {group.reported}" if group.reported else "does not report it"
        return "; ".join(filter(None, [f"{group.owner} {report}", group.reason]))
    return ""


def verdict(
    status: StatusReply, cluster: ClusterFile, found: list[Finding], down_since: Mapping[str, str]
) -> Verdict:
    """`found`: all findings, those about notifications too."""
    wrong = sorted((one for one in found if one.wrong), key=lambda one: not one.command)
    command = wrong[0].command if wrong else ""
    down = [one for one in status.groups if not stopped(one) and why_unserved(one, status)]
    if down:
        return _outage(status, down, down_since, "critical" if wrong else "note", command)
    served = _served(status)
    at_risk = _not_survived(status, cluster)
    if wrong:
        risk = f"The loss of {_named(at_risk, 'or')} would not be survived." if at_risk else ""
        count = f"{number(len(wrong), 'problem')} need{'s' * (len(wrong) == 1)} attention."
        # The sentence says already what would not be survived; the detail is to say why.
        causes = (
            one for one in wrong if not any(loss.reason in one.text for loss in status.unbearable)
        )
        return Verdict(
            tone="critical" if command else "warn",
            text=f"{served} {risk or count}",
            detail=(wrong[0] if command else next(causes, wrong[0])).text,
            command=command,
        )
    if moving := {one.group: one.migration for one in status.groups if one.migration}:
        told = [f"{name} {migrations.describe(one)}" for name, one in moving.items()]
        return Verdict(tone="note", text=served, detail="; ".join(told[:MOST_NAMED]))
    work = [mark for mark in status.marks if mark.kind == "maintenance"]
    if work:
        names = ["the cluster" if mark.scope == "cluster" else mark.name for mark in work]
        risk = f"the loss of {_named(at_risk, 'or')} would not be survived" if at_risk else ""
        return Verdict(tone="note", text=f"{served} Maintenance of {_named(names)}.", detail=risk)
    if at_risk:
        text = f"{served} The loss of {_named(at_risk, 'or')} would not be survived."
        return Verdict(tone="note", text=text)
    if doubtful := [one.group for one in status.groups if _without_ready_standby(one, cluster)]:
        return Verdict(tone="note", text=f"{served} No other host is ready for {_named(doubtful)}.")
    return Verdict(
        tone="ok", text=f"{served} Any one host may be lost." if status.groups else served
    )


def _outage(
    status: StatusReply, down: list[GroupStatus], since: Mapping[str, str], tone: Tone, command: str
) -> Verdict:
    down = sorted(down, key=lambda one: not one.command)
    first, names = down[0], _named([one.group for one in down])
    # With a record that says active, only the lack of a report speaks against the group.
    silent = {node.node for node in status.nodes if node.state in ("suspected", "unseen")}
    unsure = all(
        (one.phase == "active" or one.migration) and (one.owner in silent or not one.reported)
        for one in down
    )
    why = why_unserved(first, status)
    return Verdict(
        tone=tone,
        text=f"{names} {'may be' if unsure else 'is' if len(down) == 1 else 'are'} down",
        since=min((since[one.group] for one in down if one.group in since), default=""),
        detail=why if len(down) == 1 else f"{first.group}: {why}",
        command=first.command or command,
    )


def _served(status: StatusReply) -> str:
    idle = [one.group for one in status.groups if stopped(one)]
    if not status.groups:
        return "No group is configured."
    if not idle:
        return "All served."
    are = f"{_named(idle)} {'is' if len(idle) == 1 else 'are'} stopped"
    return f"{are}." if len(idle) == len(status.groups) else f"{are}; all others are served."


def _not_survived(status: StatusReply, cluster: ClusterFile) -> list[str]:
    """The places whose groups would have nowhere to go, or whose vote the majority needs."""
    found = [loss.node for loss in status.unbearable]
    silent = {*status.silent_voters, *(one.node for one in status.nodes if one.state != "alive")}
    for voters in cluster.cluster.voter_lists():
        voting = [name for name in voters if name not in silent]
        if len(voting) - 1 <= len(voters) // 2:
            found += voting
    return list(dict.fromkeys(found))


def _without_ready_standby(group: GroupStatus, cluster: ClusterFile) -> bool:
    """Whether a failover would be tried, but on hosts that have already said it may fail."""
    if group.owner is None or group.group not in cluster.groups:
        return False
    others = set(cluster.groups[group.group].nodes) - {group.owner}
    return others <= {*group.unready, *group.failed_starts}


def _named(names: list[str], joint: str = "and") -> str:
    if len(names) > MOST_NAMED:
        names = [*names[: MOST_NAMED - 1], f"{len(names) - MOST_NAMED + 1} others"]
    return f" {joint} ".join(filter(None, [", ".join(names[:-1]), names[-1]]))
