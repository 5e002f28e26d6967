"""Sentences about decisions, fences, leases and who owns what."""

from holdfast.events import ownership
from holdfast.events.sentences.words import number, say, seconds

_MOVES = {
    "start": ("start", "start"),
    "stop": ("stop", "stop"),
    "failover": ("fail over", "failover"),
    "relocate": ("relocate", "relocation"),
    "switchover": ("switch over", "switchover"),
    "failback": ("fail back", "failback"),
}
"""Verb and noun of every kind of move."""


@say.register
def _(data: ownership.LeaderElected) -> str:
    return f"{data.leader} leads from now on (term {data.term}, {number(len(data.votes), 'vote')})"


@say.register
def _(data: ownership.LeaderLost) -> str:
    return f"{data.leader} no longer leads (term {data.term}): {data.reason}"


@say.register
def _(data: ownership.DecisionMade) -> str:
    verb, _ = _MOVES[data.kind]
    if data.kind == "stop":
        where = f"stop {data.group} on {data.source}" if data.source else f"keep {data.group} down"
        return f"Decided to {where}"
    if data.target is None:
        return f"Decided to take {data.group} from {data.source}; no other node can run it now"
    where = f"on {data.target}" if data.source is None else f"from {data.source} to {data.target}"
    where += " by live migration" if data.live else ""
    where += f" in spite of {', '.join(data.despite)}" if data.despite else ""
    return f"Decided to {verb} {data.group} {where} (epoch {data.epoch})"


@say.register
def _(data: ownership.DecisionRefused) -> str:
    about = f" for {data.group or data.node}" if data.group or data.node else ""
    return f"Decided to do nothing{about}: {data.reason}"


@say.register
def _(data: ownership.FenceStarted) -> str:
    return (
        f"{data.agent} is asked whether {data.node} is off"
        if data.action == "status"
        else f"{data.agent} is told to switch {data.node} {data.action}"
    )


@say.register
def _(data: ownership.FenceFinished) -> str:
    answers = {
        "off": f"{data.node} is off",
        "on": f"{data.node} is on",
        "timeout": f"no answer about {data.node}",
    }
    answer = answers.get(data.outcome, f"{data.action} of {data.node} {data.outcome}")
    detail = f" ({data.detail})" if data.detail else ""
    return f"{data.agent} after {seconds(data.took)}: {answer}{detail}"


@say.register
def _(data: ownership.LeaseRevoked) -> str:
    return (
        f"The lease of {data.node} is revoked for good (term {data.term}, "
        f"{number(len(data.votes), 'vote')}); proof: {data.proof}"
    )


@say.register
def _(data: ownership.OwnershipChanged) -> str:
    return f"{data.group} is recorded: {data.phase}, {data.owner or 'no owner'}, epoch {data.epoch}"


@say.register
def _(data: ownership.OrderSent) -> str:
    what = f"what it has received of {data.group}" if data.action == "discard" else data.group
    return f"{data.node} is ordered to {data.action} {what} (epoch {data.epoch})"


@say.register
def _(data: ownership.MoveCompleted) -> str:
    _, noun = _MOVES[data.kind]
    took = f"the {noun} took {seconds(data.total)}"
    if isinstance(data.pause, float):
        took = f"the live {noun} took {seconds(data.total)}, with a pause of {seconds(data.pause)}"
    if data.failing:
        failing = ", ".join(data.failing)
        return f"{data.group} runs on {data.node}, but {failing} did not come up; {took}"
    done = "is stopped" if data.kind == "stop" else "runs"
    return f"{data.group} {done} on {data.node}; {took}"


@say.register
def _(data: ownership.MoveFailed) -> str:
    _, noun = _MOVES[data.kind]
    if data.runs_on:
        return f"{data.group} stays on {data.node}: {data.reason}"
    return f"The {noun} of {data.group} failed on {data.node} at {data.step}: {data.reason}"


@say.register
def _(data: ownership.GroupHeld) -> str:
    if data.ordered:
        return f"{data.group} is stopped, as ordered: {data.reason}"
    if data.passing:
        return f"{data.group} waits: {data.reason}"
    return f"{data.group} stays down: {data.reason}"
