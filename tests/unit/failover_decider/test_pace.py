"""The core gets fewer ticks only while nothing is under way, and no change waits for one."""

import pytest

from holdfast.failover_decider.core.decide import decide, is_deferred
from holdfast.failover_decider.core.messages import PulseHeard, RunPreflight, Tick, WriteDone
from holdfast.failover_decider.core.moves.orders import ORDER_AGAIN
from holdfast.failover_decider.inputs import codec
from holdfast.failover_decider.shell import pace
from holdfast.failover_decider.shell.effects import ORDER_TIMEOUT
from holdfast.ownership import Phase
from holdfast.recovery.shell.groups.actor import HOLD_REPLY
from holdfast.structs import replace
from holdfast.wire import GroupReport, RecoveryPulse
from tests.support.decider_world import World, cluster


def settled() -> World:
    world = World(cluster())
    world.run(20.0)
    return world


def calm(world: World) -> list[bool]:
    return [pace.calm(state, world.now) for state in world.deciders.values() if state]


def test_a_cluster_at_rest_is_calm_and_a_new_one_is_not() -> None:
    assert not any(calm(World(cluster())))
    world = settled()
    for _ in range(20):
        world.run(0.07)
        assert calm(world) == [True] * 3


@pytest.mark.parametrize("lost", ["alpha", "beta"])
def test_no_decider_is_calm_from_a_missed_pulse_on(lost: str) -> None:
    world = settled()
    world.kill(lost)
    world.run(0.4)
    for _ in range(50):
        assert calm(world) == [False] * 2
        world.run(0.1)


def test_a_decider_whose_leader_is_overdue_is_not_calm() -> None:
    world = settled()
    follower = next(one for one in world.deciders.values() if one and not one.leading)
    assert not pace.calm(replace(follower, stand_at=world.now + 0.2), world.now)


def test_a_silent_node_gets_a_tick_when_its_suspicion_is_due() -> None:
    world = settled()
    world.kill("beta")
    world.run(0.5)
    state = world.deciders["alpha"]
    assert state is not None
    due = state.nodes["beta"].heard + state.timing.suspect_after
    assert pace.pause(state, due - 0.03) == pytest.approx(0.03)
    assert pace.pause(state, due + 0.01) == pace.TICK


def test_only_a_pulse_that_says_the_same_is_routine() -> None:
    routine = pace.Routine()
    pulse = RecoveryPulse(node="alpha", boot="b", now=1.0, term=1, lease_valid=True)
    restarting = replace(pulse, groups=[GroupReport(group="web", epoch=1, state="recovering")])
    heard = [pulse, replace(pulse, now=2.0, lease_until=8.0), restarting, pulse]
    marks = [routine.marked(PulseHeard(one)).routine for one in heard]
    assert marks == [False, True, False, False]
    assert routine.marked(Tick()) == Tick()


def test_after_a_routine_pulse_the_rules_wait_for_the_next_tick() -> None:
    world = settled()
    state = next(one for one in world.deciders.values() if one and one.leading)
    owner = state.nodes[state.groups["g0"].record.owner]
    failed = [replace(one, state="failed") for one in owner.recovery.groups]
    heard = PulseHeard(replace(owner.recovery, now=owner.clock + 0.1, groups=failed))
    assert decide(state, heard, world.now, world.mint)[1]

    state, effects = decide(state, replace(heard, routine=True), world.now, world.mint)
    assert effects == []
    _, effects = decide(state, Tick(), world.now, world.mint)
    assert any(isinstance(one, RunPreflight) for one in effects)


def test_inputs_are_deferred_only_just_after_the_rules_ran_for_several_moves() -> None:
    world, spacing = settled(), pace.Spacing()
    state = next(one for one in world.deciders.values() if one and one.leading)
    view = state.groups["g0"]
    moving = replace(view, record=replace(view.record, phase=Phase.STOPPING))
    done = WriteDone(view.record, "written", view.revision)

    def deferred(moves, after, happened=done):
        spacing.ran(replace(state, groups=dict.fromkeys(map(str, range(moves)), moving)), 5.0)
        return is_deferred(codec.decode_input(*codec.encode_input(spacing.marked(happened, after))))

    assert deferred(64, 5.05)
    assert not deferred(64, 5.0 + pace.TICK)
    assert not deferred(64, 5.0, Tick())
    assert not deferred(1, 5.0)


def test_the_journal_keeps_the_mark_and_has_none_for_other_pulses() -> None:
    routine = pace.Routine()
    heard = PulseHeard(RecoveryPulse(node="alpha", boot="b", now=1.0, term=1, lease_valid=True))
    first, again = (codec.encode_input(routine.marked(heard)) for _ in range(2))
    assert b"routine" not in first[1]
    assert [codec.decode_input(*one).routine for one in (first, again)] == [False, True]


def test_a_held_reply_lasts_until_the_repetition_and_is_still_awaited() -> None:
    assert ORDER_AGAIN < HOLD_REPLY < ORDER_TIMEOUT
