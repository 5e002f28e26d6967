"""Writes ownership records by compare-and-set, and repairs those that cannot be true.

A decision is logged first, then stored; only a stored intent has side effects.

A defect or an attacker may write nonsense into the bucket, and compare-and-set against the known
revision would then fail for ever. So the leader remembers the bad revision and writes the previous
record over it. That is no decision, and has no event.
"""

import msgspec

from holdfast.bus import subjects
from holdfast.events.fields import group_entity
from holdfast.events.ownership import (
    DecisionMade,
    DecisionRefused,
    GroupHeld,
    MoveCompleted,
    MoveKind,
    OwnershipChanged,
)
from holdfast.failover_decider.core import cures, quarantine
from holdfast.failover_decider.core.messages import (
    MoveStreamLeaders,
    RecordSeen,
    RecordSpoiled,
    Reject,
    Write,
    WriteDone,
)
from holdfast.failover_decider.core.nodes import boots, restraint
from holdfast.failover_decider.core.rules import blockers, live, reports, retry
from holdfast.failover_decider.core.rules.verdicts import ORDERLY, Decision, Refusal, Verdict
from holdfast.failover_decider.core.state import Cause, GroupView
from holdfast.failover_decider.core.step import Step
from holdfast.ids import Mint
from holdfast.ownership import Intent, OwnershipRecord, Phase
from holdfast.structs import replace

WRITE_AGAIN = 0.5
"""Seconds until a write is tried again after a conflict or a time-out."""


def _is_past(step: Step, view: GroupView, seen: RecordSeen) -> bool:
    """Whether a record that the bucket shows goes back in epochs, which no decider writes."""
    if seen.record.epoch >= view.record.epoch:
        return False
    reason = f"a record of epoch {seen.record.epoch}, epoch {view.record.epoch} is known"
    step.do(Reject(f"$KV.{subjects.OWNERSHIP_BUCKET}.{view.group}", "stale", reason))
    on_record_spoiled(step, RecordSpoiled(view.group, seen.revision))
    return True


def on_record_spoiled(step: Step, spoiled: RecordSpoiled) -> None:
    """The bucket holds nonsense at this revision. Without a record of our own we can do nothing."""
    view = step.state.groups.get(spoiled.group)
    if view is not None and 0 < view.revision < spoiled.revision:
        step.set_group(replace(view, revision=spoiled.revision, spoiled=True))


def repair(step: Step, view: GroupView) -> None:
    """Write the record that is known over the nonsense."""
    if not view.in_flight and step.now >= view.retry_at:
        step.set_group(replace(view, in_flight=True))
        step.do(Write(view.record, view.revision))


def _on_repair_done(step: Step, view: GroupView, done: WriteDone) -> None:
    """It is put right, or it is tried again."""
    if done.outcome == "written":
        view = replace(view, revision=done.revision, spoiled=False, in_flight=False)
    else:
        view = replace(view, in_flight=False, retry_at=step.now + WRITE_AGAIN)
    step.set_group(view)


def carry_out(step: Step, view: GroupView, verdict: Verdict) -> None:
    """Log a verdict; a decision is then stored, a refusal is said once."""
    match verdict:
        case Decision():
            _decide(step, view, verdict)
        case Refusal():
            refuse(step, view, verdict)
        case None:
            pass


def write(step: Step, view: GroupView, record: OwnershipRecord) -> None:
    """Ask for a compare-and-set against the revision we know."""
    assert view.writing is None, "one write per group at a time"
    assert record.epoch >= view.record.epoch, "epochs only rise"
    record = replace(record, event=step.mint())
    view = replace(view, record=step.group(view.group).record)
    step.set_group(replace(view, writing=record, in_flight=True, writing_since=step.now))
    step.do(Write(record, view.revision))


def write_again(step: Step, view: GroupView) -> None:
    """Repeat a write that did not get through. What was decided is not decided twice."""
    if view.writing is not None and not view.in_flight and step.now >= view.retry_at:
        step.set_group(replace(view, in_flight=True))
        step.do(Write(view.writing, view.revision))


def on_write_done(step: Step, done: WriteDone) -> None:
    """A compare-and-set ended. Only `written` is a success.

    Otherwise it is repeated until it succeeds, or the watch shows that the record moved on.
    """
    view = step.state.groups.get(done.record.group)
    if view is None:
        return  # taken out of the file meanwhile
    if done.outcome == "written" and done.revision <= view.revision:
        return  # late: the watch has shown it, and maybe more, already
    if view.spoiled and view.writing is None and done.record == view.record:
        _on_repair_done(step, view, done)
        return
    if view.writing != done.record:
        return
    if done.outcome == "written":
        adopt(step, view, done.record, done.revision)
    else:
        step.set_group(replace(view, in_flight=False, retry_at=step.now + WRITE_AGAIN))


