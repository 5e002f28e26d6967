"""When a rehearsal may run, is due or must give way, and what is kept of its result. Pure.

Times are seconds since 1970, because a schedule outlasts reboots.
"""

from collections.abc import Iterable, Mapping

import msgspec

from holdfast.codes import Code, SentCode
from holdfast.config.rehearsing import calm_time
from holdfast.recovery.core.state import Phase
from holdfast.structs import replace
from holdfast.timing import backoff
from holdfast.wire import Order, SignalSummary
from holdfast.wire.rehearsals import Result, Standing

DAY = 86_400.0
LONGEST_REASON = 200
MOST_UNTRIED = 48
MOST_LINES = 80
NO_LONGER = "it passed before, and cannot be rehearsed now: "


class History(msgspec.Struct, frozen=True, kw_only=True):
    """What a node stores of one group's rehearsals: no field may be renamed."""

    last: Standing = Standing()
    tries: int = 0
    """Scheduled attempts since the last pass or failure."""
    first_try: float = 0.0
    last_try: float = 0.0
    code: SentCode = msgspec.UNSET
    """What `last.overdue` says."""

    @property
    def not_repeatable(self) -> bool:
        """Whether the last pass was followed by a rehearsal that could not be carried out."""
        return Code.NOT_REPEATABLE.applies(self.code, self.last.overdue)


class Node(msgspec.Struct, frozen=True, kw_only=True):
    """What really happens on this node."""

    name: str
    phases: Mapping[str, Phase]
    """Of each group that may run here."""
    booting: str = ""
    leaving: str = ""


def refusal(node: Node, group: str) -> Result | None:
    """Why the node is no standby of the group."""
    phase = node.phases.get(group)
    if phase is None:
        return cannot(f"{node.name} is not among the nodes of {group}", "name one that is")
    if phase != "stopped":
        reason = f"{group} is {phase} on {node.name}"
        return cannot(reason, "rehearse on a node where it is stopped: see `holdfast status`")
    return None


def must_wait(node: Node) -> str:
    """The real work for which no rehearsal runs at present; empty: there is none."""
    if node.leaving:
        return node.leaving
    if node.booting:
        return f"{node.name} is booting"
    starting = (name for name, phase in node.phases.items() if phase in ("starting", "recovering"))
    return next((f"{name} is being started on {node.name}" for name in starting), "")


def preempted(node: Node, group: str) -> str:
    """Why the group's rehearsal must end now; empty: it goes on."""
    refused = refusal(node, group)
    return must_wait(node) or (refused.reason if refused else "")


def preempted_by(order: Order, group: str, boot: str, now: float) -> str:
    """Why an order ends the group's rehearsal; empty: it does not. `now` is monotonic."""
    if order.boot != boot or now > order.not_after or order.rearm:
        return ""
    if order.group == group or order.action in ("start", "receive"):
        return f"{order.node} was ordered to {order.action} {order.group}"
    return ""


def disturbs(signals: Iterable[SignalSummary], began: float) -> str:
    """Why a rehearsal must end for a resource of this node that it may have slowed down.

    `signals` are those of the node's own pulses. `began` is monotonic.
    """
    new = (one for one in signals if one.entity.startswith("resource/") and one.since >= began)
    return next((f"{one.entity} became {one.state} on {one.node} meanwhile" for one in new), "")


def is_due(history: History, every: float, now: float, up_for: float) -> bool:
    """Whether the schedule wants a rehearsal. `up_for`: seconds since recovery started.

    A stored time in the future delays nothing: the clock was wrong then, or is now.
    """
    if not every or up_for < calm_time(every):
        return False
    stands = history.last.outcome in ("passed", "failed") and not history.last.overdue
    if stands and 0 <= now - history.last.at < every:
        return False
    pause = backoff(calm_time(every), min(every, DAY), max(0, history.tries - 1))
    return not (history.tries and 0 <= now - history.last_try < pause)


