"""Before a group is stopped for a move, recovery at both ends is asked whether the move can work.

The target may lack a program. The owner may lack the one that stops the group, or something there
may hold a file system. After a refusal nothing is stopped. A failover never waits for the owner.
"""

from holdfast.failover_decider.core.messages import PreflightDone, RunPreflight
from holdfast.failover_decider.core.rules import live
from holdfast.failover_decider.core.rules.verdicts import ORDERLY, Decision, Refusal, Verdict
from holdfast.failover_decider.core.state import GroupView, NodeView, Preflight, State
from holdfast.failover_decider.core.step import Step
from holdfast.ownership import Phase
from holdfast.rules import Rule
from holdfast.structs import replace
from holdfast.wire import PreflightReply

ANSWER_WITHIN = 5.0
"""Seconds; then the move goes on without an answer."""


def asked_first(step: Step, view: GroupView, verdict: Verdict) -> Verdict:
    """The verdict, once the preflights are done; None while their replies are on their way."""
    if not isinstance(verdict, Decision) or verdict.phase != Phase.STOPPING:
        return verdict
    if not verdict.target:
        return _disabling(step, view, verdict) if verdict.by_file else verdict
    if live.postponed(view, verdict, step.now):
        return None
    orderly = verdict.kind in ORDERLY
    owner = view.record.owner if orderly else None
    waits = False
    for name in dict.fromkeys(filter(None, [owner, verdict.target])):
        waits |= _ask(step, view.group, step.node(name))
    if waits:
        if view.refused[0] == Rule.NO_OTHER_NODE:  # there is one now, so no person is needed
            step.set_group(replace(step.group(view.group), refused=("", "")))
        return None
    if owner is not None and (why := unstoppable(step.state, view, step.now)):
        return Refusal(verdict.rule, why, verdict.after, verdict.evidence)
    return live.refusal(step.state, view, verdict, step.now) or verdict


def unstoppable(state: State, view: GroupView, now: float) -> str:
    """Why its owner could not stop it in order, as its recovery said just now; or nothing."""
    owner = state.nodes.get(view.record.owner or "")
    preflight = view.preflight(owner, now) if owner is not None else None
    if owner is None or preflight is None or not preflight.unable:
        return ""
    return f"it could not be stopped on {owner.node}, so nothing is touched: {preflight.unable}"[
        :1000
    ]


def held(state: State, view: GroupView, now: float) -> str:
    """Why the stop of a group that serves would fail at a file system; or nothing."""
    owner = state.nodes.get(view.record.owner or "")
    preflight = view.preflight(owner, now) if owner is not None else None
    if preflight is None or not preflight.held or view.record.phase != Phase.ACTIVE:
        return ""
    return (
        f"it could not be stopped on {view.record.owner}, so nothing is touched: "
        f"{preflight.held[:700]}. `holdfast stop {view.group} --force` tries it anyway, and may "
        "get the host fenced"
    )


def on_preflight_done(step: Step, done: PreflightDone) -> None:
    """A preflight's reply: the newest report of the group, and whether it could run."""
    view, node = step.state.groups.get(done.group), step.state.nodes.get(done.node)
    if view is None or node is None or node.boot != done.boot:
        return
    reply = done.reply
    said = reply or PreflightReply()
    preflight = Preflight(
        done.boot,
        step.now,
        answered=True,
        unable=said.unable,
        held=said.held,
        not_live=said.not_live or "",
    )
    preflights = {**view.preflights, done.node: preflight}
    if said.pending:  # a move that still wants the answer asks again
        del preflights[done.node]
    step.set_group(replace(view, preflights=preflights))
    if reply is not None and reply.report is not None and node.recovery is not None:
        others = [one for one in node.recovery.groups if one.group != done.group]
        recovery = replace(node.recovery, groups=[*others, reply.report])
        step.set_node(replace(node, recovery=recovery))


def _disabling(step: Step, view: GroupView, stop: Decision) -> Verdict:
    """The stop that the cluster file calls for can wait until nothing holds a file system."""
    if _ask(step, view.group, step.node(view.record.owner or "")):
        return None
    why = held(step.state, view, step.now)
    return Refusal(stop.rule, why, stop.after, stop.evidence) if why else stop


def _ask(step: Step, group: str, node: NodeView) -> bool:
    """Whether its answer is to be waited for."""
    if node.boot is None or node.recovery is None:
        return False
    view = step.group(group)
    known = view.preflight(node, step.now)
    if known is not None:
        return not known.answered and step.now - known.at < ANSWER_WITHIN
    preflight = Preflight(node.boot, step.now)
    step.set_group(replace(view, preflights={**view.preflights, node.node: preflight}))
    step.do(RunPreflight(group, node.node, node.boot))
    return True