def on_record_seen(step: Step, seen: RecordSeen) -> None:
    """The bucket shows a record: ours, that of another leader, or one from before we started."""
    view = step.state.groups.get(seen.record.group)
    if view is None or seen.revision <= view.revision or _is_past(step, view, seen):
        return
    if view.spoiled and seen.record == view.record:
        step.set_group(replace(view, revision=seen.revision, spoiled=False, in_flight=False))
        return
    if view.writing is not None and seen.record == view.writing:
        adopt(step, view, seen.record, seen.revision)
        return
    boots.recorded(step, view.record, seen.record)
    step.set_group(
        GroupView(
            view.group,
            seen.record,
            seen.revision,
            phase_since=step.now,
            refused=view.refused,
            moved_at=view.moved_at,
        )
    )
    restraint.note(step, view.record, seen.record)
    if view.revision:
        quarantine.note(step, view.record, seen.record)


def cause_of(view: GroupView) -> Cause:
    """What the next event about this group's move gives as its cause."""
    if view.changed is not None:
        return view.changed
    intent = view.record.intent
    assert intent is not None, "only a record with an intent calls for action"
    return Cause(intent.incident, intent.cause)


def spent(view: GroupView, phase: str, now: float) -> dict[str, float]:
    """The intent's account of time, with the current phase added."""
    intent = view.record.intent
    before = dict(intent.spent) if intent else {}
    if view.decide_took:
        before["decide"] = round(view.decide_took, 4)
    before[phase] = round(before.get(phase, 0.0) + view.store_took + now - view.phase_since, 4)
    return before


def next_intent(step: Step, view: GroupView, phase: str, **changes: object) -> Intent:
    """The intent for the next phase: a fresh step, and the account of time brought up to date."""
    assert view.record.intent is not None
    anew = {"step": step.mint(), "interrupted": False, **changes}
    return msgspec.structs.replace(view.record.intent, spent=spent(view, phase, step.now), **anew)


def paused_for(view: GroupView, now: float) -> float:
    """Seconds since the source paused the guest that has arrived."""
    assert view.record.intent is not None
    return (view.record.intent.paused or 0.0) + view.store_took + now - view.phase_since


def _decide(step: Step, view: GroupView, decision: Decision) -> None:
    record = view.record
    intent_id = step.mint()
    next_epoch = reports.next_epoch(step.state, view)
    owner, boot, epoch = record.owner, decision.boot or record.boot, record.epoch
    if decision.phase == Phase.STARTING:
        assert decision.target is not None
        owner, boot, epoch = decision.target, step.node(decision.target).boot, next_epoch
    elif decision.phase == Phase.HELD:
        owner = boot = None
    migrates = live.migrates(step.state, view, decision)
    made = step.emit(
        DecisionMade(
            group=view.group,
            kind=decision.kind,
            rule=decision.rule,
            intent=intent_id,
            source=record.owner,
            target=decision.target,
            epoch=next_epoch,
            evidence=decision.evidence,
            alternatives=decision.alternatives,
            live=migrates or msgspec.UNSET,
            despite=list(dict.fromkeys(decision.despite)) or msgspec.UNSET,
        ),
        group_entity(view.group),
        decision.after,
    )
    unrestored = [] if decision.by_operator else reports.unrestored(step.state, view)
    intent = Intent(
        id=intent_id,
        step=step.mint(),
        kind=decision.kind,
        target=decision.target,
        incident=made.incident,
        cause=made.cause,
        tried=decision.failed,
        failure=decision.failure,
        origin=record.owner if decision.kind in ORDERLY else None,
        by_file=decision.by_file or _by_file_still(record, decision),
        unplanned=decision.unplanned,
        diagnosis=decision.diagnosis,
        wish=decision.wish or _wish_still(record, decision),
        unrestored=unrestored or msgspec.UNSET,
        spent=_spent_before(decision),
        live="preparing" if migrates else msgspec.UNSET,
    )
    counts_failures = migrates and not decision.by_operator
    write(
        step,
        replace(view, deciding_since=decision.needed_since or step.now),
        OwnershipRecord(
            group=view.group,
            epoch=epoch,
            owner=owner,
            boot=boot,
            phase=decision.phase,
            intent=intent,
            reason=decision.reason,
            rounds=retry.rounds(view, decision, step.now),
            since=record.since,
            home=record.owner if record.phase == Phase.ACTIVE else record.home,
            avoid=[] if decision.by_operator else [*record.avoid, *decision.failed][-15:],
            failed_starts={} if decision.by_operator else record.failed_starts,
            precaution=decision.precaution,
            last_migration=record.last_migration if counts_failures else msgspec.UNSET,
            exempt_followers=blockers.exempt_followers(step.state, view, decision) or msgspec.UNSET,
        ),
    )


