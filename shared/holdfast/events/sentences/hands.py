"""Sentences about what the hands of a node do."""

from holdfast.events import hands
from holdfast.events.sentences.words import number, say, seconds
from holdfast.rules import Rule

_GUEST_STEPS: dict[str, str] = {Rule.REBOOT_GUEST: "rebooted", Rule.RESET_GUEST: "reset"}


def _verb(data: hands.OrderAccepted | hands.OrderRefused) -> str:
    return "discard the arrival of" if data.action == "discard" else data.action


@say.register
def _(data: hands.LeaseAcquired) -> str:
    return f"{data.node} holds its lease (term {data.term}, {seconds(data.ttl)})"


@say.register
def _(data: hands.LeaseLost) -> str:
    return f"{data.node} loses its lease and stops its groups: {data.reason}"


@say.register
def _(data: hands.OrderAccepted) -> str:
    return f"{data.node} accepts the order to {_verb(data)} {data.group} (epoch {data.epoch})"


@say.register
def _(data: hands.OrderRefused) -> str:
    return f"{data.node} refuses to {_verb(data)} {data.group} (epoch {data.epoch}): {data.reason}"


@say.register
def _(data: hands.ResourceStarted) -> str:
    if data.adopted:
        return f"{data.group}/{data.resource} was found running on {data.node} and left alone"
    return f"{data.group}/{data.resource} started on {data.node} in {seconds(data.took)}"


@say.register
def _(data: hands.ResourceStopped) -> str:
    verb = "was killed" if data.killed else "stopped"
    screen = f"; its last screen is {data.screenshot}" if data.screenshot else ""
    return f"{data.group}/{data.resource} {verb} on {data.node} in {seconds(data.took)}{screen}"


@say.register
def _(data: hands.ResourceFailed) -> str:
    return f"{data.action} of {data.group}/{data.resource} on {data.node} failed: {data.reason}"


@say.register
def _(data: hands.GroupStarted) -> str:
    return f"All of {data.group} started on {data.node} in {seconds(data.took)}"


@say.register
def _(data: hands.GroupVerified) -> str:
    if not data.checks:
        return f"{data.group} is started on {data.node}; no check has shown that it answers"
    return (
        f"{data.group} answers on {data.node}: {number(data.checks, 'check')} passed "
        f"after {seconds(data.took)}"
    )


@say.register
def _(data: hands.GroupStopped) -> str:
    if data.killed:
        killed = f"{', '.join(data.killed)} had to be killed"
        return f"All of {data.group} stopped on {data.node} in {seconds(data.took)}, but {killed}"
    if data.confirmed:
        return f"{data.node} confirms that no part of {data.group} is running there"
    return f"All of {data.group} stopped cleanly on {data.node} in {seconds(data.took)}"


@say.register
def _(data: hands.MigrationStep) -> str:
    guest = f"the guest of {data.group}"
    if data.step == "ready":
        return f"{data.node} is ready to receive {guest} from {data.peer}"
    if data.step == "sent":
        return f"{data.node} sent {guest} to {data.peer} in {seconds(data.took)}"
    return f"{data.node} no longer awaits {guest} from {data.peer}: {data.reason}"


@say.register
def _(data: hands.RecoveryStarted) -> str:
    if (step := _GUEST_STEPS.get(data.rule)) is not None:
        return f"{data.group}/{data.resource} still fails on {data.node}, so its guest is {step}"
    if data.rule == Rule.PLANNED_RESTART:
        return f"{data.group}/{data.resource} is restarted on {data.node}, as planned"
    verb = "reset" if data.rule == Rule.RESET_HUNG_GUEST else "restarted"
    wait = f" after {seconds(data.delay)}" if data.delay else ""
    why = f": {data.ended}" if data.ended else ""
    return (
        f"{data.group}/{data.resource} is {verb} on {data.node}{wait} "
        f"(attempt {data.attempt} of {data.attempts_allowed}){why}"
    )


@say.register
def _(data: hands.RecoverySucceeded) -> str:
    return f"{data.group}/{data.resource} is restored on {data.node} in {seconds(data.took)}"


@say.register
def _(data: hands.RecoveryExhausted) -> str:
    return f"{data.group}/{data.resource} cannot be restored on {data.node}: {data.reason}"


@say.register
def _(data: hands.RoleCommandFailed) -> str:
    return f"The role command of {data.group} ({data.role}) on {data.node} failed: {data.reason}"
