"""An operator's signed requests about a node: `holdfast fence confirm` and `fence allow`.

The event holds the signed text and the signature, so the event log proves the request. Only the
leader that received it knows it: after a change of leader the operator checks and asks again.

`confirm` is a fence proof. It counts only for a boot that has been silent for a ttl, and a majority
must still revoke its lease: an operator who is wrong about a live node is refused.
"""

from holdfast.codes import Code, Coded, code_of
from holdfast.events.fields import node_entity
from holdfast.events.ownership import DecisionRefused
from holdfast.events.system import OperatorRequest
from holdfast.failover_decider.core.messages import Answer, FenceAsked
from holdfast.failover_decider.core.nodes import fencing
from holdfast.failover_decider.core.nodes.restraint import restraint
from holdfast.failover_decider.core.state import NodeView
from holdfast.failover_decider.core.step import Step
from holdfast.keys.confirmation import text
from holdfast.rules import Rule
from holdfast.structs import replace
from holdfast.wire import Begun, FenceRequest, LeaseExpired, OperatorConfirmation, Refused

_RULES = {"confirm": Rule.OPERATOR_CONFIRM, "allow": Rule.OPERATOR_ALLOW}


def on_fence_asked(step: Step, asked: FenceAsked) -> None:
    """Take an operator's request, or say why it is not taken."""
    request = asked.request
    view = step.state.nodes.get(request.node)
    if not step.state.leading or view is None:
        unknown = f"there is no node {request.node} in the cluster file"
        reason = (
            unknown if step.state.leading else "this decider is no longer the leader: try again"
        )
        step.do(Answer(asked.number, Refused(reason=reason)))
        return
    root = step.emit(
        OperatorRequest(
            operator=request.operator,
            request=f"fence {request.action}",
            arguments={"node": request.node, "boot": request.boot, "key": request.key},
            signed=text(request, step.state.cluster.cluster.name),
            signature=request.signature,
        ),
        node_entity(request.node),
    )
    if _frees_its_lease(view, request):
        step.set_node(replace(view, off=request.boot))
        step.do(Answer(asked.number, Begun(incident=root.incident, target=None)))
        return
    if reason := _against(step, view, request):
        rule = _RULES[request.action]
        refused = DecisionRefused(group=None, node=view.node, rule=rule, reason=reason)
        step.emit(refused, node_entity(view.node), root)
        step.do(Answer(asked.number, Refused(reason=reason, code=code_of(reason))))
        return
    assert view.suspicion is not None
    if request.action == "allow":
        step.set_suspicion(view.node, replace(view.suspicion, allowed=True))
    else:
        proof = OperatorConfirmation(
            node=view.node,
            boot=request.boot,
            operator=request.operator,
            key=request.key,
            event=root.cause,
        )
        step.set_suspicion(view.node, replace(view.suspicion, proof=proof, proof_cause=root))
    step.do(Answer(asked.number, Begun(incident=root.incident, target=None)))
    fencing.on_tick(step)


def _frees_its_lease(view: NodeView, request: FenceRequest) -> bool:
    """Whether the request is about the earlier boot for which voters keep a living node's lease."""
    recovery = view.recovery
    kept_for = recovery.lease_kept_for if recovery is not None and not recovery.lease_valid else ""
    return request.action == "confirm" and bool(kept_for) and kept_for == request.boot


def _against(step: Step, view: NodeView, request: FenceRequest) -> str:
    """Why the request does not count; empty if it does."""
    suspicion = view.suspicion
    if request.boot != view.boot:
        return (
            f"the confirmation is for boot {request.boot}, but the last known boot is "
            f"{view.boot or 'none'}"
        )
    if suspicion is None:
        return "it is alive, and no fencing is pending"
    if suspicion.proof is not None and not isinstance(suspicion.proof, LeaseExpired):
        return Coded("it is proven off already", Code.NEEDLESS)
    if request.action == "allow":
        held = fencing.wanted_off(step.state, view.node) and restraint(step.state, view, step.now)
        return "" if held else "no order to switch it off is held back"
    silent = step.now - view.heard
    if suspicion.recovery_only or silent < step.state.timing.ttl:
        return (
            f"its last pulse came {silent:.1f} s ago: switch it off first, and confirm when it has "
            f"been silent for {step.state.timing.ttl:g} s"
        )
    if _votes(step, view):
        return (
            "its voter still answers, so the machine is running: start Holdfast's other services "
            "there, or switch it off and confirm again"
        )
    return ""


def _votes(step: Step, view: NodeView) -> bool:
    """Return whether the silent node's voter answers. A newcomer's voter would prove nothing."""
    state, heard = step.state, step.state.voters_heard.get(view.node)
    recent = heard is not None and step.now - heard < state.timing.leader_ttl
    return recent and view.newcomer is None