def _spent_before(decision: Decision) -> dict[str, float]:
    """The account with which a move begins. `decide` only keeps its place in the order."""
    before = {"suspect": round(decision.suspected_for, 4)} if decision.suspected_for else {}
    if decision.fencing_for:
        before |= {"decide": 0.0, "fence": round(decision.fencing_for, 4)}
    return before


def _by_file_still(record: OwnershipRecord, decision: Decision) -> bool:
    """Whether a stop only goes on with the one that the cluster file asked for."""
    before = record.intent
    return decision.kind == MoveKind.STOP and before is not None and before.by_file


def _wish_still(record: OwnershipRecord, decision: Decision) -> str:
    """What an operator said of the stop that goes on with this one."""
    before = record.intent
    goes_on = decision.kind == MoveKind.STOP and before is not None
    return before.wish if goes_on and before is not None and before.kind == MoveKind.STOP else ""


def refuse(step: Step, view: GroupView, refusal: Refusal) -> None:
    """Say it, once; and see that the group is quarantined, if that is what it says."""
    if refusal.quarantine:
        quarantine.quarantine_group(step, view, refusal)
    cure = cures.of_refusal(step.state, view, refusal.rule, step.now)
    reason = cures.explained("; ".join(filter(None, [refusal.reason, refusal.outlook])), cure)
    refused = (refusal.rule, reason)
    if view.refused == refused:
        return
    step.emit(
        DecisionRefused(
            group=view.group,
            node=view.record.owner,
            rule=refusal.rule,
            reason=reason,
            evidence=refusal.evidence,
            command=cures.command(cure),
        ),
        group_entity(view.group),
        refusal.after,
    )
    step.set_group(replace(view, refused=refused))


def adopt(step: Step, view: GroupView, record: OwnershipRecord, revision: int) -> None:
    """A write of ours is in the bucket: say so, and begin the next phase."""
    intent = record.intent or view.record.intent
    after = view.done or (Cause(intent.incident, intent.cause) if intent else None)
    assert after is not None, "who writes names the cause"
    mint = step.owed_ids(record.event)
    changed = step.emit(
        OwnershipChanged(
            group=view.group,
            epoch=record.epoch,
            owner=record.owner,
            previous_owner=view.record.owner,
            phase=record.phase,
            revision=revision,
        ),
        group_entity(view.group),
        after,
        mint,
    )
    fresh = GroupView(
        view.group,
        record,
        revision,
        confirmed=True,
        phase_since=step.now,
        decide_took=step.now - view.deciding_since if view.deciding_since else 0.0,
        store_took=0.0 if view.deciding_since else step.now - view.writing_since,
        changed=changed,
        moved_at=view.moved_at,
    )
    step.set_group(fresh)
    restraint.forget(step, view.record, record)
    quarantine.note(step, view.record, record)
    fresh = step.group(view.group)
    match record.phase:
        case Phase.ACTIVE if intent is not None:
            _completed(step, fresh, view, intent, mint)
        case Phase.HELD if (view.record.phase, view.record.owner) != (Phase.HELD, record.owner):
            cure = cures.of_group(step.state, fresh, step.now)
            held = GroupHeld(
                group=view.group,
                epoch=record.epoch,
                reason=cures.explained(record.reason, cure),
                ordered=record.ordered_down,
                passing=cures.passing(step.state, fresh, step.now),
                command=cures.command(cure),
            )
            step.emit(held, group_entity(view.group), changed, mint)
        case _:
            pass


def _completed(step: Step, fresh: GroupView, before: GroupView, intent: Intent, mint: Mint) -> None:
    record = fresh.record
    assert record.owner is not None
    assert fresh.changed is not None
    if before.record.phase != Phase.STARTING:
        return  # a move that was called off
    # The group serves while its record is stored.
    phases = spent(before, "start", before.writing_since if record.event else step.now)
    pause = record.last_migration.pause if intent.live and record.last_migration else None
    step.emit(
        MoveCompleted(
            group=fresh.group,
            kind=intent.kind,
            intent=intent.id,
            node=record.owner,
            epoch=record.epoch,
            total=round(sum(phases.values()), 4),
            phases=phases,
            failing=list(before.failing),
            pause=msgspec.UNSET if pause is None else pause,
        ),
        group_entity(fresh.group),
        fresh.changed,
        mint,
    )
    owners = frozenset(g.record.owner for g in step.state.groups.values() if g.record.owner)
    step.do(MoveStreamLeaders(away_from=owners))
