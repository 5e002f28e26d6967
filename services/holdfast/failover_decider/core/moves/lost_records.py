"""Handles ownership records that are lost, recreated or outdated.

Every order is stored before it is sent. So a recovery that knows a higher epoch proves the record
outdated, and nothing is started, stopped or fenced from it. If the reports of all nodes agree, the
record is rebuilt from them; otherwise an operator must act. If the whole bucket is lost, nothing is
decided until an operator has acted.
"""

from holdfast.events import Health, Layer
from holdfast.events.fields import service_entity
from holdfast.events.health import HealthSignal
from holdfast.failover_decider.core.messages import PrepareStreams
from holdfast.failover_decider.core.moves.writing import refuse, write
from holdfast.failover_decider.core.nodes import proofs
from holdfast.failover_decider.core.placement.placement import alive
from holdfast.failover_decider.core.rules import reports
from holdfast.failover_decider.core.rules.verdicts import Refusal
from holdfast.failover_decider.core.state import Cause, GroupView, NodeView, State
from holdfast.failover_decider.core.step import Step
from holdfast.ownership import OwnershipRecord, Phase
from holdfast.probes import ProbeName
from holdfast.rules import Rule
from holdfast.structs import replace

SETTLE = 2.0
"""Seconds in which the watch may still show the record that recovery knows already."""
STUCK = 20.0
"""Seconds after which a write is late for more than a change of the stream's leader."""
ON_ITS_WAY = ("starting", "stopping")
CURE = "see `The ownership records are lost` in `holdfast manual failures`"


def on_buckets_checked(step: Step, problem: str) -> None:
    """Signal that the buckets are not those that this cluster had, or are again."""
    state = step.state
    if not state.leading:
        return
    if problem == state.buckets_lost:
        step.state = replace(state, buckets_checked=True)
        return
    signal = step.emit(
        HealthSignal(
            layer=Layer.STORAGE,
            node=state.place,
            observer=state.place,
            probe=ProbeName.RECORDS,
            state=Health.FAILED if problem else Health.OK,
            previous=Health.OK if problem else Health.FAILED,
            reason=problem or "the buckets of the records are intact",
        ),
        service_entity(state.place, "failover_decider"),
        state.buckets_signal,
    )
    kept = signal if problem else None
    step.state = replace(state, buckets_checked=True, buckets_lost=problem, buckets_signal=kept)


def forbids(step: Step, view: GroupView) -> bool:
    """Whether the buckets are lost: what would be read or written there means nothing."""
    lost, signal = step.state.buckets_lost, step.state.buckets_signal
    if lost and signal is not None:
        refuse(step, view, Refusal(Rule.BUCKETS_LOST, lost, signal, [signal.cause]))
    return bool(lost)


def report_if_stuck(step: Step, view: GroupView) -> None:
    """Nothing comes of a decision that is not stored: say so once, and look at the buckets."""
    if view.writing is None or step.now - view.writing_since <= STUCK:
        return
    intent = view.writing.intent
    after = view.done or (Cause(intent.incident, intent.cause) if intent else step.state.election)
    reason = (
        f"what is decided is not stored: no compare-and-set on revision {view.revision} has "
        f"succeeded for {STUCK:g} s, and no newer record is seen; {CURE}"
    )
    if after is not None and view.refused[0] != Rule.RECORD_NOT_STORED:
        refuse(step, view, Refusal(Rule.RECORD_NOT_STORED, reason, after))
        step.do(PrepareStreams())


def see_to(step: Step, view: GroupView) -> bool:
    """Whether recovery contradicts the record: then nothing else is done with the group."""
    state = step.state
    if not reports.above(state, view):
        return False
    after = _cause(state, view)
    since = max(view.phase_since, state.leading_since)
    if after is None or step.now - since < SETTLE or not state.buckets_checked:
        return True
    record, obstacle = _rebuilt(state, view, step.now)
    contradiction = reports.contradiction(state, view)
    if record is None:
        text = f"{contradiction}: {obstacle}; {CURE}"
        refuse(step, view, Refusal(Rule.RECORD_LOST, text, after, [after.cause]))
        return True
    now = f"{record.owner} runs it" if record.owner else "no node runs it"
    text = (
        f"{contradiction}. All its nodes were heard, and {now}: "
        "the record is rebuilt from their reports"
    )
    refuse(step, view, Refusal(Rule.RECORD_REBUILT, text, after, [after.cause]))
    write(step, replace(step.group(view.group), done=after), record)
    return True


def _cause(state: State, view: GroupView) -> Cause | None:
    """The event of a report that contradicts; failing that, what greeted its node."""
    for node, report in reports.above(state, view):
        if report.event and report.incident:
            return Cause(report.incident, report.event)
        if node.seen is not None:
            return node.seen
    return state.election


def _rebuilt(state: State, view: GroupView, now: float) -> tuple[OwnershipRecord | None, str]:
    """The record that follows from the reports of all nodes; or what keeps it from being made."""
    by_node = {node.node: report for node, report in reports.of_group(state, view.group)}
    running: list[NodeView] = []
    for name in dict.fromkeys([*state.cluster.groups[view.group].nodes, *by_node]):
        node = state.nodes[name]
        if proofs.is_off(node.proof):
            continue
        heard = alive(state, node, now) and now - node.recovery_heard < state.timing.ttl
        if name not in by_node or not heard:
            return None, f"recovery on {name} does not say what it runs"
        if by_node[name].state in ON_ITS_WAY:
            return None, f"it is {by_node[name].state} on {name}"
        if by_node[name].state != "stopped":
            running.append(node)
    if len(running) > 1:
        return None, f"{' and '.join(node.node for node in running)} may run it"
    epoch = max(report.epoch for report in by_node.values())
    fresh = OwnershipRecord(group=view.group, epoch=epoch)
    if not running:
        return fresh, ""
    (owner,) = running
    return replace(fresh, owner=owner.node, boot=owner.boot, phase=Phase.ACTIVE), ""
