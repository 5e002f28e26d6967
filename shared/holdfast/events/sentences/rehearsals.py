"""Sentences about rehearsals."""

from holdfast.events import rehearsals
from holdfast.events.sentences.words import say, seconds


@say.register
def _(data: rehearsals.RehearsalStarted) -> str:
    why = ", on its schedule" if data.trigger == "schedule" else ""
    return f"{data.node} rehearses {data.group}{why}"


@say.register
def _(data: rehearsals.RehearsalFinished) -> str:
    which = f"The rehearsal of {data.group} on {data.node}"
    if data.outcome == "passed":
        return f"{which} passed: it answered after {seconds(data.answered_after or data.took)}"
    if data.outcome == "failed":
        return f"{which} failed at `{data.step}`: {data.reason}"
    if data.outcome == "cannot":
        return f"{data.group} cannot be rehearsed on {data.node}: {data.reason}"
    return f"{which} was interrupted: {data.reason}"