def moved(history: History, step: float) -> History:
    """Return the history with its times corrected for a step of the wall clock."""
    last = history.last
    return replace(
        history,
        last=replace(
            last, at=last.at and last.at + step, passed_at=last.passed_at and last.passed_at + step
        ),
        first_try=history.first_try and history.first_try + step,
        last_try=history.last_try and history.last_try + step,
    )


def tried(history: History, now: float) -> History:
    """A scheduled attempt begins. It counts at once, since it may end in a crash."""
    first = history.first_try if history.tries else now
    return replace(history, tries=history.tries + 1, first_try=first, last_try=now)


def finished(
    history: History,
    result: Result,
    every: float,
    now: float,
    *,
    event: str | None = None,
    incident: str | None = None,
) -> History:
    """Add a result. One without a verdict replaces no pass, and a failure only if the service has
    answered: a service that reads no data can never pass."""
    last = history.last
    reason = f"{result.step}: {result.reason}" if result.outcome == "failed" else result.reason
    reason = head(reason, LONGEST_REASON)
    known = last.outcome == "passed" or (last.outcome == "failed" and result.answered_after is None)
    if result.outcome != "interrupted" and (result.outcome != "cannot" or not known):
        last = Standing(
            outcome=result.outcome,
            at=now,
            answered_after=result.answered_after,
            reason=reason,
            event=event,
            incident=incident,
            passed_at=now if result.outcome == "passed" else last.passed_at,
        )
    if result.outcome in ("passed", "failed"):
        return History(last=last)
    long = history.tries > 0 and now - history.first_try >= min(every, DAY)
    overdue = last.overdue if history.not_repeatable else reason * long
    if (last.outcome, result.outcome) == ("passed", "cannot") and event is not None:
        overdue = head(NO_LONGER + reason, LONGEST_REASON)
        history = replace(history, code=Code.NOT_REPEATABLE)
    return replace(history, last=replace(last, overdue=overdue))


def really_ran(history: History) -> History:
    """The group is active on this node, which disproves a failed rehearsal."""
    last = replace(history.last, overdue="")
    return History(last=last if last.outcome == "passed" else Standing(passed_at=last.passed_at))


def standing(history: History, every: float, *, running: bool) -> Standing | None:
    """For the pulse; None if there is nothing to say."""
    last = history.last
    if not (last.outcome or every or running):
        return None
    overdue = last.overdue if every or history.not_repeatable else ""
    return replace(last, running=running, every=every, overdue=overdue)


def cannot(reason: str, cure: str) -> Result:
    """The result of a rehearsal that says nothing about the standby."""
    return Result(outcome="cannot", reason=reason, cure=cure)


def interrupted(reason: str) -> Result:
    """The result of a rehearsal that was ended."""
    return Result(outcome="interrupted", reason=reason, cure="rehearse again")


def bounded(result: Result) -> Result:
    """The result with its texts cut, so that it fits into one message whatever a program wrote."""
    ran, answered = result.ran, result.answered_after
    log = [head(line, 1000) for line in result.log[-MOST_LINES:]]
    while len(msgspec.json.encode(log)) > 12_000:
        del log[0]
    return replace(
        result,
        answered_after=answered and round(answered, 3),
        step=head(result.step, 100),
        reason=head(result.reason, 1000),
        cure=head(result.cure, 1000),
        untried=[head(one, 200) for one in result.untried[:MOST_UNTRIED]],
        detail=head(result.detail, 2000),
        log=log,
        ran=ran and replace(ran, output=head(ran.output, 24_000)),
    )


def head(text: str, size: int) -> str:
    """The text, or its beginning and `…`, in at most `size` bytes of JSON."""
    text = text.encode(errors="replace").decode()
    while (needed := len(msgspec.json.encode(text)) - 2) > size:
        text = text[: min(len(text) * size // needed, len(text)) - 3] + "…"
    return text
