"""Sentences about how everything stands, and about incidents."""

from holdfast.events import incidents, standings
from holdfast.events.sentences.words import say, seconds

_GROUP = {
    "active": "is active on",
    "recovering": "is being restarted on",
    "starting": "is being started on",
    "stopping": "is being stopped on",
    "fencing": "waits for the fencing of",
    "failed": "no longer runs on",
    "down": "is down, and may still have resources on",
    "stopped": "is stopped, as ordered, and may still have resources on",
    "unknown": "is in an unknown state on",
}
_NOWHERE = {"down": "is down", "stopped": "is stopped, as ordered"}
_REMOVED = "is no longer in the configuration"


@say.register
def _(data: standings.GroupState) -> str:
    if data.removed:
        return f"{data.group} {_REMOVED}"
    return _standing(data.group, data.state, data.node) + _because(data.reason)


@say.register
def _(data: standings.GroupFailed) -> str:
    return f"{data.group} stays down on {data.node}" + _because(data.reason)


@say.register
def _(data: standings.NodeState) -> str:
    if data.removed:
        return f"{data.node} {_REMOVED}"
    return f"{data.node} is {data.state}" + _because(data.reason)


@say.register
def _(data: standings.VolumeState) -> str:
    if data.removed:
        return f"Volume {data.volume} {_REMOVED}"
    primary = f", written on {data.primary}" if data.primary else ""
    behind = f"; behind: {', '.join(data.behind)}" if data.behind else ""
    copies = ", ".join(data.in_sync) or "none"
    return f"Volume {data.volume} is {data.state}{primary} (in sync: {copies}{behind})" + _because(
        data.reason
    )


@say.register
def _(data: incidents.IncidentOpened) -> str:
    standing = _standing(data.group, data.state, data.node)
    return f"Incident: {standing}{_cause(data.cause)}{_because(data.reason)}"


@say.register
def _(data: incidents.IncidentUpdated) -> str:
    standing = _standing(data.group, data.state, data.node)
    return f"Incident continues: {standing}{_cause(data.cause)}{_because(data.reason)}"


@say.register
def _(data: incidents.IncidentResolved) -> str:
    standing = _standing(data.group, data.state, data.node)
    return f"Incident resolved after {seconds(data.lasted)}: {standing}{_cause(data.cause)}"


def _cause(name: str) -> str:
    return f" (cause: {name.replace('_', ' ')})" if name else ""


def _standing(group: str, state: str, node: str | None) -> str:
    if node is None:
        return f"{group} {_NOWHERE.get(state, f'is {state}')}"
    return f"{group} {_GROUP[state]} {node}"


def _because(reason: str) -> str:
    return f": {reason}" if reason else ""
