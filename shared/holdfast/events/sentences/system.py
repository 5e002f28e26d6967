"""Sentences about services, messages, operators and notifications."""

from holdfast.events import system
from holdfast.events.sentences.words import number, say


@say.register
def _(data: system.ServiceStarted) -> str:
    runs = f"{data.service} {data.version} runs on {data.place} (pid {data.pid})"
    return (
        f"{runs}, with an earlier cluster file: {data.config_problem}"
        if data.config_problem
        else runs
    )


@say.register
def _(data: system.ServiceStopped) -> str:
    return f"{data.service} on {data.place} stops: {data.reason}"


@say.register
def _(data: system.MessageRejected) -> str:
    return f"A {data.kind} message on {data.message_subject} was rejected: {data.reason}"


@say.register
def _(data: system.SpoolSetAside) -> str:
    deleted = f" (older files deleted: {', '.join(data.deleted)})" if data.deleted else ""
    return (
        f"A damaged spool of {data.service} on {data.place} was set aside as {data.file}{deleted}, "
        f"{number(data.events_kept, 'event')} kept: {data.reason}"
    )


@say.register
def _(data: system.OperatorRequest) -> str:
    given = "".join(f" {key}={value}" for key, value in sorted(data.arguments.items()))
    return f"{data.operator} asks: {data.request}{given}"


@say.register
def _(data: system.ConfigurationApplied) -> str:
    done = (("adds", data.added), ("changes", data.changed), ("removes", data.removed))
    groups = "".join(f", {verb} {' and '.join(names)}" for verb, names in done if names)
    why = f": {data.reason}" if data.reason else ""
    return f"{data.operator} applied configuration {data.number}{groups}{why}"


@say.register
def _(data: system.ConfigurationRefused) -> str:
    return f"The configuration of {data.operator} was not applied: {data.reason}"


@say.register
def _(data: system.NotificationSent) -> str:
    return f"{data.channel} was notified"


@say.register
def _(data: system.NotificationFailed) -> str:
    tries = number(data.attempts, "attempt")
    return f"{data.channel} could not be notified in {tries}: {data.reason}"


@say.register
def _(data: system.ChannelState) -> str:
    if data.works:
        return f"The channel {data.channel} accepts notifications"
    waiting = f"; {number(data.waiting, 'notification')} waiting" if data.waiting else ""
    return f"The channel {data.channel} is failing: {data.reason}{waiting}"
