"""The findings for which a planned move is refused before anything is stopped.

A move is planned if the group serves and could stay where it is. So is the start of a stopped group
away from a node that is still there. Failovers, shutdowns and moves off a failing host do not ask
here.
"""

from collections.abc import Iterator

import msgspec
from msgspec import UNSET

from holdfast.codes import Code
from holdfast.events.ownership import MoveKind
from holdfast.failover_decider.core.placement import layers
from holdfast.failover_decider.core.placement.placement import Choice, alive, choose
from holdfast.failover_decider.core.placement.redundancy import placed_on
from holdfast.failover_decider.core.rules import live, volumes
from holdfast.failover_decider.core.rules.verdicts import Decision, Refusal
from holdfast.failover_decider.core.state import Cause, GroupView, NodeView, State
from holdfast.kinds.adoptable import stays_behind
from holdfast.ownership import Phase
from holdfast.probes import ProbeName
from holdfast.rules import Rule
from holdfast.structs import replace


class Blocker(msgspec.Struct, frozen=True):
    """A finding that speaks against one move. Its text ends with the remedy."""

    code: Code
    text: str


def _against_leaving(
    state: State, group: str, source: NodeView, *, migrates: bool = False
) -> Iterator[Blocker]:
    """Yield what speaks against moving the group off a node, wherever it goes."""
    report = source.report(group)
    for resource, data in report.local_data.items() if report else ():
        # A live migration carries the guest's firmware state along.
        if not (migrates and Code.GUEST_STATE_STAYS.applies(UNSET, data)):
            yield Blocker(Code.DATA_STAYS, stays_behind(group, resource, data))
            break
    for signal in layers.signals_for(state, source, group):
        if signal.probe == ProbeName.LEFT_DOWN:
            text = f"a move would start a service that is down on {source.node}: {signal.reason}"
            yield Blocker(Code.LEFT_DOWN, text)
            break


def _against_arriving(group: str, target: NodeView) -> Iterator[Blocker]:
    """Yield what speaks against moving the group to a node."""
    if (report := target.report(group)) is None:
        return
    if report.rehearsal and report.rehearsal.outcome == "failed":
        text = (
            f"the last rehearsal of {group} on {target.node} failed: {report.rehearsal.reason}; "
            f"correct that, and repeat `holdfast rehearse {group} --on {target.node}`"
        )
        yield Blocker(Code.REHEARSAL_FAILED, text)
    if report.id_conflict:
        yield Blocker(Code.IDS_DIFFER, report.id_conflict)


def find(state: State, view: GroupView, target: str, *, offline: bool = False) -> list[Blocker]:
    """Return what speaks against moving the group, and the groups that follow it, to a node."""
    found = list(_of_group(state, view, target, offline=offline))
    for follower in _followers(state, view.group):
        follows = f"{follower.group} would have to follow {view.group}, but "
        found += [
            replace(blocker, text=follows + blocker.text)
            for blocker in _of_group(state, follower, target, offline=False)
        ]
    return found


def _of_group(state: State, view: GroupView, target: str, *, offline: bool) -> Iterator[Blocker]:
    source = view.record.owner
    if source is None or source == target or not _serves(state, view):
        return
    owner, migrates = state.nodes[source], live.is_live(state, view.group) and not offline
    yield from _against_leaving(state, view.group, owner, migrates=migrates)
    if (report := owner.report(view.group)) and report.jobs:
        text = f"a move would leave a job without the data of {view.group}: {report.jobs}"
        yield Blocker(Code.JOB_STAYS, text)
    yield from _against_arriving(view.group, state.nodes[target])


def of_start(state: State, view: GroupView, target: str, now: float) -> list[Blocker]:
    """Return what speaks against starting a stopped group on another node than its last one."""
    home = _home_of_stopped(state, view)
    if home is None or home.node == target or not alive(state, home, now):
        return []
    arriving = _against_arriving(view.group, state.nodes[target])
    return [*_against_leaving(state, view.group, home), *arriving]


def home_with_data(state: State, view: GroupView) -> str | None:
    """Return the node on which a stopped group ran last, if data of the group has stayed there."""
    home = _home_of_stopped(state, view)
    report = home.report(view.group) if home else None
    return view.record.home if report and report.local_data else None


