"""Rules for a group whose owner has shut down or rebooted.

After a reboot the boot that the record names is over (`nodes/boots.py`), with all that it ran. The
new boot was never ordered to start the group, or the record would say so. But the machine may have
started something by itself, and only its recovery can tell: the report `stopped` is the proof.
Without that report in time, the new boot is ordered to stop the group. From there it is an ordinary
stop, which is confirmed, fails, or ends in fencing.
"""

from holdfast.events.ownership import MoveKind
from holdfast.failover_decider.core.nodes.silence import booting, leaves, stopped_with_it
from holdfast.failover_decider.core.placement import constraints
from holdfast.failover_decider.core.placement.placement import Choice, alive, choose
from holdfast.failover_decider.core.rules import live, maintenance, reports
from holdfast.failover_decider.core.rules.verdicts import (
    Decision,
    Refusal,
    Verdict,
    chosen,
    current_report,
    onward,
    owner_of,
    why_down,
)
from holdfast.failover_decider.core.state import Cause, GroupView, NodeView, State
from holdfast.ownership import OwnershipRecord, Phase
from holdfast.rules import Rule
from holdfast.structs import replace

RECOVERY_START = 20.0
"""Seconds that recovery may come up later than the monitor when a machine boots. What runs then is
nothing of ours; to wait costs less than to switch off a machine that is about to answer."""
JUST_CALLED_OFF = 30.0
"""Seconds for which a migration that was called off is not tried again for a shutdown."""


def rebooted(owner: NodeView, record: OwnershipRecord) -> bool:
    """Whether the boot that the record names is over, since the node runs another one."""
    return owner.boot not in (None, record.boot)


def confirmed(owner: NodeView, group: str) -> bool:
    """Whether recovery in the known boot reports that the group is stopped."""
    report = owner.report(group)
    return report is not None and report.state == "stopped"


def reboot_unconfirmed(state: State, view: GroupView, now: float) -> Verdict:
    """The owner runs a new boot, of which nobody confirms that the group is stopped there."""
    owner = owner_of(state, view)
    reason = unconfirmed(state, view, now)
    suspicion = owner.suspicion
    after = suspicion.cause if suspicion is not None else owner.seen
    if after is None:
        return None
    if not reason:
        return owner_booting(state, view, now, after)
    kind, choice = onward(state, view, now)
    return Decision(
        rule=Rule.REBOOT_UNCONFIRMED,
        kind=kind,
        phase=Phase.STOPPING,
        target=choice.target,
        boot=owner.boot,
        after=after,
        evidence=[after.cause],
        alternatives=choice.alternatives,
    )


def owner_booting(state: State, view: GroupView, now: float, after: Cause) -> Refusal | None:
    """The owner's new boot is slow, and cannot confirm yet that the group is stopped there."""
    owner = owner_of(state, view)
    waits = booting(owner, now)
    if not (waits and rebooted(owner, view.record)) or now - owner.boot_since < state.timing.ttl:
        return None
    return Refusal(Rule.OWNER_BOOTING, f"{owner.node} is booting: {waits}", after)


def unconfirmed(state: State, view: GroupView, now: float) -> str:
    """Why recovery in the new boot is waited for no longer; empty while it is."""
    owner = owner_of(state, view)
    if not rebooted(owner, view.record) or confirmed(owner, view.group) or booting(owner, now):
        return ""
    ttl = state.timing.ttl
    allowed = ttl if owner.recovery_heard else max(ttl, RECOVERY_START)
    if owner.suspicion is None and now - owner.boot_since < allowed:
        return ""
    report = owner.report(view.group)
    reported = f"recovery reports it as {report.state}" if report else "recovery does not report it"
    silent = ", and it is silent" if owner.suspicion is not None else ""
    return (
        f"{owner.node} runs boot {owner.boot}, {reported}{silent}: "
        "it is to be stopped there before it starts anywhere"
    )


def owner_leaves(state: State, view: GroupView, now: float) -> Verdict:
    """The owner's machine shuts down, and the group was stopped there: start it elsewhere, at once.

    If nobody may run it, it is held without an owner: then no silence of that machine is asked
    about, whoever leads by then, and the group starts as soon as it can.
    """
    owner, record = owner_of(state, view), view.record
    after = _cause_of(state, view)
    if not stopped_with_it(owner, record) or after is None:
        return None
    nobody, kind = Choice(target=None, alternatives=[]), MoveKind.SWITCHOVER
    if record.ordered_down:
        down = chosen(Rule.OWNER_LEAVES, MoveKind.STOP, Phase.HELD, nobody, after)
        return replace(down, reason=why_down(view))
    missing = constraints.missing(state, view.group)
    waits = constraints.waits_for(missing) if missing else reports.runs_somewhere(state, view, now)
    choice = choose(state, view.group, now, [], orderly=alive(state, owner, now))
    if waits or choice.target is None:
        why = f"{owner.node} was shut down; {waits or choice.nobody()}"
        return replace(chosen(Rule.OWNER_LEAVES, kind, Phase.HELD, nobody, after), reason=why)
    return chosen(Rule.OWNER_LEAVES, kind, Phase.STARTING, choice, after)


def guest_leaves(state: State, view: GroupView, now: float) -> Verdict:
    """The owner's machine shuts down, and keeps a live guest running for its migration.

    The machine cannot wait, so a guest that cannot migrate is stopped and moved at once.
    """
    owner = owner_of(state, view)
    if not leaves(owner) or not live.is_live(state, view.group):
        return None
    report, after = current_report(state, view, now), _cause_of(state, view)
    if report is None or after is None or report.state != "active":
        return None
    last = view.record.last_migration
    failed = last and last.called_off and now - view.phase_since < JUST_CALLED_OFF
    against = live.against(state, view, now)
    choice = choose(state, view.group, now, [], orderly=True, against=against)
    offline = bool(failed or choice.target is None or against(owner))
    if offline:
        choice = choose(state, view.group, now, [], orderly=True)
    move = chosen(Rule.OWNER_LEAVES, MoveKind.SWITCHOVER, Phase.STOPPING, choice, after)
    return replace(move, offline=offline)


def resumed_in_maintenance(state: State, view: GroupView, now: float) -> Verdict:
    """Somebody works on it, and the end of a lease, or a reboot, stopped it: it starts again there.

    To work on a network or a host is no reason to leave it down; to run it elsewhere would be a
    decision about it, and what somebody stopped by hand is his.
    """
    owner, record = owner_of(state, view), view.record
    report, after = owner.report(view.group), _cause_of(state, view)
    if maintenance.over(state, view) is None or record.ordered_down or after is None:
        return None
    if report is None or not report.resumable or owner.seen is None:
        return None
    if not rebooted(owner, record) and report.epoch != record.epoch:
        return None
    if constraints.missing(state, view.group) or reports.runs_somewhere(state, view, now):
        return None
    choice = choose(state, view.group, now, [], wanted=owner.node, home=owner.node)
    if choice.target != owner.node:
        return None
    return chosen(Rule.RESUMED_IN_MAINTENANCE, MoveKind.START, Phase.STARTING, choice, after)


def _cause_of(state: State, view: GroupView) -> Cause | None:
    """The event behind the owner's report; failing that, the one that greeted it."""
    owner = owner_of(state, view)
    report = owner.report(view.group)
    if report is not None and report.event and report.incident:
        return Cause(report.incident, report.event)
    return owner.seen or state.election
