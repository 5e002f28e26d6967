"""Sentences about maintenance, quarantine and scheduled switchovers."""

from holdfast.events import policies
from holdfast.events.sentences.words import say, until


@say.register
def _(data: policies.MaintenanceBegan) -> str:
    time = until(data.lasts)
    if data.drained:
        return f"{data.operator} keeps groups off {data.scope} {data.name}{time}: {data.reason}"
    if data.network:
        return f"{data.operator} announces work on the network{time}: {data.reason}"
    return f"{data.operator} takes {data.scope} {data.name} into maintenance{time}: {data.reason}"


@say.register
def _(data: policies.MaintenanceEnded) -> str:
    return f"The maintenance of {data.scope} {data.name} ends: {data.reason}"


@say.register
def _(data: policies.QuarantineBegan) -> str:
    return f"{data.scope} {data.name} is quarantined{until(data.lasts)}: {data.reason}"


@say.register
def _(data: policies.QuarantineEnded) -> str:
    return f"The quarantine of {data.scope} {data.name} ends: {data.reason}"


@say.register
def _(data: policies.SwitchoverScheduled) -> str:
    where, why = data.target or "another node", f": {data.reason}" if data.reason else ""
    return f"{data.operator} schedules a switchover of {data.group} to {where} at {data.at}{why}"


@say.register
def _(data: policies.SwitchoverUnscheduled) -> str:
    return f"The switchover of {data.group} is no longer scheduled: {data.reason}"
