"""What maintenance and quarantine mean for a decision. Pure; docs/policies.md defines them.

Maintenance only takes decisions away. It proves nothing: whoever starts a group elsewhere still
needs the fence proof, and what was begun before it is finished under the same rules.
"""

from holdfast.events.policies import Scope
from holdfast.failover_decider.core.placement.placement import marked
from holdfast.failover_decider.core.rules.verdicts import Decision, Refusal, Verdict
from holdfast.failover_decider.core.state import GroupView, State
from holdfast.overrides import Mark
from holdfast.rules import Rule

BORNE: dict[Rule, tuple[Scope, ...]] = {
    Rule.OWNER_LEAVES: (Scope.NODE,),
    Rule.RESUMED_IN_MAINTENANCE: tuple(Scope),
}
"""Rules that apply although somebody works on that. Who shuts a host down wants it empty."""


def permitted(state: State, view: GroupView, verdict: Verdict) -> Verdict:
    """The verdict, or, where somebody works on what it is about, the refusal in its place.

    Nor is the group put into quarantine: what fails meanwhile may be the work.
    """
    mark = over(state, view)
    if mark is not None and mark.network and verdict and verdict.rule == Rule.OWNER_PROVEN_DEAD:
        mark = _narrower(state, view)  # silence means nothing now, but a proof does
    acts = isinstance(verdict, Decision) or (verdict is not None and verdict.quarantine)
    if mark is None or verdict is None or not acts or mark.scope in BORNE.get(verdict.rule, ()):
        return verdict
    reason = f"{mark.scope} {mark.name} is in maintenance: {mark.reason}"
    text = f"{verdict.rule} would apply, but {reason}"
    return Refusal(Rule.IN_MAINTENANCE, text, verdict.after, verdict.evidence)


def over(state: State, view: GroupView) -> Mark | None:
    """The maintenance that covers a group: its own, its owner's or the cluster's.

    Not that of an owner that is being drained: whoever empties a host wants its groups to live.
    """
    everywhere = marked(state, "maintenance", Scope.CLUSTER, state.cluster.cluster.name)
    return everywhere or _narrower(state, view)


def _narrower(state: State, view: GroupView) -> Mark | None:
    of_owner = marked(state, "maintenance", Scope.NODE, view.record.owner)
    return marked(state, "maintenance", Scope.GROUP, view.group) or (
        None if of_owner is None or of_owner.drained else of_owner
    )