def _home_of_stopped(state: State, view: GroupView) -> NodeView | None:
    """Return the last node of a group that was stopped on purpose, if it may return there."""
    home, stopped = view.record.home or "", view.record.ordered_down
    return state.nodes[home] if stopped and home in state.cluster.groups[view.group].nodes else None


def _serves(state: State, view: GroupView) -> bool:
    """Return whether the group has something to lose. If not, a switchover is a failover."""
    owner = state.nodes.get(view.record.owner or "")
    report = owner.report(view.group) if owner else None
    if owner is None or report is None or view.record.phase != Phase.ACTIVE:
        return False
    down = report.state in ("failed", "unknown") or report.unserved
    return not (down or owner.suspicion or volumes.unusable(state, view.group, owner))


def _followers(state: State, group: str) -> list[GroupView]:
    """Return the active groups that stay together with this one, directly or through others."""
    names = [group]
    for leader in names:  # grows by each follower
        names += [
            name
            for name, policy in state.cluster.groups.items()
            if leader in policy.together_with and name not in names
            if state.groups[name].record.phase == Phase.ACTIVE
        ]
    return [state.groups[name] for name in names[1:]]


def choose_target(
    state: State,
    view: GroupView,
    now: float,
    tried: list[str],
    wanted: str | None = None,
    *,
    offline: bool = False,
) -> tuple[Choice, list[Blocker]]:
    """Choose the target of a planned move. It has blockers only if no other node is without."""

    def not_live(node: NodeView) -> str:
        return "" if offline else live.not_live(state, view, now, node)

    def blocked(node: NodeView) -> str:
        found = find(state, view, node.node, offline=offline)
        return not_live(node) or (found[0].text if found else "")

    best = choose(state, view.group, now, tried, wanted, orderly=True, against=not_live)
    found = find(state, view, best.target, offline=offline) if best.target else []
    if found and wanted is None:
        other = choose(state, view.group, now, tried, orderly=True, against=blocked)
        if other.target not in (None, view.record.owner):
            return other, []
    return best, found


def explain(found: list[Blocker], command: str) -> str:
    """Name each finding with its remedy, and then the command that overrides them all."""
    return f"{'. Also, '.join(one.text for one in found)}. To move anyway, run `{command} --force`"


def refuse(
    rule: Rule,
    view: GroupView,
    choice: Choice,
    found: list[Blocker],
    after: Cause,
    *,
    offline: bool = False,
) -> Refusal:
    """Return the refusal of a move or a start that has blockers."""
    command = f"holdfast switchover {view.group} --to {choice.target}" + " --offline" * offline
    if rule is Rule.OPERATOR_START:
        command = f"holdfast start {view.group} --on {choice.target}"
    return Refusal(rule, explain(found, command), after, code=found[0].code.value)


def of_node(
    state: State, node: str, now: float, *, offline: bool = False
) -> dict[str, list[Blocker]]:
    """Return, by group, what would be found if the node's groups left one after the other."""
    found = {}
    for view in [one for one in state.groups.values() if one.record.owner == node]:
        if view.record.phase == Phase.ACTIVE:
            here = [view.record.boot or ""]
            choice, found[view.group] = choose_target(state, view, now, here, offline=offline)
            if choice.target is not None and not found[view.group]:  # it takes room there
                moved = placed_on(view, choice.target)
                state = replace(state, groups={**state.groups, view.group: moved})
    return {group: blockers for group, blockers in found.items() if blockers}


def has_findings(state: State, view: GroupView) -> bool:
    """Return whether a move of the group to any of its nodes would be refused."""
    return any(find(state, view, node) for node in state.cluster.groups[view.group].nodes)


def exempt_followers(state: State, view: GroupView, decision: Decision) -> dict[str, int]:
    """Return the epoch of each follower that goes along with this move in spite of its findings.

    A planned move has been checked for its followers, so this one is forced or is an emergency.
    """
    if decision.kind in (MoveKind.START, MoveKind.STOP):
        return {} if decision.by_operator else view.record.exempt_followers or {}
    followers = _followers(state, view.group)
    return {one.group: one.record.epoch for one in followers if has_findings(state, one)}


def is_exempt(state: State, view: GroupView) -> bool:
    """Return whether the group follows one that has moved in spite of this group's findings."""
    records = (state.groups[name].record for name in state.cluster.groups[view.group].together_with)
    return any((one.exempt_followers or {}).get(view.group) == view.record.epoch for one in records)
